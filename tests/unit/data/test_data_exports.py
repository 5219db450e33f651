"""Exports of banks, laboratories and survey tools give the right numbers, or a question that names the column."""

import pytest
from owntables import column_of, number, open_questions, schema_with, with_outcome, write_csv

from fabric_fl.data import ReadingOptions, TableError, examine, read_table
from fabric_fl.data.mapping.infer_schema import count_records, draft_schema
from fabric_fl.data.mapping.matching import sample_columns


def money(unit="unit: EUR"):
    return schema_with(f"name: amount, kind: number, low: -9999, high: 9999, decimals: 2, {unit}".rstrip(", "))


@pytest.fixture
def table(tmp_path):
    def written(header, *rows):
        return write_csv(tmp_path, with_outcome(header.split("|"), [row.split("|") for row in rows]))

    return written


@pytest.mark.parametrize(
    ("header", "unit", "assumed"),
    [
        ("x_lbs", "kg", ""),
        ("WeightLbs", "kg", ""),
        ("weight_lbs_baseline", "kg", ""),
        ("CRP mg/dL", "mg/l", ""),
        ("ferritin_pg_dl", "µg/l", ""),
        ("income (thousands)", "EUR", ""),
        ("income in thousands EUR", "EUR", ""),
        ("income ('000)", "EUR", ""),
        ("Umsatz TEUR", "EUR", ""),
        ("income (millions)", None, "same"),
        ("income_usd", "EUR", "same"),
        ("income_k", "EUR", "same"),
        ("height_m", "cm", "same"),
        ("height_in", "cm", "same"),
        ("glucose mmol/l", "mg/dl", "same"),
        ("body weight at 6 months", "kg", None),
        ("weight in hospital", "kg", None),
        ("weight_kilos", "kg", None),
        ("weight_lbs", None, None),
        ("ferritin ng/mL", "µg/l", None),
        ("income_eur", "€", None),
        ("temp_c", "°C", None),
        ("pulse_bpm", "/min", None),
        ("bmi_kg_m2", "kg/m2", None),
        ("dose_mg", "mg/day", None),
        ("C reactive protein", "mg/l", None),
        ("platelets 10^9/l", "10^9/l", None),
        ("births per 1,000", None, None),
    ],
)
def test_a_unit_or_scale_in_the_rest_of_a_header_is_asked_about(table, header, unit, assumed):
    path, schema = table(header, "67"), schema_with(number("x", f"unit: '{unit}'" if unit else ""))
    named = {"columns": {header: "x"}}

    assert open_questions(path, schema, **named) == ({} if assumed is None else {"x:unit": assumed})
    assert column_of(path, schema, "x", **named, answers={"x:unit": "same"}) == ["67"]


def test_a_unit_within_a_header_is_converted_if_the_schema_has_its_factor(table):
    schema = schema_with(number("x", "unit: kg, units: {lb: '0.45'}"))
    assert column_of(table("lbs at entry", "200"), schema, "x", columns={"lbs at entry": "x"}) == ["90"]


def test_a_foreign_unit_in_an_alias_or_below_the_header_is_asked_about(tmp_path, table):
    schema = schema_with(number("x", "unit: kg, aliases: [weight_lbs]"))
    assert open_questions(table("weight_lbs", "150"), schema) == {"x:unit": "same"}
    assert open_questions(table("x", "70"), schema) == {}
    below = write_csv(tmp_path, [["id", "x", "sick"], ["", "lb", ""], [1, 150, "no"]])
    assert open_questions(below, schema) == {"x:unit": ""}


def test_a_column_of_currencies_is_asked_about_even_if_the_second_one_comes_late(table):
    path = table("currency|id|amount", *(f"EUR|{at}|5" for at in range(450)), "SEK|450|50")
    schema = money("unit: EUR, units: {SEK: '0.1'}")

    assert open_questions(path, schema) == {"currency:units": "ignore"}
    assert {*column_of(path, schema, "amount", answers={"currency:units": "convert"})} == {"5.00"}
    assert open_questions(path, schema, answers={"currency:units": "ignore"}) == {}
    assert open_questions(path, money(), answers={"currency:units": "convert"}) == {"amount:unit": ""}


def test_signs_and_currencies_in_two_columns_apply_together(table):
    path, schema = table("amount|ccy|side", "50|SEK|Debit", "7.5|EUR|Credit"), money("unit: EUR, units: {SEK: '0.1'}")
    assert open_questions(path, schema) == {"ccy:units": "ignore", "side:signs": "ignore"}
    for side, amounts in (("debit", ["-5.00", "7.50"]), ("credit", ["5.00", "-7.50"])):
        assert column_of(path, schema, "amount", answers={"ccy:units": "convert", "side:signs": side}) == amounts


