"""What is written for spreadsheets opens correctly, also with decimal commas."""

from datetime import date, datetime
from decimal import Decimal

import pytest
import python_calamine as calamine

from fabric_fl.data.formats.export import csv_with_decimal_commas, formula_with_decimal_commas, write_workbook
from fabric_fl.data.formats.number_formats import shown_text


def test_a_workbook_has_numbers_as_numbers_and_users_text_as_text(tmp_path):
    row = ["=1+1", "007", 0.25, Decimal("1.5"), None, float("nan"), date(2024, 1, 30), True]
    write_workbook(path := tmp_path / "table.xlsx", {"a" * 40: [row], "a" * 41: []})

    book = calamine.load_workbook(path)
    assert book.get_sheet_by_index(0, load_merged_cells=False).to_python() == [
        ["=1+1", "007", 0.25, 1.5, "", "", date(2024, 1, 30), True]
    ]
    assert len(book.sheet_names) == 2


@pytest.mark.parametrize(
    ("cell", "expected"),
    [
        (date(1887, 3, 9), "1887-03-09"),
        (datetime(1, 1, 1), "0001-01-01 00:00:00"),
        (datetime(1900, 1, 1), "1900-01-01 00:00:00"),
        (datetime.max, "9999-12-31 23:59:59.999999"),
        (datetime(1900, 1, 2, 12), datetime(1900, 1, 2, 12)),
        (date(9999, 12, 31), date(9999, 12, 31)),
        ("<r>smoker</r>", "<r>smoker</r>"),
    ],
    ids=str,
)
def test_dates_that_excel_lacks_and_texts_that_look_like_xml_are_written_as_text(tmp_path, cell, expected):
    write_workbook(path := tmp_path / "table.xlsx", {"a": [[cell]]})

    assert calamine.load_workbook(path).get_sheet_by_index(0, load_merged_cells=False).to_python() == [[expected]]


def test_a_csv_file_with_decimal_commas_changes_numbers_only():
    assert csv_with_decimal_commas([["v1.2", -1.5e-07, 3]]) == "v1.2;-1,5e-07;3\r\n"


def test_a_formula_with_decimal_commas_keeps_names_and_has_no_list_of_arguments():
    formula = '=EXP(0.5*[@[a.b]]-1.5*([@[x]]="v1.2")+2*IF([@[c\']]]="",-3.5,[@[c\']]]))'
    assert formula_with_decimal_commas(formula) == (
        '=EXP(0,5*[@[a.b]]-1,5*([@[x]]="v1.2")+2*(-3,5+(1-([@[c\']]]=""))*(N([@[c\']]])-(-3,5))))'
    )


def test_decimal_commas_leave_the_names_of_a_linked_analysis():
    lines = 'St. Mary (North): =0.5*(TRIM([@[a]])="1")\nill: the sum of all points, at most'
    assert formula_with_decimal_commas(lines) == (
        'St. Mary (North): =0,5*([@[a]]&""="1")\nill: the sum of all points, at most'
    )


@pytest.mark.parametrize(
    ("number", "code", "shown"),
    [
        (123456789013.0, "General", "123456789013"),
        (12345678.0, "000-00-0000", "012-34-5678"),
        (-1234.5, '_("$"* #,##0.00_);_("$"* \\(#,##0.00\\);_("$"* "-"??_);_(@_)', "$(1,234.50)"),
        (1234.5, "#,##0.00\\ [$€-407]", "1,234.50 €"),
        (-5.0, "0;[Red]0", "-5"),
        (0.12345, "0.0%", "12.345%"),
        (1500.0, '0.0,"K"', "1500"),
        (0.0, "0%", "0%"),
    ],
)
def test_a_number_is_shown_in_its_format_without_losing_digits_or_its_sign(number, code, shown):
    assert shown_text(number, code) == shown
