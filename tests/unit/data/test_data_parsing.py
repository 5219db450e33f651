"""Units, codes, dates, digits and encodings, as people around the world write them."""

# ruff: noqa: RUF001 - digits of other scripts

import re

import pandas
import pytest
from owntables import column_of, number, open_questions, schema_with, with_outcome, write_csv

from fabric_fl.data import ReadingOptions, TableError, examine, read_table
from fabric_fl.data.clarifications import without_options
from fabric_fl.data.mapping.infer_schema import draft_schema, headers_of

DAYS = number("time", "unit: days", 9000)
SINCE = schema_with(number("time", 'unit: days, since: [seen], until: "2024-12-31"', 40_000))
HB = number("hb", 'unit: g/dl, decimals: 1, units: {mmol/l: "1.6"}', 28)


@pytest.fixture
def table(tmp_path):
    def written(header, *cells):
        rows = [cell if isinstance(cell, list) else [cell] for cell in cells]
        return write_csv(tmp_path, with_outcome(header.split("|"), rows))

    return written


@pytest.mark.parametrize(
    "header", ["time (mois)", "time [Monate]", "Time in months", "time_months", "time (en mois)", "time\uff08月\uff09"]
)
def test_a_unit_of_time_in_a_header_is_converted(table, header):
    assert column_of(table(header, 12), schema_with(DAYS), "time") == ["365"]
    other = header.replace("time", "Suivi").replace("Time", "Suivi")
    assert column_of(table(other, 12), schema_with(DAYS), "time", columns={other: "time"}) == ["365"]
    aliased = schema_with(f"{DAYS}, aliases: ['{other}']")
    assert column_of(table(other, 12), aliased, "time") == ["365"]


@pytest.mark.parametrize("header", ["sleep per day", "sleep at 6 months", "sleep (h/day)", "sleep day"])
def test_a_word_for_time_is_not_always_a_unit(table, header):
    assert column_of(table(header, 8), schema_with(number("time", "unit: h")), "time", columns={header: "time"}) == [
        "8"
    ]


def test_a_header_without_a_unit_still_wins_and_a_rate_is_no_time(table):
    assert column_of(table("time|time in months", [30, 1]), schema_with(DAYS), "time") == ["30"]
    with pytest.raises(TableError, match="has no unit 'hours'"):
        column_of(table("pulse", 60), schema_with(number("pulse", "unit: /min")), "pulse", units={"pulse": "hours"})


def test_units_below_the_header_in_cells_and_in_options_are_converted(tmp_path, table):
    below = write_csv(tmp_path, [["time", "sick"], ["Wochen", ""], [2, "no"]])
    assert column_of(below, schema_with(DAYS), "time") == ["14"]
    assert column_of(table("time", "2 semaines", "1岁", "48:00:00"), schema_with(DAYS), "time") == ["14", "365", "2"]
    assert column_of(table("time", "PT72H00M00S"), schema_with(DAYS), "time") == ["3"]
    assert column_of(table("time", 2), schema_with(DAYS), "time", units={"time": "weeks"}) == ["14"]


@pytest.mark.parametrize("header", ["hb_unit", "Einheit", "unit_source_value"])
def test_the_unit_in_the_next_column_counts_for_each_value(table, header):
    path = table(f"hb|{header}", ["8.5", "mmol/L"], ["14", "g/dL"], ["", "mmol/L"])
    assert column_of(path, schema_with(HB), "hb") == ["13.6", "14.0", None]
    assert open_questions(path, schema_with(HB)) == {}


def test_a_unit_in_the_next_column_that_the_schema_lacks_is_asked_about(table):
    schema = schema_with(HB)
    assert open_questions(table("hb|unit", [14, "g/dl"], [14, "g/l"]), schema) == {"hb:unit": ""}
    assert open_questions(table("hb|unit", [14, "g/100ml"], [13, "g/100ml"]), schema) == {"hb:unit": "same"}
    assert open_questions(table("hb|unit", [8, "mmol/l"], [8, "mmol/l"], [9, ""]), schema) == {"hb:unit": "same"}
    assert open_questions(table("hb|unit", [14, "ICU"], [13, "Ward 3"]), schema) == {}