@pytest.mark.parametrize(
    ("cell", "unit", "value"),
    [
        ("4.5 kg", "kg", "-4.50"),
        ("'4.5", "EUR", "-4.50"),
        ("€-4.5", "EUR", "-4.50"),
        ("4.5-", "EUR", "-4.50"),
        ("€ -", "EUR", "0.00"),
    ],
)
def test_a_column_of_signs_applies_to_every_form_of_a_number(table, cell, unit, value):
    path, schema = table("amount|side", f"{cell}|debit", "7.5|credit"), money(f"unit: {unit}")
    assert column_of(path, schema, "amount", answers={"side:signs": "debit"}) == [value, "7.50"]


@pytest.mark.parametrize("words", [("D", "K"), ("Withdrawal", "Deposit"), ("40", "50"), ("x", "")])
def test_amounts_that_are_never_negative_are_asked_about_if_a_column_has_two_values(table, words):
    path = table("amount|id|type", *(f"{at + 1}|{at}|{words[at > 420]}" for at in range(450)))

    (question,) = read_table(path, money()).questions

    assert (question.key, question.assumed) == ("amount:positive", "yes")
    assert "two values each: type." in question.text
    assert open_questions(path, money("")) == {"amount:positive": "yes"}
    assert open_questions(path, money(), answers={"amount:positive": "yes"}) == {}


@pytest.mark.parametrize(
    ("schema", "first", "count", "words"),
    [
        (money(), -1, 40, "mf"),
        (money(), 1, 40, "xyz"),
        (money(), 1, 10, "mf"),
        (money("unit: °C"), 1, 40, "mf"),
        (schema_with(number("amount", "unit: EUR")), 1, 40, "mf"),
    ],
)
def test_a_column_with_few_values_is_no_sign_unless_negative_amounts_are_lacking(table, schema, first, count, words):
    path = table("amount|kind", *(f"{first + at}|{words[at % len(words)]}" for at in range(count)))
    assert open_questions(path, schema) == {}


def test_known_words_for_signs_get_only_the_question_that_can_apply_them(table):
    path = table("amount|side", *(f"{at + 1}|{('debit', 'credit')[at % 2]}" for at in range(40)))
    assert open_questions(path, money()) == {"side:signs": "ignore"}
    assert open_questions(path, money(), answers={"side:signs": "ignore"}) == {}


def test_a_code_for_no_value_gets_no_sign(table):
    path = table("amount|side", "999|debit", "7|credit")
    schema = schema_with("name: amount, kind: number, low: -5000, high: 500")
    options = ReadingOptions(missing=("999",), answers={"side:signs": "debit"})
    assert read_table(path, schema, options).given("amount").tolist() == [False, True]


def test_units_apply_to_the_nearest_number_although_the_table_has_amounts(table):
    schema = schema_with(number("amount", "unit: EUR"), number("load", "unit: kg, units: {lb: '0.45'}"))
    path, convert = table("amount|load|measured in", "5|90|kg", "5|200|lbs"), {"measured in:units": "convert"}
    assert open_questions(path, schema) == {"measured in:units": "ignore"}
    assert column_of(path, schema, "load", answers=convert) == ["90", "90"]


def test_a_column_of_comparisons_is_asked_about_and_can_make_limits_missing(table):
    path, schema = table("age|op|crp", "40||12", "50|<|5"), schema_with(number("age"), number("crp"))
    (question,) = examine(path, schema).questions
    assert question.text == "The column op is not read, and has comparisons such as <. Do they apply to crp?"
    limits = ReadingOptions(answers={"op:limits": "missing"})
    assert [(each["age"], each["crp"]) for each in read_table(path, schema, limits).records()] == [
        ("40", "12"),
        ("50", None),
    ]


@pytest.mark.parametrize(
    ("header", "rows", "schema"),
    [
        ("amount|currency", ["5|EUR", "6|€"], money()),
        ("amount (EUR)|paid in", ["5|EUR", "6|SEK"], money()),
        ("amount|fee|fee_currency", ["5|1|EUR", "6|1|SEK"], money()),
        ("x|sex", ["5|m", "6|f"], schema_with(number("x", "unit: kg"))),
        ("x|currency", ["5|EUR", "6|SEK"], schema_with(number("x", "unit: kg"))),
        ("x|currency", ["5|EUR", "6|EUR."], schema_with(number("x"))),
        ("x|receptor", ["5|+", "6|-"], schema_with(number("x"))),
        ("x|dose|given in", ["5|1|mg", "6|2|ml"], schema_with(number("x", "unit: kg"))),
        ("x|hb|op|ldl", ["5|1|<|2", "6|2||3"], schema_with(number("x"))),
    ],
)
def test_an_unused_column_that_changes_no_number_raises_no_question(table, header, rows, schema):
    assert open_questions(table(header, *rows), schema) == {}


