"""Tables as people save them, read in the terms of one schema."""

import json
import logging
import sqlite3
import time
from datetime import date
from fractions import Fraction
from pathlib import Path

import numpy as np
import pandas
import pytest
from hypothesis import given
from hypothesis import strategies as st
from soaking import fuzz
from workbooks import write_ods, write_workbook, write_xlsx

from fabric_fl.data import DataSpec, ReadingOptions, TableError, examine, read_schema, read_table
from fabric_fl.data.formats import delimited, sniff
from fabric_fl.data.reader import read_new_records

SCHEMA = """
columns:
- {name: age, kind: number, unit: years, low: 18, high: 100, aliases: [Alter], since: [born], until: [admitted]}
- {name: glucose, kind: number, unit: mg/dl, units: {mmol/l: "18.016"}, low: 30, high: 900, decimals: 1,
   if_missing: flag}
- name: sex
  kind: category
  aliases: [Geschlecht]
  levels: [{name: female, aliases: [f, w]}, {name: male, aliases: [m, männlich]}]
- {name: sick, kind: yes-no, means_yes: [positive], means_no: [negative], missing: [invalid]}
target: sick
missing: ["-999999", unknown]
"""
PLAIN = "age,glucose,sex,sick\n64,180,f,yes\n37,95.5,m,no\n"
RECORDS = [
    {"age": "64", "glucose": "180.0", "sex": "female", "sick": True},
    {"age": "37", "glucose": "95.5", "sex": "male", "sick": False},
]


@pytest.fixture
def schema(tmp_path):
    path = tmp_path / "schema.yaml"
    path.write_text(SCHEMA, encoding="utf-8")
    return read_schema(path)


@pytest.fixture
def read(tmp_path, schema):
    def records(text, encoding="utf-8", **options):
        path = tmp_path / "table.csv"
        path.write_bytes(text if isinstance(text, bytes) else text.encode(encoding))
        return list(read_table(path, schema, ReadingOptions(**options)).records())

    return records


@pytest.fixture
def problems(tmp_path, schema):
    def told(text, **options):
        path = tmp_path / "table.csv"
        path.write_text(text, encoding="utf-8")
        return [problem.text for problem in examine(path, schema, ReadingOptions(**options)).problems]

    return told


GERMAN = "Alter;glucose;Geschlecht;sick\n64;180,0;w;J\n37;95,5;männlich;N\n"