def test_a_draft_takes_units_from_headers_and_from_the_next_column(table):
    rows = [[20 + 3 * step, step * 1.5, 10 + step / 10, "g/dL", f"{2 * step}:15:00"] for step in range(40)]
    draft = draft_schema(table("Age in months|Suivi (mois)|hb|hb_unit|run", *rows), "sick")

    units = {column["name"]: column.get("unit") for column in draft.columns}
    assert units == {"Age in months": "months", "Suivi": "months", "hb": "g/dl", "run": "hours", "sick": None}
    assert draft.left_out == {"hb_unit": "it has the unit of hb"}


def test_values_far_from_the_usual_ones_are_asked_about_with_the_likeliest_unit_first(table):
    path, schema = table("time", *range(10, 50)), schema_with(f"{DAYS}, usual: [400, 1500]")

    (question,) = examine(path, schema).questions
    assert (question.option, question.key, next(iter(question.choices))) == ("unit", "time", "months")
    assert "--unit time=months" in read_table(path, schema).doubts[0]
    assert open_questions(path, schema, units={"time": "days"}) == {}
    assert open_questions(table("time", *range(300, 500, 5)), schema) == {}
    assert open_questions(table("time", *range(10, 50)), schema_with(number("time", "usual: [400, 900]"))) == {
        "time:unit": "same"
    }


@pytest.mark.parametrize(
    ("values", "code"),
    [
        ([*range(120, 420, 5), 999], "999"),
        ([*range(500, 1500, 7), *[999] * 9], "999"),
        ([*range(30, 95), *[99] * 8], "99"),
        ([1, 2, 3, 4, 5] * 9 + [9] * 3, "9"),
        ([*range(500, 1500, 7), 999], None),
        ([*range(30, 100)], None),
        ([*range(1, 11)] * 5, None),
    ],
)
def test_plausible_missing_value_code_is_asked_about(table, values, code):
    path, schema = (
        table("x|note", *([value, index] for index, value in enumerate(values))),
        schema_with(number("x", high=2000)),
    )
    assert open_questions(path, schema) == ({f"x:{code}": "value"} if code else {})
    if code:
        assert column_of(path, schema, "x", answers={f"x:{code}": "missing"})[-1] is None
        assert open_questions(path, schema, answers={f"x:{code}": "value"}) == {}


@pytest.mark.parametrize(
    ("cell", "value"),
    [
        ("12,34,567", "1234567.0"),
        ("٥ ٠٠٠", "5000.0"),
        ("۲۹٫۵", "29.5"),
        ("٥٬٠٠٠", "5000.0"),
        ("#N/D", None),
        ("5.6 H", "5.6"),
    ],
)
def test_numbers_of_other_countries_and_of_laboratories_are_read(table, cell, value):
    schema = schema_with(number("x", "unit: mmol/l, decimals: 1", 10**7))
    assert column_of(table("x", cell, "1.5"), schema, "x") == [value, "1.5"]


def test_lab_flags_and_clock_times_are_asked_about_and_underscores_are_rejected(table):
    plain, hours = schema_with(number("x")), schema_with(number("x", "unit: min"))
    assert open_questions(table("x", "5 H"), plain) == {"x:flags": ""}
    assert column_of(table("x", "5 H"), plain, "x", answers={"x:flags": "ignore"}) == ["5"]
    assert open_questions(table("x", "3:20"), hours) == {"x:clock": ""}
    assert column_of(table("x", "3:20"), hours, "x", answers={"x:clock": "hours"}) == ["200"]
    assert column_of(table("x", "3:20"), hours, "x", answers={"x:clock": "minutes"}) == ["3"]
    with pytest.raises(TableError, match="row 2, x: is not a number"):
        read_table(table("x", "48_1"), plain)


@pytest.mark.parametrize(
    "cell",
    [
        "2024-01-01 13:45:00+01",
        "20240101134500+0100",
        "20240101134500.000",
        "2024010113",
        "1. Jänner 2024",
        "lundi 1 janvier 2024",
        "1er janvier 2024",
        "2024年1月1日",
        "2024년 1월 1일",
        "٢٠٢٤/٠١/٠١",
    ],
)
def test_dates_of_other_programs_and_countries_are_read(table, cell):
    assert column_of(table("seen", cell), SINCE, "time") == ["365"]


def test_two_digits_first_are_a_year_if_no_other_order_fits_and_are_asked_about_if_one_does(table):
    schema = schema_with(number("time", 'unit: days, since: [seen], until: "2024-12-31"', 9000))
    assert column_of(table("seen", "24-01-30", "24-12-01"), schema, "time") == ["336", "30"]
    assert open_questions(table("seen", "24-01-20"), schema) == {"": "day-first"}
    assert column_of(table("seen", "24-01-20"), schema, "time", dates="year-first") == ["346"]


