"""Workbooks are read as a spreadsheet shows them."""

from datetime import date, timedelta

import pytest
import xlsxwriter
import xlwt
from owntables import column_of, number, open_questions, schema_with, with_outcome, write_csv
from workbooks import write_ods, write_xlsx

from fabric_fl.data import ReadingOptions, TableError, examine, read_table
from fabric_fl.data.formats.workbook_styles import unit_of_format
from fabric_fl.data.mapping.infer_schema import draft_schema

ARM = "name: arm, kind: category, levels: [drug, placebo]"
SHOWN = schema_with(ARM, number("share", 'unit: "%"', 100))
ROWS = [
    ["arm", "share", "note", "sick"],
    ["drug", 0.46, "a", "yes"],
    ["", 0.07, "b", "no"],
    ["placebo", 0.5, "c", "no"],
]


def book(folder, *sheets, formats=(), merged=()):
    """Write a workbook with sheets called S1, S2 and so on; `formats` has the number format of each column."""
    path = folder / "table.xlsx"
    with xlsxwriter.Workbook(path, {"default_date_format": "dd/mm/yyyy"}) as written:
        for index, rows in enumerate(sheets, 1):
            sheet = written.add_worksheet(f"S{index}")
            for area in merged:
                sheet.merge_range(area, "")
            for column, code in enumerate(formats):
                sheet.set_column(column, column, None, written.add_format({"num_format": code}))
            for place, row in enumerate(rows):
                sheet.write_row(place, 0, row)
    return path


def as_xlsx(path):
    with xlsxwriter.Workbook(path) as written:
        sheet = written.add_worksheet()
        sheet.merge_range("B3:B4", "")
        sheet.set_column(2, 2, None, written.add_format({"num_format": "0.0%"}))
        sheet.set_column(3, 3, options={"hidden": True})
        sheet.set_row(4, options={"hidden": True})
        for index, row in enumerate(ROWS, 1):
            sheet.write_row(index, 1, row)


def as_xls(path):
    written = xlwt.Workbook()
    sheet = written.add_sheet("S", cell_overwrite_ok=True)
    for index, row in enumerate(ROWS, 1):
        for column, cell in enumerate(row, 1):
            sheet.write(index, column, cell, xlwt.easyxf(num_format_str="0%" if column == 2 else "General"))
    sheet.write_merge(2, 3, 1, 1, "drug")
    sheet.row(4).hidden = sheet.col(3).hidden = True
    written.save(str(path))


def as_ods(path):
    def cell(value):
        if isinstance(value, float):
            return f'<table:table-cell office:value-type="percentage" office:value="{value}"/>'
        spanned = ' table:number-rows-spanned="2"' * (value == "drug")
        text = f'<table:table-cell office:value-type="string"{spanned}><text:p>{value}</text:p></table:table-cell>'
        return text if value else "<table:covered-table-cell/>"

    hidden = ' table:visibility="filter"'
    rows = [
        f"<table:table-row{hidden * ('c' in row)}>{''.join(map(cell, ['', *row]))}</table:table-row>" for row in ROWS
    ]
    columns = '<table:table-column table:number-columns-repeated="3"/><table:table-column table:visibility="collapse"/>'
    write_ods(path, f"{columns}<table:table-row><table:table-cell/></table:table-row>{''.join(rows)}")


@pytest.mark.parametrize("write", [as_xlsx, as_xls, as_ods])
def test_each_workbook_format_handles_percentages_merged_cells_and_hidden_rows(tmp_path, write):
    write(path := tmp_path / f"table.{write.__name__[3:]}")

    assert column_of(path, SHOWN, "share") == ["46", "7", "50"]
    assert column_of(path, SHOWN, "arm") == ["drug", "drug", "placebo"]
    assert open_questions(path, SHOWN) == {"hidden-rows": "include"}
    assert any("1 of 3 rows are hidden" in doubt for doubt in read_table(path, SHOWN).doubts)
    assert open_questions(path, SHOWN, answers={"hidden-rows": "include"}) == {}
    visible = read_table(path, SHOWN, ReadingOptions(answers={"hidden-rows": "exclude"}))
    assert visible.rows.tolist() == [3, 4]
    assert "1 hidden row passed over (row 5)" in visible.notes
    assert draft_schema(path, None).left_out["note"] == "it is hidden in the sheet"