@pytest.mark.parametrize(
    "text",
    [
        PLAIN,
        GERMAN,
        GERMAN.encode("cp1252"),
        GERMAN.replace(";", "\t").encode("utf-16"),
        PLAIN.encode("utf-16-le"),
        PLAIN.replace("\n", "\r\n").encode("utf-8-sig"),
        PLAIN.replace("\n", "\r"),
        PLAIN.replace(",", "|"),
        PLAIN.replace(",", ", "),
        PLAIN.upper(),
        PLAIN.replace("sick", "\u200bSick "),
        '"' + PLAIN.strip().replace(",", '","').replace("\n", '"\n"') + '"\n',
        "sep=,\n" + PLAIN,
        PLAIN.replace(",", "   "),
        "  " + PLAIN.replace(",", " \t ").replace("\n", "\n  "),
        '"age" "glucose" "sex" "sick"\n"1" 64 180 "f" "yes"\n"2" 37 95.5 "m" "no"\n',  # write.table of R
        "age\tglucose\tsex\tsick\nMazda RX4\t64\t180\tf\tyes\nDatsun\t37\t95.5\tm\tno\n",
        "Ward 7\n\n" + PLAIN + "\n,,,\n",
        "who,,,what\n" + PLAIN,
        PLAIN + "Total,275.5,,\n",
        PLAIN.replace("37,", "age,glucose,sex,sick\n37,"),
        PLAIN.replace("sex,sick\n", "sex,sick\nyears,mg/dl,,\n"),
        "sick,name,sex,glucose,age\nyes,A. Person,f,180,64\nno,,m,95.5,37\n",
        'name,age,glucose,sex,sick\n"Person, A.",64,180,f,yes\n"B.\nPerson",37,95.5,m,no\n',
        "age (years),glucose [mg/dl],sex,sick\n64,180,f,yes\n37,95.5,m,no\n",
        "age,glucose,sex,sick,\n64,180,f,yes,\n37,95.5,m,no,\n",
        PLAIN.replace("64,180", "\uff16\uff14,1.8E+02"),
        PLAIN.replace("180,", "180 mg/dl,"),
        "born,admitted,glucose,sex,sick\n1956-05-02,2020-06-01,180,f,yes\n1982-06-02,2020-06-01,95.5,m,no\n",
        "born,admitted,glucose,sex,sick\n02.05.56,01.06.20,180,f,yes\n02.06.82,01.06.20,95.5,m,no\n",
        "born,admitted,glucose,sex,sick\n2 May 1956,06/13/2020,180,f,yes\nJune 14 1982,06/13/2020,95.5,m,no\n",
        "born,admitted,glucose,sex,sick\n02MAY1956,01JUN2020,180,f,yes\n02JUN1982,01JUN20:08:30:00,95.5,m,no\n",
        "born,admitted,glucose,sex,sick\n19560502,202006010830,180,f,yes\n19820602,20200601,95.5,m,no\n",
        'born,admitted,glucose,sex,sick\n"Wednesday, May 2, 1956",2020-Jun-01,180,f,yes\n'
        "2 de junio de 1982,2020-06-01 00:00:00 UTC,95.5,m,no\n",
        "age\tage group\tglucose\tsex\tsick\n64\t3\t180\tf\tyes\n37\t1\t95.5\tm\tno\n",
        PLAIN.replace("37,", "\0" * 5000 + "37,"),
        PLAIN.replace("37,", "AGE,glucose, Sex,sick\n37,"),
    ],
)
def test_the_same_table_saved_in_another_way_gives_the_same_records(read, text):
    assert read(text) == RECORDS


@pytest.mark.parametrize("kind", [".xlsx", ".xls", ".ods"])
def test_workbooks_are_read(tmp_path, schema, kind):
    path = tmp_path / f"table{kind}"
    write_workbook(
        path,
        [
            ["Ward 7", "", "", ""],
            ["", "", "", ""],
            ["age", "glucose", "sex", "sick"],
            [64, 180.0, "f", True],
            [37, 95.5, "m", False],
            ["Total", 275.5, "", ""],
        ],
    )
    assert list(read_table(path, schema).records()) == RECORDS


def test_a_cursor_after_its_query_is_a_table(schema):
    database = sqlite3.connect(":memory:")
    database.execute("create table patients (age, glucose, sex, sick, remark)")
    database.executemany(
        "insert into patients values (?, ?, ?, ?, ?)", [(64, 180.0, "f", 1, "x"), (37, 95.5, "m", 0, None)]
    )
    assert list(read_table(database.execute("select * from patients"), schema).records()) == RECORDS
    database.close()


def test_a_data_frame_is_taken_without_importing_pandas(schema):
    class Frame:
        columns = ("age", "glucose", "sex", "sick")

        def itertuples(self, *, index, name):
            assert (index, name) == (False, None)
            return iter([(64, 180.0, "f", True), (37, 95.5, "m", False)])

    assert list(read_table(Frame(), schema).records()) == RECORDS


DAY = np.datetime64("2020-06-01", "ns")


@pytest.mark.parametrize("day", [20200601, 20200601.0, date(2020, 6, 1), b"01JUN2020", DAY])
def test_dates_of_data_frames_are_read_as_those_of_files(schema, day):
    row = {"born": 19560502, "admitted": day, "glucose": 180.0, "sex": b"f", "sick": "yes"}
    assert list(read_table(pandas.DataFrame([row], dtype=object), schema).records()) == RECORDS[:1]


@pytest.mark.parametrize("kind", [".xlsx", ".xls", ".ods"])
def test_dates_that_are_numbers_in_a_workbook_are_dates(tmp_path, schema, kind):
    path = tmp_path / f"table{kind}"
    write_workbook(path, [["born", "admitted", "glucose", "sex", "sick"], [19560502, 20200601, 180, "f", True]])
    assert list(read_table(path, schema).records()) == RECORDS[:1]