@pytest.mark.parametrize(("program", "days"), [("excel", 45292), ("sas", 23376), ("r", 19723)])
def test_serial_day_numbers_are_dates_once_their_program_is_named(table, program, days):
    assert open_questions(table("seen", days), SINCE) == {"day-numbers": ""}
    assert column_of(table("seen", days), SINCE, "time", answers={"day-numbers": program}) == ["365"]


@pytest.mark.parametrize(
    ("cell", "days"),
    [("2024", "183"), ("UN-UNK-2024", "183"), ("2024-12", "16"), ("12/2024", "16"), ("Dec 2024", "16")],
)
def test_a_date_without_a_day_is_asked_about(table, cell, days):
    path = table("seen", cell)
    assert open_questions(path, SINCE) == {"partial-dates": ""}
    assert column_of(path, SINCE, "time", answers={"partial-dates": "middle"}) == [days]
    assert column_of(path, SINCE, "time", answers={"partial-dates": "missing"}) == [None]


def test_the_date_that_does_not_fit_is_quoted_and_another_calendar_is_named(table):
    schema = schema_with(number("time", "unit: days, since: [born], until: [seen]"))
    (problem,) = examine(table("born|seen", ["1402/05/12", "2024-05-02"]), schema).problems
    assert problem.shown == "1402/05/12"
    assert "Persian or Islamic calendar" in problem.text


@pytest.mark.parametrize(
    ("encoding", "header"),
    [
        ("gb18030", "年龄|性别|糖尿病"),
        ("cp950", "病歷號|年齡|是"),
        ("cp932", "年齢|性別|男"),
        ("cp949", "나이|성별|당뇨병"),
        ("cp1251", "Возраст|Пол|Диабет"),
        ("cp1253", "Ηλικία|Φύλο|Διαβήτης"),
        ("cp1255", "גיל|מין|סוכרת"),
        ("cp1256", "العمر|الجنس|السكري"),
        ("cp874", "อายุ|เพศ|เบาหวาน"),
        ("cp1252", "Größe|Ärzte|Übelkeit"),
        ("cp1252", "âge|décès à|µg"),
    ],
)
def test_encodings_are_recognised_by_their_content(tmp_path, encoding, header):
    path = write_csv(tmp_path, [header.split("|"), [1, 2, 3]], encoding)
    assert headers_of(path) == header.split("|")


def test_chinese_patient_id_columns_are_not_drafted_as_features(table):
    rows = [[20240000 + step // 2, 110101195001010000 + 977 * step, f"{30 + step}岁"] for step in range(40)]
    draft = draft_schema(table("住院号|身份证号|年龄", *rows), "sick")
    assert [(column["name"], column.get("unit")) for column in draft.columns] == [("年龄", "years"), ("sick", None)]
    assert draft.group == "住院号"


@pytest.mark.parametrize("count", [1, 2])
def test_the_remedy_for_json_lines_works(tmp_path, monkeypatch, count):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "table.jsonl").write_text('{"x": 4, "sick": "no"}\n' * count)
    with pytest.raises(TableError, match="JSON Lines") as refused:
        read_table("table.jsonl", schema_with(number("x")))
    eval(re.search(r"pandas\..*\)", refused.value.remedy)[0], {"pandas": pandas})
    assert column_of("table.csv", schema_with(number("x")), "x") == ["4"] * count


def test_unknown_question_or_answer_is_rejected(table):
    with pytest.raises(TableError, match="no question is called 'hiden-rows'"):
        column_of(table("x", 1), schema_with(number("x")), "x", answers={"hiden-rows": "exclude"})
    with pytest.raises(TableError, match="Choose exclude or include"):
        column_of(table("x", 1), schema_with(number("x")), "x", answers={"hidden-rows": "no"})


def test_options_without_answers_are_written_as_earlier_versions_wrote_them():
    assert "answers" not in ReadingOptions().to_json()
    answered = ReadingOptions(answers={"x:999": "missing"})
    assert (answered.to_json()["answers"], answered.arguments()) == (
        {"x:999": "missing"},
        ["--answer", "x:999=missing"],
    )


def test_a_page_shows_a_message_without_the_options_of_commands():
    assert (
        without_options("hb: your numbers look like g/l: read them with --unit hb=g/l")
        == "hb: your numbers look like g/l"
    )
    assert without_options("Is it so? Answer with --answer a=b") == "Is it so?"