AGES = [["age", "note", "sick"], [30, "a", "no"], [40, "b", "yes"], [50, "c", "yes"]]
STRUCK = {(2, 0), (2, 1), (2, 2), (3, 1)}  # The whole second record, and only the third one's note.


def struck_xlsx(path):
    with xlsxwriter.Workbook(path) as written:
        sheet, struck = written.add_worksheet(), written.add_format({"font_strikeout": True})
        for row, cells in enumerate(AGES):
            for column, cell in enumerate(cells):
                sheet.write(row, column + 1, cell, struck if (row, column) in STRUCK else None)


def struck_xls(path):
    written = xlwt.Workbook()
    sheet = written.add_sheet("S")
    for row, cells in enumerate(AGES):
        for column, cell in enumerate(cells):
            sheet.write(row, column + 1, cell, xlwt.easyxf("font: struck_out on" * ((row, column) in STRUCK)))
    written.save(str(path))


def struck_ods(path):
    def cell(value, is_struck):
        style = ' table:style-name="gone"' * is_struck
        return f'<table:table-cell office:value-type="string"{style}><text:p>{value}</text:p></table:table-cell>'

    rows = ("".join(cell(each, (at, to) in STRUCK) for to, each in enumerate(row)) for at, row in enumerate(AGES))
    style = (
        '<style:style style:name="gone"><style:text-properties style:text-line-through-style="solid"/></style:style>'
    )
    write_ods(path, "".join(f"<table:table-row>{row}</table:table-row>" for row in rows), style)


@pytest.mark.parametrize("write", [struck_xlsx, struck_xls, struck_ods])
def test_each_kind_of_workbook_asks_about_struck_out_rows(tmp_path, write):
    write(path := tmp_path / f"table.{write.__name__[7:]}")
    schema = schema_with(number("age"))

    assert open_questions(path, schema) == {"struck-rows": "include"}
    assert "1 of 3 rows are struck out" in draft_schema(path, None).notes[0]
    assert column_of(path, schema, "age", answers={"struck-rows": "include"}) == ["30", "40", "50"]
    table = read_table(path, schema, ReadingOptions(answers={"struck-rows": "exclude"}))
    assert (table.rows.tolist(), table.notes) == ([2, 4], ("1 struck-out row passed over (row 3)",))


def test_rows_are_found_hidden_in_xml_that_numbers_no_cells(tmp_path):
    def row(*cells, more=""):
        texts = "".join(f'<c t="inlineStr"><is><t>{cell}</t></is></c>' for cell in cells)
        return f"<row{more}>{texts}</row>"

    write_xlsx(path := tmp_path / "table.xlsx", row("age", "sick") + row(1, "no", more=' hidden="true"') + row(2, "no"))
    assert column_of(path, schema_with(number("age")), "age", answers={"hidden-rows": "exclude"}) == ["2"]


@pytest.mark.parametrize(
    ("code", "unit"),
    [
        ("0.0%", "%"),
        ('0"%"', None),
        (r"0\%", None),
        ('0.0 "kg"', "kg"),
        (r"0\ \l\b", "lb"),
        ('0 "€"', "€"),
        ("#,##0.00 [$€-407];[Red]-#,##0.00", "€"),
        ("[$SEK] 0", "SEK"),
        ("$#,##0_);($#,##0)", "$"),
        ('_("$"* #,##0.00_)', "$"),
        ("#,##0.00_€", None),
        ("[$-409]0.00", None),
        ("0", None),
    ],
)
def test_a_number_format_shows_a_unit(code, unit):
    assert unit_of_format(code) == unit


def formatted_xlsx(path, rows):
    with xlsxwriter.Workbook(path) as written:
        sheet = written.add_worksheet()
        for index, row in enumerate(rows):
            for column, cell in enumerate(row):
                value, code = cell if isinstance(cell, tuple) else (cell, "General")
                sheet.write(index, column, value, written.add_format({"num_format": code}))
    return path


def formatted_xls(path, rows):
    written = xlwt.Workbook()
    sheet = written.add_sheet("S")
    for index, row in enumerate(rows):
        for column, cell in enumerate(row):
            value, code = cell if isinstance(cell, tuple) else (cell, "General")
            sheet.write(index, column, value, xlwt.easyxf(num_format_str=code))
    written.save(str(path))