def test_one_of_two_columns_with_the_same_name_is_chosen_by_its_number(read, problems):
    text = "age,glucose,sex,Age,sick\n64,180,f,1,yes\n37,95.5,m,2,no\n"
    assert problems(text) == [
        "2 headers stand for age; name the right one: --column 'age (1)=age' or --column 'Age (2)=age'"
    ]
    assert read(text, columns={"age (1)": "age"}) == RECORDS
    assert read(text.replace("sex,Age", "sex,Alter"), columns={"Age": "age"}) == RECORDS


def test_blanks_within_a_header_that_the_schema_does_not_know_separate_nothing(problems):
    rows = "patient age\tglucose\tsex\tsick\n64\t180\tf\tyes\n37\t95.5\tm\tno\n"
    for separator in "\t,;|":
        assert problems(rows.replace("\t", separator)) == ["no column for age"]


def test_units_in_header_cell_or_option_are_converted_to_the_schemas_unit(read):
    assert [row["glucose"] for row in read("age,glucose mmol/l,sex,sick\n64,5.5,f,yes\n37,10,m,no\n")] == [
        "99.1",
        "180.2",
    ]
    assert [row["glucose"] for row in read(PLAIN.replace("180", "5.5 mmol/l"))] == ["99.1", "95.5"]
    without = "age,glucose,sex,sick\n64,5.5,f,yes\n37,10,m,no\n"
    assert [row["glucose"] for row in read(without, units={"glucose": "mmol/l"})] == ["99.1", "180.2"]


def test_values_in_another_unit_are_rejected_and_that_unit_is_suggested(problems):
    (told,) = problems("age,glucose,sex,sick\n" + "64,5.5,f,yes\n" * 20)
    assert (
        told
        == "glucose: 20 of 20 values are not within 30 to 900 mg/dl; as mmol/l they would be: --unit glucose=mmol/l"
    )


def test_a_missing_code_is_no_number_and_few_implausible_numbers_are_missing(tmp_path, read, schema):
    assert read(PLAIN.replace("180", "-999999"))[0]["glucose"] is None
    assert read(PLAIN.replace("180", "-999999.0"))[0]["glucose"] is None
    path = tmp_path / "many.csv"
    path.write_text("age,glucose,sex,sick\n" + "64,180,f,yes\n" * 30 + "640,180,f,no\n")
    table = read_table(path, schema)
    assert list(table.records())[30]["age"] is None
    assert table.notes == ("age: 1 of 31 values are not within 18 to 100 years and count as missing (rows 32)",)


def test_a_missing_code_that_is_plausible_stays_a_value(tmp_path):
    path = tmp_path / "weather.yaml"
    path.write_text(
        "columns:\n- {name: celsius, kind: number, low: -40, high: 50}\n- {name: rain, kind: yes-no}\n"
        "target: rain\nmissing: ['-9', '-999']\n"
    )
    table = tmp_path / "weather.csv"
    table.write_text("celsius,rain\n-9,no\n-999,yes\n")
    assert [record["celsius"] for record in read_table(table, read_schema(path)).records()] == ["-9", None]


def test_bookkeepers_negative_numbers_are_read_where_some_are_plausible(tmp_path):
    def read_with(low):
        (tmp_path / "schema.yaml").write_text(
            f"columns:\n- {{name: balance, kind: number, low: {low}, high: 9999, decimals: 2}}\n"
            "- {name: late, kind: yes-no}\ntarget: late\n"
        )
        path = tmp_path / "accounts.csv"
        path.write_text('balance,late\n12.5,no\n(12.50),yes\n"1,012.50-",yes\n')
        return examine(path, read_schema(tmp_path / "schema.yaml"))

    assert [record["balance"] for record in read_with(-9999).table.records()] == ["12.50", "-12.50", "-1012.50"]
    assert [problem.text for problem in read_with(0).problems] == [
        "row 3, balance: is not a number",
        "row 4, balance: is not a number",
    ]


