"""The grain of a table: rows of totals, repeated rows, frequency tables, visits and periods."""

import random

import pandas
import pytest
from owntables import column_of, number, open_questions, schema_with, with_outcome, write_csv

from fabric_fl.data import ReadingOptions, TableError, examine, read_table
from fabric_fl.data.mapping.infer_schema import count_records, draft_schema

AGE = schema_with(number("age"))
STAY = schema_with(number("age"), number("stay"), more="group: {name: patient_id}")
SEX = schema_with("name: sex, kind: category, levels: [f, m]")
COUNTS = [["sex", "sick", "n"], ["f", "yes", 12], ["f", "no", 30], ["m", "yes", 0], ["m", "no", 25]]


@pytest.mark.parametrize(
    ("label", "last"),
    [
        ("{} Average", "Grand Average"),
        ("Total {}", "Total"),
        ("{} Ergebnis", "平均"),
        ("小计", "合计"),
        ("Subtotal", "Total"),
    ],
)
def test_subtotals_with_plausible_numbers_are_no_records(tmp_path, label, last):
    rows = [["ward", "age", "sick"]]
    for ward in "AB":
        rows += [[ward, 40, 0], [ward, 60, 1], [label.format(ward), 50, 1]]
    path = write_csv(tmp_path, [*rows, [last, 50, 1]])

    assert column_of(path, AGE, "age") == ["40", "60", "40", "60"]
    assert read_table(path, AGE).notes == ("3 rows of totals passed over (rows 4, 7, 8)",)
    assert count_records(path) == 4


@pytest.mark.parametrize("words", [["knee", "Total knee replacement"], ["Average", "Good", "Average"], ["Ann", "Max"]])
def test_records_with_a_word_for_totals_stay(tmp_path, words):
    path = write_csv(tmp_path, [["what", "age", "sick"], *([word, 40, 1] for word in words)])
    assert len(read_table(path, AGE)) == len(words)


@pytest.mark.parametrize("words", [["partial", "subtotal", "none", "partial"], ["", "total", "total", "", "", "none"]])
def test_patients_with_a_total_or_subtotal_resection_stay(tmp_path, words):
    path = write_csv(tmp_path, [["resection", "age", "sick"], *([word, 40, 1] for word in words)])
    assert len(read_table(path, AGE)) == len(words)


@pytest.mark.parametrize(("place", "rows", "records"), [(399, 410, 410), (399, 402, 401), (409, 410, 409)])
def test_a_word_for_totals_is_a_label_at_the_end_of_the_table_and_not_of_a_block(tmp_path, place, rows, records):
    cells = [["Average" if row == place else "Good", 40, row % 2] for row in range(rows)]
    assert len(read_table(write_csv(tmp_path, [["grade", "age", "sick"], *cells]), AGE)) == records


def few_kinds(count):
    draw = random.Random(3)
    return [[draw.randrange(30, 50), draw.choice(["yes", "no"])] for _ in range(count)]


def test_an_export_that_was_appended_to_itself_is_asked_about_and_keeps_records_that_are_equal_by_chance(tmp_path):
    header, rows = [["age", "sick"]], few_kinds(200)
    assert open_questions(write_csv(tmp_path, header + rows), AGE) == {}
    for twice in (rows + header + rows, sorted(rows + rows)):
        path = write_csv(tmp_path, header + twice)
        assert open_questions(path, AGE) == {"repeated-rows": "include"}
        assert len(read_table(path, AGE)) == 400
        ages = column_of(path, AGE, "age", answers={"repeated-rows": "exclude"})
        assert sorted(ages) == sorted(str(age) for age, _ in rows)


def test_overlapping_exports_and_a_patient_who_is_there_twice_are_asked_about(tmp_path):
    header, *rows = with_outcome(["age"], [[age] for age in range(60)])
    assert open_questions(write_csv(tmp_path, [header, *rows[:40], *rows[20:]]), AGE) == {"repeated-rows": "include"}
    frame = pandas.DataFrame(
        [[index, *row] for index, row in enumerate(few_kinds(50))], columns=["patient_id", *header]
    )
    assert open_questions(frame, AGE) == {}
    assert open_questions(frame.iloc[[*range(50), 7]], AGE) == {"repeated-rows": "include"}


def test_patients_do_not_have_several_records_once_the_copies_are_excluded():
    frame = pandas.DataFrame([[at, 30 + at, at % 2] for at in range(30)] * 2, columns=["patient_id", "age", "sick"])
    assert "same value in several records" in read_table(frame, AGE).doubts[0]
    assert read_table(frame, AGE, ReadingOptions(answers={"repeated-rows": "exclude"})).doubts == ()