@pytest.mark.parametrize(
    ("cell", "unit", "value"),
    [
        ("$1,234.50", "unit: USD", "1234.50"),
        ("-$12.50", "unit: $", "-12.50"),
        ("$-12.50", "unit: $", "-12.50"),
        ("($12.50)", "", "-12.50"),
        (" $(12.50)", "unit: CAD", "-12.50"),
        (" $-   ", "unit: $", "0.00"),
        ("12,50 €", "unit: EUR", "12.50"),
        ("(12,50 €)", "unit: EUR", "-12.50"),
        ("1.012,50- EUR", "unit: €", "-1012.50"),
        ("12,- €", "unit: EUR", "12.00"),
        ("CHF 1'200.50", "unit: CHF", "1200.50"),
        ("£10", "unit: EUR, units: {GBP: '1.2'}", "12.00"),
        ("'-0.02", "", "-0.02"),
    ],
)
def test_amounts_are_read_with_their_currency_and_sign(table, cell, unit, value):
    assert column_of(table("amount", cell), money(unit), "amount") == [value]


def test_unknown_currency_mixed_currencies_and_ambiguous_marks_are_rejected(table):
    with pytest.raises(TableError, match="row 2, amount: has a unit that the schema does not name"):
        read_table(table("amount", "$5"), money())
    assert open_questions(table("amount", "$5", "5 €"), money("")) == {"amount:unit": ""}
    with pytest.raises(TableError, match="a point or a comma"):
        read_table(table("amount", "$1,234"), money(""))


def test_a_draft_takes_amounts_for_numbers_and_their_currency_for_the_unit(table):
    path = table("balance", *(f"(${at}.50)" if at % 3 else f"$1,0{at}.25" for at in range(10, 50)))
    column = draft_schema(path, "sick").columns[0]
    assert (column["name"], column["kind"], column["unit"], column["decimals"]) == ("balance", "number", "$", 2)


QUESTIONS = ["Start Date", "What is your weight?", "Were you ill?"]
IDS = [f'{{"ImportId":"{key}"}}' for key in ("startDate", "QID1", "QID2")]


@pytest.mark.parametrize("below", [[QUESTIONS, IDS], [QUESTIONS]])
def test_the_further_header_rows_of_a_survey_are_no_records(tmp_path, below):
    records = [[f"2024-01-03 10:{at}:00", at, ("no", "yes")[at % 2]] for at in range(30, 60)]
    path, schema = write_csv(tmp_path, [["StartDate", "Q1", "sick"], *below, *records]), schema_with(number("x"))
    weights = [*map(str, range(30, 60))]

    assert column_of(path, schema, "x", columns={"Q1": "x"}) == weights
    assert column_of(path, schema, "x", columns={QUESTIONS[1]: "x", QUESTIONS[2]: "sick"}) == weights
    assert (count_records(path), len(sample_columns(path)[1].cells)) == (30, 30)


def test_a_unit_in_the_wording_of_a_question_counts(tmp_path):
    path = write_csv(tmp_path, [["day", "x", "sick"], ["Day", "Your weight in pounds", "Ill?"], IDS, [1, 200, "no"]])
    assert open_questions(path, schema_with(number("x", "unit: kg"))) == {"x:unit": ""}
    assert column_of(path, schema_with(number("x", "unit: kg, units: {lb: '0.45'}")), "x") == ["90"]


def test_a_first_record_with_words_for_numbers_is_no_header(table):
    path = table("x|y", "not asked|refused", "1|2", "3|4", "5|6")
    assert examine(path, schema_with(number("x"))).problems[0].text == "row 2, x: is not a number"


@pytest.mark.parametrize(
    ("cells", "order", "days"),
    [
        (["30. 1. 2024"], None, "336"),
        (["2024. 1. 30."], None, "336"),
        (["01.30.2024"], "month-first", "336"),
        (["12.01.2024"], "month-first", "30"),
        (["12.01.2024"], None, "354"),
        (["12.01.2024", "30.01.2024"], "month-first", "354"),
    ],
)
def test_dates_with_points_have_the_day_first_unless_the_owner_says_otherwise(table, cells, order, days):
    schema = schema_with(number("time", 'unit: days, since: [seen], until: "2024-12-31"'))
    assert column_of(table("seen", *cells), schema, "time", dates=order)[0] == days
    with pytest.raises(TableError, match="pass --dates month-first"):
        read_table(table("seen", "01.30.2024"), schema)