def test_a_file_with_decimal_commas_has_points_between_thousands(tmp_path):
    path = tmp_path / "prices.yaml"
    path.write_text(
        "columns:\n- {name: price, kind: number, low: 0, high: 10000, decimals: 2}\n- {name: sold, kind: yes-no}\n"
        "target: sold\n"
    )
    table = tmp_path / "prices.csv"
    table.write_text("price;sold\n17,60;ja\n3.730;nein\n")
    schema = read_schema(path)
    assert [record["price"] for record in read_table(table, schema).records()] == ["17.60", "3730.00"]

    table.write_text("price;sold\n3.730;nein\n")  # by itself it may be either
    with pytest.raises(TableError, match="FL-DATA-AMBIGUOUS") as error:
        read_table(table, schema)
    assert error.value.remedy == "Say which: --decimal point or comma."
    assert [record["price"] for record in read_table(table, schema, ReadingOptions(decimal=".")).records()] == ["3.73"]


def test_scientific_notation_with_a_point_is_read_among_decimal_commas(read):
    assert read("Alter;glucose;Geschlecht;sick\n6.4E+01;1.8E+02;w;J\n37;95,5;m;N\n") == RECORDS
    assert read("age,glucose,sex,sick\n64,1.8E+02,f,yes\n37,95.5,m,no\n") == RECORDS


def test_dates_that_are_day_or_month_first_are_asked_for_and_mixed_ones_refused(read, problems):
    head = "born,admitted,glucose,sex,sick\n"
    open_ = head + "05/04/1960,05/04/2020,180,f,yes\n03/05/1960,04/04/2020,180,f,yes\n"
    with pytest.raises(TableError, match="FL-DATA-AMBIGUOUS"):
        read(open_)
    assert [row["age"] for row in read(open_, dates="day-first")] == ["60", "59"]
    mixed = head + "13/04/1960,05/04/2020,180,f,yes\n04/13/1960,04/04/2020,180,f,yes\n"
    assert problems(mixed) == [
        "row 3, age: has the month first, and the other dates are read with the day first: write all in one order"
    ]


@pytest.mark.parametrize(
    ("text", "told"),
    [
        (PLAIN.replace("yes", "perhaps"), "row 2, sick: is neither yes nor no"),
        (PLAIN.replace("95.5", "95.5 kg"), "row 3, glucose: has a unit that the schema does not name"),
        (PLAIN.replace("95.5", "about 95"), "row 3, glucose: is not a number"),
        (
            GERMAN + "50;120.5;w;J\n",
            "row 4, glucose: has a point before its decimals, and other numbers of the file have a comma",
        ),
        (PLAIN.replace(",m,", ",x,"), "row 3, sex: is not one of the levels"),
        (PLAIN.replace("glucose", "sugar"), "no column for glucose"),
        (PLAIN.replace("age,glucose", "age,age"), "no column for glucose"),
        ("age,glucose,sex,sick\n", "there are no records below the header"),
        (
            PLAIN.replace("95.5", "95,5"),
            "row 3 has more cells than the header: is a comma within a number taken for a separator?",
        ),
    ],
)
def test_invalid_cell_or_header_is_reported_with_its_position(problems, text, told):
    assert told in problems(text)


def test_a_quotation_mark_that_is_not_closed_is_found_also_near_the_header(read):
    with pytest.raises(TableError, match=r"FL-DATA-QUOTES.*row 2"):
        read(PLAIN.replace("180", '"180') + "64,180,f,yes\n" * 100)


def test_a_header_can_be_assigned_and_a_column_be_absent(read):
    assert read(PLAIN.replace("glucose", "sugar"), columns={"sugar": "glucose"}) == RECORDS
    assert read(PLAIN.replace("glucose", "sugar"), absent=("glucose",))[0]["glucose"] is None


def test_no_message_or_log_quotes_a_cell_and_no_other_column_is_kept(tmp_path, schema, caplog):
    path = tmp_path / "table.csv"
    path.write_text("name,remark,age,glucose,sex,sick\nJo Doe,secret,64,180,f,perhaps\n")
    with caplog.at_level(logging.DEBUG), pytest.raises(TableError) as error:
        read_table(path, schema)
    examination = examine(path, schema)
    for text in (str(error.value), error.value.remedy, repr(examination), caplog.text, repr(examination.table)):
        assert not [word for word in ("Jo Doe", "secret", "perhaps", "64") if word in text]
    assert examination.problems[0].describe(True) == "row 2, sick: is neither yes nor no: perhaps"
    assert set(examination.table.values) == {"age", "glucose", "sex", "sick"}