def test_a_table_of_counts_is_asked_about_and_its_count_is_no_feature(tmp_path):
    path = write_csv(tmp_path, COUNTS)

    assert open_questions(path, SEX) == {"rows": "records"}
    assert column_of(path, SEX, "sex", answers={"rows": "counts"}) == ["f"] * 42 + ["m"] * 25
    assert len(read_table(path, SEX, ReadingOptions(answers={"rows": "records"}))) == 4
    draft = draft_schema(path, "sick")
    assert (draft.columns[0]["levels"], [*draft.left_out]) == (["f", "m"], ["n"])


def test_invalid_frequency_counts_are_rejected_and_a_stage_n_is_not_a_count(tmp_path):
    counts = ReadingOptions(answers={"rows": "counts"})
    with pytest.raises(TableError, match="row 6, n: is not a count"):
        read_table(write_csv(tmp_path, [*COUNTS, ["m", "no", "2.5"]]), SEX, counts)
    with pytest.raises(TableError, match="more than 10,000,000 records"):
        read_table(write_csv(tmp_path, [*COUNTS, ["m", "no", 10**10]]), SEX, counts)
    with pytest.raises(TableError, match="no column says for how many"):
        read_table(write_csv(tmp_path, [row[:2] for row in COUNTS]), SEX, counts)
    assert open_questions(write_csv(tmp_path, COUNTS + COUNTS[1:3]), SEX) == {}


def visits(second_age=""):
    rows = [["patient_id", "age", "stay", "sick"]]
    for patient in range(12):
        rows += [[patient, 30 + patient, "", ""], [patient, "", 5, patient % 2]]
    rows[-1][1] = second_age
    return rows


def test_an_export_by_visit_is_rejected_until_each_patients_rows_are_combined(tmp_path):
    path, combine = write_csv(tmp_path, visits()), ReadingOptions(answers={"rows": "visits"})

    assert open_questions(path, STAY) == {"rows": ""}
    assert open_questions(path, AGE) == {"rows": ""}
    table = read_table(path, STAY, combine)
    assert [*table.records()][:2] == [
        {"age": "30", "stay": "5", "sick": False},
        {"age": "31", "stay": "5", "sick": True},
    ]
    assert (len(table), len(set(table.groups))) == (12, 12)
    with pytest.raises(TableError, match="age: 1 people have different values"):
        read_table(write_csv(tmp_path, visits(second_age=77)), STAY, combine)


def test_periods_of_a_patient_are_named_and_one_that_ends_before_it_starts_is_rejected(tmp_path):
    rows = [row for patient in range(5) for row in ([patient, 0, 10 + patient], [patient, 10 + patient, 99])]
    schema = schema_with(number("tstop"))
    table = read_table(write_csv(tmp_path, with_outcome(["id", "tstart", "tstop"], rows)), schema)

    assert table.has_periods
    assert any("10 rows belong to 5 people" in doubt and "from tstart to tstop" in doubt for doubt in table.doubts)
    with pytest.raises(TableError, match="tstop is before tstart in 1 rows, such as 12"):
        read_table(write_csv(tmp_path, with_outcome(["id", "tstart", "tstop"], [*rows, [9, 50, 40]])), schema)


@pytest.mark.parametrize(
    ("cell", "is_rounded"),
    [
        ("1.23457E+11", True),
        ("1,1E+17", True),
        (1.1e17, True),
        ("1e+05", False),
        ("123456789012", False),
        ("1E23", False),
    ],
)
def test_a_patients_number_that_a_spreadsheet_has_rounded_is_rejected(cell, is_rounded):
    frame = pandas.DataFrame([[cell, 30, 2, "no"]], columns=["patient_id", "age", "stay", "sick"])
    problems = [problem.text for problem in examine(frame, STAY).problems]
    assert ["has rounded" in problem for problem in problems] == [True] * is_rounded


def test_a_single_record_is_no_total_and_a_column_that_is_not_read_may_hold_lists():
    frame = pandas.DataFrame([["Average", 40, 1]], columns=["rating", "age", "sick"])
    assert len(read_table(frame, AGE)) == 1
    frame = pandas.DataFrame([[["a"], "x", 40, 1], [[], "", 50, 0]], columns=["tags", "note", "age", "sick"])
    assert len(read_table(frame, AGE)) == 2