def formatted_ods(path, rows):
    def cell(given):
        if isinstance(given, str):
            return f'<table:table-cell office:value-type="string"><text:p>{given}</text:p></table:table-cell>'
        currency = {EUROS: "EUR", CROWNS: "SEK"}[given[1]]
        return (
            f'<table:table-cell office:value-type="currency" office:currency="{currency}" office:value="{given[0]}"/>'
        )

    write_ods(path, "".join(f"<table:table-row>{''.join(map(cell, row))}</table:table-row>" for row in rows))


def with_formats(folder, header, *cells):
    """Write a workbook with one column of cells, each a value or a pair of value and number format."""
    return formatted_xlsx(folder / "table.xlsx", with_outcome([header], [[cell] for cell in cells]))


EUROS, CROWNS = "0 [$€-407]", "0 [$SEK]"
MONEY = schema_with(number("amount", "unit: EUR, units: {SEK: '0.1'}"))


@pytest.mark.parametrize("write", [formatted_xlsx, formatted_xls, formatted_ods])
def test_a_currency_in_a_number_format_is_converted_or_asked_about(tmp_path, write):
    path = tmp_path / f"table.{write.__name__.partition('_')[2]}"
    write(path, with_outcome(["amount"], [[(70, EUROS)], [(500, CROWNS)]]))

    assert (column_of(path, MONEY, "amount"), read_table(path, MONEY).doubts) == (["70", "50"], ())
    for unit in ("unit: EUR", ""):
        assert open_questions(path, schema_with(number("amount", unit))) == {"amount:unit": ""}


@pytest.mark.parametrize(
    ("code", "unit", "questions"),
    [
        (EUROS, "unit: EUR", {}),
        (EUROS, "", {}),
        ("$0", "unit: dollars", {}),
        ("0 [$lei-418]", "unit: RON", {}),
        ("0 [$kr.-406]", "unit: DKK", {}),
        ('"SFr." 0', "unit: CHF", {}),
        (CROWNS, "unit: EUR", {"amount:unit": "same"}),
    ],
)
def test_one_currency_in_all_formats_is_asked_about_only_if_it_is_another(tmp_path, code, unit, questions):
    path, schema = with_formats(tmp_path, "amount", (70, code), (500, code)), schema_with(number("amount", unit))
    assert (column_of(path, schema, "amount"), open_questions(path, schema)) == (["70", "500"], questions)


@pytest.mark.parametrize("answers", [{}, {"amount:unit": "same"}])
def test_a_format_that_contradicts_the_header_causes_a_warning(tmp_path, answers):
    path = with_formats(tmp_path, "amount (SEK)", (70, EUROS), (500, EUROS))
    (doubt,) = read_table(path, MONEY, ReadingOptions(answers=answers)).doubts
    assert "the cells' format shows €" in doubt


def test_a_column_of_currencies_overrides_the_format(tmp_path):
    rows = with_outcome(["amount", "ccy"], [[(70, EUROS), "EUR"], [(500, EUROS), "SEK"]])
    path = formatted_xlsx(tmp_path / "table.xlsx", rows)
    assert column_of(path, MONEY, "amount", answers={"ccy:units": "convert"}) == ["70", "50"]


@pytest.mark.parametrize(
    ("header", "column", "cells", "is_asked"),
    [
        ("x", 'unit: "%", decimals: 2', [(0.46, "0%"), 0.07], True),
        ("x (%)", 'unit: "%", decimals: 2', [(0.46, "0%"), 0.07], True),
        ("x", "unit: EUR, units: {SEK: '0.1'}", [(500, CROWNS), 70], True),
        ("x (EUR)", "unit: EUR, units: {SEK: '0.1'}", [(500, CROWNS), 70], False),
        ("x", "unit: EUR", [(500, EUROS), 70], False),
        ("x", 'unit: "%", missing: ["-9"]', [(0.46, "0%"), 0, -9, ""], False),
    ],
)
def test_bare_numbers_are_asked_about_if_the_others_format_changes_their_value(
    tmp_path, header, column, cells, is_asked
):
    path, schema = with_formats(tmp_path, header, *cells), schema_with(number("x", column))

    assert open_questions(path, schema) == ({"x:unit": "same"} if is_asked else {})
    assert is_asked == any("as in row 3" in doubt for doubt in read_table(path, schema).doubts)
    assert open_questions(path, schema, answers={"x:unit": "same"}) == {}