def test_oversized_file_is_rejected_quickly(tmp_path, schema):
    large = tmp_path / "large.csv"
    with large.open("wb") as file:
        file.write(PLAIN.encode())
        file.truncate(10 << 30)
    endless = tmp_path / "endless.csv"
    endless.write_text(PLAIN + "1" * (delimited.MAX_LINE + 1))
    sparse = tmp_path / "sparse.xlsx"
    write_xlsx(sparse, '<row r="1"><c r="A1"><v>1</v></c></row><row r="1048576"><c r="XFD1048576"><v>2</v></c></row>')
    repeated = tmp_path / "repeated.ods"
    cell = '<table:table-cell office:value-type="float" office:value="1" table:number-columns-repeated="16384"/>'
    write_ods(repeated, f'<table:table-row table:number-rows-repeated="1000000">{cell}</table:table-row>')
    for path in (large, endless, sparse, repeated):
        started = time.process_time()
        with pytest.raises(TableError, match="FL-DATA-SIZE"):
            read_table(path, schema)
        assert time.process_time() - started < 30


@pytest.mark.parametrize(
    "content", [b"", b"\x89PNG\r\n\x1a\n" + bytes(500), b"PK\x03\x04 no archive", PLAIN.encode() + b'5,"1,f,yes\n']
)
def test_file_that_is_not_a_table_is_rejected_with_a_remedy(tmp_path, schema, content):
    path = tmp_path / "table.csv"
    path.write_bytes(content)
    with pytest.raises(TableError) as error:
        read_table(path, schema)
    assert error.value.remedy


@given(
    number=st.decimals(min_value=-9999, max_value=9999, places=4, allow_nan=False),
    mark=st.sampled_from(".,"),
    factor=st.sampled_from(["1", "1000", "0.45", "1/60"]),
)
@fuzz(60)
def test_numbers_are_scaled_exactly_and_rounded_half_to_even(tmp_path, number, mark, factor):
    path = tmp_path / "schema.yaml"
    path.write_text(
        f"columns:\n- {{name: n, kind: number, unit: a, units: {{b: {factor}}}, low: -99999999, high: 99999999,\n"
        "   decimals: 2}\n"
        "- {name: t, kind: yes-no}\ntarget: t\n"
    )
    table = tmp_path / "table.csv"
    table.write_text(f"n b;t\n{str(number).replace('.', mark)};1\n")
    (record,) = read_table(table, read_schema(path), ReadingOptions(decimal=mark)).records()
    upper, _, lower = factor.partition("/")
    exact = Fraction(number) * Fraction(upper) / Fraction(lower or 1)
    assert Fraction(record["n"]) == Fraction(round(exact * 100), 100)


WEIGHTS = """
columns:
- {name: weight, kind: number, unit: kg, low: 30, high: 300, units: {lb: "0.45359237"}}
- {name: fever, kind: number, unit: °C, low: 30, high: 45, decimals: 1,
   units: {°F: {factor: 5/9, zero: 32}, K: {factor: 1, zero: "273.15"}}}
- {name: sick, kind: yes-no}
target: sick
"""


@pytest.fixture
def weights(tmp_path):
    path = tmp_path / "weights.yaml"
    path.write_text(WEIGHTS, encoding="utf-8")
    return read_schema(path)


def records(tmp_path, schema, text, **options):
    path = tmp_path / "table.csv"
    path.write_text(text, encoding="utf-8")
    return list(read_table(path, schema, ReadingOptions(**options)).records())


@pytest.mark.parametrize("header", ["Body weight (lb)", "Body weight [lb]", "Weight (lb) at admission", "Gewicht, lb"])
def test_unit_in_an_explicitly_mapped_header_is_converted(tmp_path, weights, header):
    (record,) = records(tmp_path, weights, f'"{header}",fever,sick\n200,37,yes\n', columns={header: "weight"})
    assert record["weight"] == "91"  # 200 lb are 90.7 kg


def test_a_unit_in_a_header_that_the_schema_does_not_know_is_asked_for(tmp_path, weights):
    text = "Body weight (stone),fever,sick\n14,37,yes\n"
    named = {"columns": {"Body weight (stone)": "weight"}}
    with pytest.raises(TableError, match="names the unit stone, and the schema's units of weight are: kg, lb"):
        records(tmp_path, weights, text, **named)
    fasting = "Weight (fasting),fever,sick\n80,37,yes\n"
    assert records(tmp_path, weights, fasting, columns={"Weight (fasting)": "weight"})[0]["weight"] == "80"


def test_units_with_an_offset_such_as_fahrenheit_are_converted(tmp_path, weights):
    assert records(tmp_path, weights, "weight,fever °F,sick\n80,98.6,yes\n")[0]["fever"] == "37.0"
    assert records(tmp_path, weights, "weight,fever,sick\n80,100.4 °F,yes\n80,39.5,no\n")[0]["fever"] == "38.0"
    assert records(tmp_path, weights, "weight,fever,sick\n80,311.65,yes\n", units={"fever": "K"})[0]["fever"] == "38.5"
    again = DataSpec.from_text(DataSpec(weights).to_text()).schema
    assert again == weights
    path = tmp_path / "table.csv"
    path.write_text("weight,fever,sick\n" + "80,98.6,yes\n" * 20)
    (problem,) = examine(path, weights).problems
    assert problem.text.endswith("are not within 30 to 45 °C; as °F they would be: --unit fever=°F")


@pytest.mark.parametrize(
    ("values", "said"),
    [
        (["0.6", "0.7", "0.8", "1.4"] * 9, "rounding makes 36 of 36 values 1; add `decimals: 1` in the schema"),
        (["0,012", "0,013", "1"] * 9, "rounding makes 18 of 27 values 0; add `decimals: 3` in the schema"),
        (["1", "2", "3"] * 9 + ["2.5"], None),
        (["70.5", "81.2", "64.9", "90.1"] * 9, None),
    ],
)
def test_precision_lost_to_rounding_causes_a_warning(tmp_path, values, said):
    (tmp_path / "schema.yaml").write_text(
        "columns:\n- {name: n, kind: number, low: 0, high: 200}\n- {name: t, kind: yes-no}\ntarget: t\n"
    )
    path = tmp_path / "table.csv"
    path.write_text("n;t\n" + "".join(f"{value};{place % 2}\n" for place, value in enumerate(values)))
    table = read_table(path, read_schema(tmp_path / "schema.yaml"))
    assert list(table.doubts) == ([f"n: {said}"] if said else [])


def test_formulas_without_a_result_are_named(tmp_path, schema):
    path = tmp_path / "table.xlsx"

    def saved(result, workbook=""):
        header = "".join(
            f'<c r="{column}1" t="inlineStr"><is><t>{name}</t></is></c>'
            for column, name in zip("CDEF", ("age", "glucose", "sex", "sick"), strict=True)
        )
        row = (
            f'<c r="C2"><v>64</v></c><c r="D2"><f>C2*2</f>{result}</c>'
            '<c r="E2" t="str"><f>"f"</f><v>f</v></c><c r="F2"><v>1</v></c>'
        )
        write_xlsx(path, f'<row r="1">{header}</row><row r="2">{row}</row>', workbook)
        return [problem.text for problem in examine(path, schema).problems]

    told = "glucose: has formulas that have not been calculated yet; open the file in a spreadsheet and save it"
    assert saved("<v/>") == saved("<v></v>") == saved("") == [told]
    assert saved("<v>128</v>") == []
    assert told in saved("<v>0</v>", '<calcPr fullCalcOnLoad="1"/>')  # as XlsxWriter writes them
    assert told not in saved("<v>0</v>")


def test_reading_option_without_effect_causes_a_warning(tmp_path, weights):
    path = tmp_path / "table.csv"
    path.write_text("weight lb,fever,sick\n200,37,yes\n160,38,no\n")
    options = ReadingOptions(units={"weight": "kg"}, missing=("37", "-9"))
    assert read_table(path, weights, options).doubts == (
        "weight: the file says that these are lb; --unit weight=kg has no effect",
        "fever: 37 is plausible, and stays a value; to count it as missing, use --answer fever:37=missing",
    )