def test_per_cent_in_a_column_without_that_unit_follows_the_range_or_is_asked(tmp_path):
    path = book(tmp_path, with_outcome(["share"], [[0.46], [0.07]]), formats=["0%"])
    fraction, whole = schema_with(number("share", "decimals: 2", 1)), schema_with(number("share", high=100))
    either = schema_with(number("share", "decimals: 2", 100))

    assert (column_of(path, fraction, "share"), open_questions(path, fraction)) == (["0.46", "0.07"], {})
    assert (column_of(path, whole, "share"), open_questions(path, whole)) == (["46", "7"], {})
    assert open_questions(path, either) == {"share:percent": "fraction"}
    assert column_of(path, either, "share", answers={"share:percent": "shown"}) == ["46.00", "7.00"]


def test_durations_and_units_in_number_formats_are_converted(tmp_path):
    rows = with_outcome(["run", "weight"], [[36.25 / 24, 200], [0.5 / 24, 100], [2, 150]])
    path = book(tmp_path, rows, formats=["[h]:mm:ss", '0 "lb"'])
    schema = schema_with(number("run", "unit: h, decimals: 2"), number("weight", "unit: kg, units: {lb: 0.45}"))

    assert column_of(path, schema, "run") == ["36.25", "0.50", "48.00"]
    assert column_of(path, schema, "weight") == ["90", "45", "68"]


def test_a_row_that_only_continues_merged_cells_is_no_second_record(tmp_path):
    rows = [["age", "sick", "drugs"], [50, "yes", "aspirin"], ["", "", "heparin"], [60, "no", "none"]]
    path = book(tmp_path, rows, merged=["A2:A3", "B2:B3"])
    assert column_of(path, schema_with(number("age")), "age") == ["50", "60"]


@pytest.mark.parametrize("is_workbook", [True, False])
def test_two_rows_of_headers_are_joined(tmp_path, is_workbook):
    rows = [["age", "Glucose", "", "sick"], ["", "baseline", "month 6", ""], [50, 90, 95, "yes"], [60, 80, 85, "no"]]
    path = book(tmp_path, rows, merged=["A1:A2", "B1:C1", "D1:D2"]) if is_workbook else write_csv(tmp_path, rows)
    schema = schema_with(number("age"), number("Glucose baseline"), number("Glucose month 6"))

    assert column_of(path, schema, "Glucose month 6") == ["95", "85"]
    assert read_table(path, schema).rows.tolist() == [3, 4]


def test_sheets_with_the_same_columns_are_read_as_one_table_on_request(tmp_path):
    january = with_outcome(["age"], [[age] for age in range(30, 60)])
    path = book(tmp_path, january, [["February"], ["sick", "age"], ["no", 70]], [["code", "meaning"], ["a", "b"]])
    schema = schema_with(number("age"))

    with pytest.raises(TableError, match=r"2 sheets have these columns\n.*--sheet '\*'"):
        read_table(path, schema)
    assert "--sheet '*'" in draft_schema(path, "sick").notes[0]
    table = read_table(path, schema, ReadingOptions(sheet="*"))
    assert [record["age"] for record in table.records()][-2:] == ["59", "70"]
    assert table.notes == (
        "2 sheets are read as one table: S1 from row 1, S2 from row 32",
        "the sheet S3 has other columns, and is not read",
    )
    assert len(read_table(path, schema, ReadingOptions(sheet="S2/S1"))) == 31
    with pytest.raises(TableError, match="the sheet S3 has other columns"):
        read_table(path, schema, ReadingOptions(sheet="S1/S3"))
    lacking = examine(path, schema_with(number("age"), number("size")), ReadingOptions(absent=("size",)))
    assert [(question.option, question.assumed) for question in lacking.questions] == [("sheet", "S1")]


def test_dates_whose_day_and_month_a_spreadsheet_has_swapped_are_asked_about(tmp_path):
    days = [date(2018, 1, 1) + timedelta(5 * step) for step in range(40)]
    opened = [[date(day.year, day.day, day.month) if day.day <= 12 else f"{day:%d/%m/%Y}"] for day in days]
    schema = schema_with(number("time", 'unit: days, since: "2018-01-01", until: [seen]'))
    path = book(tmp_path, with_outcome(["seen"], opened))

    assert open_questions(path, schema) == {"seen:order": ""}
    assert column_of(path, schema, "time", answers={"seen:order": "swapped"}) == [str(5 * step) for step in range(40)]
    typed_in = book(tmp_path, with_outcome(["seen"], [*([day] for day in days), ["25/04/2018"]]))
    assert open_questions(typed_in, schema) == {}