def test_a_column_without_any_value_is_named(tmp_path, schema):
    path = tmp_path / "table.csv"
    path.write_text("age,glucose,sex,sick\n64,,f,yes\n37,,m,no\n")
    assert read_table(path, schema).doubts == ("glucose: no record has a value",)


@pytest.mark.parametrize(
    ("content", "kind", "remedy"),
    [
        (b"<stata_dta><header><release>118</release>", "a Stata file", "export delimited"),
        (b"\x72\x02\x01\x00rest", "a Stata file", "export delimited"),
        (b"$FL2@(#) SPSS DATA FILE", "an SPSS file", "Save as, CSV"),
        (b"HEADER RECORD*******LIBRARY HEADER RECORD!!!!!!!", "a SAS file", "proc export"),
        (b"HEADER RECORD*******LIBRARY HEADER RECORD!!!!!!!", "a SAS file", "read_sas('table.csv', encoding='utf-8')"),
        (sniff._SAS + bytes(100), "a SAS file", "read_sas('table.csv', encoding='infer')"),  # text, not b'text'
        (b"% Heart\n%\n@RELATION heart\n@ATTRIBUTE age NUMERIC\n", "an ARFF file", "Weka"),
        (b"<html><table><tr><td>age</td></tr></table></html>", "a web page", "save it as"),
        (b'[{"age": 64}]', "a JSON file", "read_json"),
        (b"ARROW1\0\0", "a Feather file", "read_feather('table.csv')"),
    ],
)
def test_a_file_of_another_program_is_named_with_the_way_to_a_csv(tmp_path, schema, content, kind, remedy):
    path = tmp_path / "table.csv"
    path.write_bytes(content)
    with pytest.raises(TableError, match=kind) as error:
        read_table(path, schema)
    assert remedy in error.value.remedy


def test_detection_limit_is_distinguished_from_a_number(problems):
    assert problems(PLAIN.replace("95.5", "<5")) == [
        "row 3, glucose: is a limit, not a number: replace it with a number, or pass it to --missing"
    ]


def test_space_separated_row_with_a_missing_cell_is_rejected(tmp_path, schema):
    path = tmp_path / "table.dat"
    path.write_text("age glucose sex sick\n64   180   f   yes\n37         m   no\n")
    (problem,) = examine(path, schema).problems
    assert problem.text.startswith("row 3 has more or fewer cells than the header")


SHARED = Path(__file__).parents[4] / "shared" / "tables"
FILES = sorted(SHARED.glob("*/*.expected.json"))


@pytest.mark.skipif(not FILES, reason="there are no tables in ../shared")
@pytest.mark.parametrize("expected", FILES, ids=lambda path: path.name)
@pytest.mark.parametrize("kind", ["", ".xls", ".ods"])
def test_sample_tables_give_their_expected_records(tmp_path, expected, kind):
    path = expected.with_name(expected.name.removesuffix(".expected.json"))
    schema = read_schema(path.parent / "schema.yaml")
    if kind:
        path = resaved(path, schema, tmp_path / f"{path.stem}{kind}")
    wanted = json.loads(expected.read_text(encoding="utf-8"))
    records = read_table(path, schema).records()
    assert [{name: _plain(value) for name, value in row.items()} for row in records] == [
        {name: _plain(value) for name, value in row.items()} for row in wanted
    ]


def resaved(path, schema, target):
    """Save the table again as a spreadsheet would: plain numbers and dates in cells of their own kind."""
    from fabric_fl.data.parsing.header import HeaderFinder
    from fabric_fl.data.reader import _find_best_header, layouts_of

    options = ReadingOptions()
    layout, *_ = _find_best_header(layouts_of(path, options), HeaderFinder(schema, options), len(schema.columns))
    write_workbook(target, [[_cell(value) for value in row] for row in layout.rows()])
    return target


def _cell(value):
    if not isinstance(value, str):
        return value
    try:
        return float(value.replace(",", "."))
    except ValueError:
        return value


def _plain(value):
    return Fraction(value) if isinstance(value, str) and value.replace(".", "").replace("-", "").isdigit() else value


def test_a_date_in_a_workbook_is_a_date(tmp_path, schema):
    path = tmp_path / "table.ods"
    write_workbook(
        path, [["born", "admitted", "glucose", "sex", "sick"], [date(1956, 5, 2), date(2020, 6, 1), 180, "f", True]]
    )
    assert list(read_table(path, schema).records()) == RECORDS[:1]


AMOUNTS = """
columns:
- {name: a, kind: number, low: 0, high: 5000, decimals: 3}
- {name: b, kind: number, low: 0, high: 5000, decimals: 3}
- {name: c, kind: number, low: 0, high: 5000, decimals: 3, if_missing: flag}
target: a
missing: [n.a.]
"""


@pytest.fixture
def amounts(tmp_path):
    (tmp_path / "amounts.yaml").write_text(AMOUNTS)

    def last_record(*lines, **options):
        (tmp_path / "amounts.csv").write_text("\n".join(["a;b;c", *lines, ""]))
        table = read_table(tmp_path / "amounts.csv", read_schema(tmp_path / "amounts.yaml"), ReadingOptions(**options))
        return [float(value) for value in list(table.records())[-1].values()]

    return last_record


@pytest.mark.parametrize("options", [{}, {"decimal": "."}, {"decimal": ","}])
@pytest.mark.parametrize("before", [[], ["1.5;2;n.a."] * 3000, ["1;2,5;n.a."] * 3000])
def test_each_column_of_a_text_may_have_its_own_decimal_mark(amounts, before, options):
    assert amounts(*before, "1.5;2,25;3,5", **options) == [1.5, 2.25, 3.5]
    assert amounts(*before, "1.5;2,25;3", **options) == [1.5, 2.25, 3]


@pytest.mark.parametrize("cell", ["1,234", "1.234"])
@pytest.mark.parametrize("before", [[], ["1.5;2;3"] * 3000, ["1;2,5;3"] * 3000])
def test_among_different_decimal_marks_an_ambiguous_column_needs_the_owners_answer(amounts, before, cell):
    lines = [*before, f"1.5;2,25;{cell}"]
    has_the_files_mark = bool(before) and cell[1] in before[0]
    cause = "c: is the decimal mark" if has_the_files_mark else "[ab]: has a (comma|point) before its decimals"

    with pytest.raises(TableError, match=cause):
        amounts(*lines)
    assert amounts(*lines, decimal=cell[1]) == [1.5, 2.25, 1.234]
    assert amounts(*lines, decimal="." if cell[1] == "," else ",") == [1.5, 2.25, 1234]


def test_a_mistyped_mark_beside_thousands_costs_only_its_own_prediction(tmp_path):
    (tmp_path / "amounts.yaml").write_text(AMOUNTS.replace("decimals: 3, if_missing", "decimals: 0, if_missing"))
    (tmp_path / "new.csv").write_text("a;b;c\n73.5;45;1,549\n73.5;45,5;2,549\n73.5;45;3,549\n")

    table, is_unfit = read_new_records(tmp_path / "new.csv", read_schema(tmp_path / "amounts.yaml"))

    assert list(is_unfit) == [False, True, False]
    assert [float(record["c"]) for record in table.records()] == [1549, 2549, 3549]


def test_a_column_of_only_implausible_decimals_is_named(amounts):
    with pytest.raises(TableError, match="c: "):
        amounts("1.5;2;7,529.5555", "1.5;2;")


@pytest.mark.parametrize("cell", ["1,234", "1.234", "2.5"])
def test_a_column_with_an_ambiguous_cell_or_both_marks_does_not_get_its_own(amounts, cell):
    with pytest.raises(TableError, match=r"row 2, b: has a comma before its decimals"):
        amounts("1.5;2,25;3.5", f"1.5;{cell};3.5", decimal=".")


def test_in_a_file_with_one_decimal_mark_the_other_still_separates_thousands(amounts):
    assert amounts("1.5;2;1,234") == amounts("1,5;2;1.234") == [1.5, 2, 1234]
