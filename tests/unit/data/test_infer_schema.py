"""A schema drafted from one hospital's file."""

from datetime import date, timedelta

import numpy as np
import pandas as pd
import pytest
from click.testing import CliRunner

from fabric_fl.analyses.questions.builder import understand
from fabric_fl.analyses.questions.form import QuestionForm
from fabric_fl.cli import main
from fabric_fl.data import ReadingOptions, SchemaError, TableError, examine, read_schema, read_table
from fabric_fl.data.mapping import cell_counts, infer_schema
from fabric_fl.data.mapping.infer_schema import count_records, draft_schema, headers_of

ROWS = 60
HEADER = "Ward 7;;;;;;;;;;\nPat.-Nr.;Name;Alter;Kreatinin;Weight (lb);Glukose;Severity;Raucher;Remark;Admitted;died\n"


def patient(number):
    """A patient whose values are their number's, in a German spreadsheet's habits."""
    ward = "high" if number % 3 else "low"
    kreatinin = f"{0.6 + number % 9 / 10:.1f}".replace(".", ",")
    smokes = "" if number == 5 else "JN"[number % 2]
    remark = f"came with relative {number * 7919}"
    fields = (4000 + number, f"Patient {number}", 30 + number, kreatinin, 150 + number, 5.5 + number % 4)
    text = ";".join(str(field).replace(".", ",") for field in fields)
    ward = "very rare" if number == 7 else ward
    return f"{text};{ward};{smokes};{remark};{number % 28 + 1:02}.03.2020;{'yes' if number % 4 else 'no'}\n"


@pytest.fixture
def table(tmp_path):
    path = tmp_path / "ward 7.csv"
    path.write_text(HEADER + "".join(map(patient, range(ROWS))), encoding="cp1252")
    return path


def test_a_draft_has_kind_unit_decimals_and_a_range_that_is_no_value_of_the_file(table):
    draft = draft_schema(table, "died")
    columns = {column["name"]: column for column in draft.columns}

    assert [*columns] == ["Alter", "Kreatinin", "Weight", "Glukose", "Severity", "Raucher", "died"]
    assert (columns["Alter"]["low"], columns["Alter"]["high"], columns["Alter"]["decimals"]) == (0, 120, 0)
    assert [columns["Kreatinin"][name] for name in ("unit", "high", "decimals")] == ["mg/dl", 25, 1]
    assert columns["Severity"]["levels"] == ["high", "low", {"name": "other", "aliases": ["*"]}]
    assert columns["Raucher"] == {"name": "Raucher", "kind": "yes-no", "if_missing": "flag"}
    assert draft.left_out == {
        "Pat.-Nr.": "it may identify a person",
        "Name": "it may identify a person",
        "Remark": "free text, or too many different words",
        "Admitted": "dates; the time between two of them can be a column: see since and until",
    }
    assert draft.notes == [
        "Glukose: your numbers look like mmol/l: read them with --unit Glukose=mmol/l",
        "Severity: words of fewer than 10 records count as other (1)",
    ]
    assert "rare" not in draft.to_yaml()


def test_the_file_is_read_by_its_own_draft(table, tmp_path):
    (tmp_path / "schema.yaml").write_text(draft_schema(table, "died").to_yaml(), encoding="utf-8")
    read = read_table(table, read_schema(tmp_path / "schema.yaml"), ReadingOptions(units={"Glukose": "mmol/l"}))
    first = next(read.records())
    assert first == {
        "Alter": "30",
        "Kreatinin": "0.6",
        "Weight": "68.0",  # 150 lb
        "Glukose": "99.1",
        "Severity": "low",
        "Raucher": True,
        "died": False,
    }


def test_a_range_that_nobody_knows_is_asked_for_and_refused_until_it_is_answered(tmp_path):
    path = tmp_path / "loans.csv"
    path.write_text("amount,paid back\n" + "".join(f"{number * 137},{'yn'[number % 2]}\n" for number in range(40)))
    draft = draft_schema(path, "paid back")
    assert draft.questions == ["amount"]
    (tmp_path / "schema.yaml").write_text(draft.to_yaml())
    with pytest.raises(SchemaError, match=r"line 4: .*low: still to be answered: what is plausible for 'amount'"):
        read_schema(tmp_path / "schema.yaml")


@pytest.mark.parametrize("header", ["Skin fold (mm)", "Glucose [g/l]"])
def test_draft_takes_an_unknown_unit_from_the_header(header, tmp_path):
    path = tmp_path / "folds.csv"
    path.write_text(f"{header},sick\n" + "".join(f"{10 + number % 37},{'yn'[number % 2]}\n" for number in range(60)))
    draft = draft_schema(path, "sick")
    (tmp_path / "schema.yaml").write_text(
        draft.to_yaml().replace("low: '???'", "low: 0").replace("high: '???'", "high: 120")
    )

    table = read_table(path, read_schema(tmp_path / "schema.yaml"))

    assert draft.columns[0]["unit"] == header[-4:].strip("([])").strip()
    assert [record[draft.columns[0]["name"]] for record in table.records()][:2] == ["10", "11"]


def test_column_with_detection_limits_is_drafted_as_a_number(tmp_path):
    path = tmp_path / "lab.csv"
    path.write_text("crp,sick\n" + "<5,yes\n7.1,no\n12.25,no\n" * 20)
    draft = draft_schema(path, "sick")
    assert (draft.columns[0]["kind"], draft.columns[0]["decimals"]) == ("number", 2)
    assert draft.notes[0] == "crp: 20 cells have < or >, and are limits: write numbers there, or --missing"


def lab(tmp_path, header, row, **options):
    """Return the draft of a table whose row n is `row(n)`, and whether its file fits that draft."""
    path = tmp_path / "lab.csv"
    path.write_text(f"{header}\n" + "".join(f"{row(number)}\n" for number in range(60)))
    draft = draft_schema(path, "sick", ReadingOptions(**options))
    text = draft.to_yaml().replace("low: '???'", "low: 0").replace("high: '???'", "high: 9999")
    (tmp_path / "schema.yaml").write_text(text)
    schema = read_schema(tmp_path / "schema.yaml")
    return draft, [problem.text for problem in examine(path, schema, ReadingOptions(**options)).problems]


def test_decimals_behind_a_comma_are_no_thousands(tmp_path):
    draft, problems = lab(tmp_path, "ratio;sick", lambda n: f"0,{500 + n};{'yn'[n % 2]}")
    assert draft.columns[0]["decimals"] == 3
    assert (draft.notes, problems) == ([], [])


def test_schema_draft_notes_an_ambiguous_decimal_mark(tmp_path):
    path = tmp_path / "doses.csv"
    path.write_text("dose;sick\n" + "".join(f"{1 + n % 7},{250 + n};{'yn'[n % 2]}\n" for n in range(60)))
    draft = draft_schema(path, "sick")  # spreadsheets that write semicolons have commas before decimals
    assert "The draft assumes a comma." in draft.notes[0]
    assert draft.columns[0]["decimals"] == 3
    path.write_text("dose\tsick\n" + "".join(f"{1 + n % 7}.{250 + n}\t{'yn'[n % 2]}\n" for n in range(60)))
    draft = draft_schema(path, "sick")
    (note,) = draft.notes
    assert note.startswith("dose: is the decimal mark a point or a comma? The draft assumes a point.")
    assert draft.columns[0]["decimals"] == 3
    told = draft_schema(path, "sick", ReadingOptions(decimal=","))
    assert (told.columns[0]["decimals"], told.notes) == (0, [])


def test_draft_warns_of_duplicate_headers_as_data_check_does(tmp_path):
    draft, problems = lab(tmp_path, "age,age,sick,Sick", lambda n: f"{30 + n},{90 - n},{'yn'[n % 2]},{'ny'[n % 2]}")
    assert [column["name"] for column in draft.columns] == ["age", "sick"]
    assert [*draft.left_out] == ["age (2)", "Sick (2)"]
    assert draft.notes == problems
    chosen = {"age (2)": "age", "sick (1)": "sick"}
    schema = read_schema(tmp_path / "schema.yaml")
    first = next(read_table(tmp_path / "lab.csv", schema, ReadingOptions(columns=chosen)).records())
    assert first == {"age": "90", "sick": True}


def test_a_column_whose_name_is_that_of_another_one_with_its_unit_is_left_out(tmp_path):
    draft, problems = lab(tmp_path, "weight,weight kg,sick", lambda n: f"{50 + n},{51 + n},{'yn'[n % 2]}")
    assert [column["name"] for column in draft.columns] == ["weight", "sick"]
    assert draft.notes[-1:] == problems


@pytest.mark.parametrize(
    ("head", "cell"), [("dose (ml)", ""), ("dose", " ml"), ("dose", "ml"), ("dose,sick\nml,", ""), ("Dose [mL]", " ml")]
)
def test_draft_finds_a_unit_in_the_header_a_second_row_or_the_cells(tmp_path, head, cell):
    header = head if "," in head else f"{head},sick"
    draft, problems = lab(tmp_path, header, lambda n: f"{(n * 7) % 50 / 4}{cell},{'yn'[n % 2]}")
    fields = {name: draft.columns[0][name] for name in ("name", "kind", "unit", "decimals")}
    assert fields | {"name": "dose", "unit": "ml"} == {"name": "dose", "kind": "number", "unit": "ml", "decimals": 2}
    assert (len(draft.columns), problems) == (2, [])


def test_level_is_named_by_its_most_frequent_spelling(tmp_path):
    wards = ["ICU", "icu ", "North\u00a01", "North 1", "north 1.", "ICU", "North 1"]
    answers = ["yes", "no.", "No", "yes."]
    draft, problems = lab(tmp_path, "ward,sick,note", lambda n: f"{wards[n % 7]},{answers[n % 4]},{n}{n}")
    assert [*draft.columns[:2]] == [
        {"name": "ward", "kind": "category", "levels": ["ICU", "North 1"]},
        {"name": "sick", "kind": "yes-no"},
    ]
    assert problems == []


def test_a_repeated_header_is_no_word_of_its_column(tmp_path):
    draft, problems = lab(tmp_path, "age,sick", lambda n: "age,sick" if n == 30 else f"{30 + n},{'yn'[n % 2]}")
    assert (draft.columns[1], problems) == ({"name": "sick", "kind": "yes-no"}, [])


@pytest.mark.parametrize("form", ["%d%b%Y", "%m/%d/%Y", "%Y%m%d"])
def test_dates_are_left_out_however_they_are_written(tmp_path, form):
    def row(number):
        return f"{date(2024, 1, 1) + timedelta(number):{form}},{30 + number % 50},{'yn'[number % 2]}"

    draft, _ = lab(tmp_path, "admitted,age,sick", row)
    assert draft.left_out["admitted"].startswith("dates;")


def test_more_than_a_thousand_columns_are_rejected_with_a_remedy(tmp_path):
    path = tmp_path / "genes.csv"
    rows = ["".join(f"{(n * 7 + g) % 97 / 10}," for g in range(1200)) + "yn"[n % 2] for n in range(30)]
    path.write_text("\n".join([",".join([*(f"gene{g}" for g in range(1200)), "sick"]), *rows]))
    with pytest.raises(TableError, match="1,201 columns could be used, and a schema has 1,000") as error:
        draft_schema(path, "sick")
    assert "arrays" in error.value.remedy
    columns = "".join(f"- {{name: g{number}, kind: yes-no}}\n" for number in range(1001))
    (tmp_path / "schema.yaml").write_text(f"columns:\n{columns}target: g1\n")
    with pytest.raises(SchemaError, match="1,001 columns, and a schema has 1,000 at most"):
        read_schema(tmp_path / "schema.yaml")


def test_draft_rejects_a_missing_or_unusable_target(table):
    assert headers_of(table)[-1] == "died"
    with pytest.raises(TableError, match="the table has no column 'dead'"):
        draft_schema(table, "dead")
    with pytest.raises(TableError, match="'Remark' cannot be predicted: free text"):
        draft_schema(table, "Remark")


def draft(table, *arguments):
    return CliRunner().invoke(main, ["task", "draft", str(table), *arguments])


def test_task_draft_writes_two_files_and_overwrites_none(table):
    asked = draft(table)
    assert asked.exit_code == 2
    assert "The file has: Pat.-Nr., Name, Alter," in asked.stderr
    names = [word for name in ("City Hospital", "Clinic 2", "Clinic 3") for word in ("--trainer", name)]
    drafted = draft(table, "--target", "died", *names)
    assert drafted.exit_code == 0, drafted.stderr
    assert "Left out: Name: it may identify a person." in drafted.stdout
    task = table.with_name("task.yaml").read_text()
    assert task.startswith("id: died\ndata: schema.yaml\ntrainers: [City Hospital, Clinic 2, Clinic 3]\nmasking: true")
    assert "scoring" not in task, "naming it would ask for a score exchange"
    again = draft(table, "--target", "died")
    assert again.exit_code != 0
    assert "are not overwritten" in again.stderr
    assert table.with_name("task.yaml").read_text() == task


def test_draft_proposes_a_repeated_id_column_as_the_group(tmp_path):
    lines = [f"{n % 30},M{n % 7},{20 + n % 30},{'yes' if n % 3 else 'no'}" for n in range(90)]
    (tmp_path / "visits.csv").write_text("\n".join(["Pat.-Nr.,machine id,age,sick", *lines]))
    draft = draft_schema(tmp_path / "visits.csv", "sick")
    assert (draft.group, draft.left_out) == ("Pat.-Nr.", {})  # The few machines are a category.
    (tmp_path / "schema.yaml").write_text(draft.to_yaml())
    schema = read_schema(tmp_path / "schema.yaml")
    assert (schema.group.name, [column.name for column in schema.columns]) == (
        "Pat.-Nr.",
        ["machine id", "age", "sick"],
    )
    assert len({*read_table(tmp_path / "visits.csv", schema).by_group()}) == 30
    (tmp_path / "patients.csv").write_text("\n".join(["Pat.-Nr.,machine id,age,sick", *lines[:30]]))
    assert draft_schema(tmp_path / "patients.csv", "sick").group == "machine id"


def test_the_meaning_of_codes_is_written_into_the_draft(tmp_path):
    (tmp_path / "r.csv").write_text("age,status\n" + "".join(f"{40 + n},{1 + n % 2}\n" for n in range(40)))
    plain = draft_schema(tmp_path / "r.csv", "status")
    assert plain.columns[1] == {"name": "status", "kind": "category", "levels": ["1", "2"]}
    assert plain.notes == [
        "status: 1 and 2 are two classes. If 2 means yes, write kind: yes-no, means_yes: ['2'], means_no: ['1'] instead"
    ]
    said = draft_schema(tmp_path / "r.csv", "status", ReadingOptions(yes={"status": "2"}))
    assert said.columns[1] == {"name": "status", "kind": "yes-no", "means_yes": ["2"], "means_no": ["1"]}
    (tmp_path / "schema.yaml").write_text(said.to_yaml())
    records = read_table(tmp_path / "r.csv", read_schema(tmp_path / "schema.yaml")).records()
    assert [record["status"] for record in records][:2] == [False, True]
    (tmp_path / "r.csv").write_text("age,status\n" + "".join(f"{40 + n},{n % 3}\n" for n in range(60)))
    with pytest.raises(TableError, match=r"status: 0 and 1: yes or no\? Say --yes status=WORD, --no status=WORD"):
        draft_schema(tmp_path / "r.csv", "status", ReadingOptions(yes={"status": "2"}))


def test_a_value_that_begins_with_total_is_no_row_of_totals(tmp_path):
    operations = ("Total knee replacement", "Arthroscopy")
    rows = [f"{operations[number % 2]},{40 + number},{'yes' if number % 3 else 'no'}" for number in range(40)]
    (tmp_path / "knees.csv").write_text("\n".join(["operation,age,died", *rows, "Total of all wards,2380,26", ""]))

    assert count_records(tmp_path / "knees.csv") == 40


def test_a_table_without_a_usable_column_gets_the_reason_for_each(tmp_path):
    path = tmp_path / "few.csv"
    path.write_text("name,site,sick\n" + "".join(f"Person {n},A,{('yes', 'no')[n % 2]}\n" for n in range(60)))
    with pytest.raises(TableError, match=r"predict 'sick'; 'name': it may identify a person; 'site': it is the same"):
        draft_schema(path, "sick")


def drafted(**columns):
    frame = pd.DataFrame(columns)
    draft = draft_schema(frame.assign(died=frame.index % 7 == 0), "died")
    return draft, {column["name"]: column for column in draft.columns}


def test_a_long_sorted_table_is_drafted_from_all_rows_although_few_cells_are_kept(monkeypatch):
    monkeypatch.setattr(infer_schema, "_BLOCK_ROWS", 500)
    monkeypatch.setattr(cell_counts, "MAX_DISTINCT", 400)
    rows = range(4000)
    draft, columns = drafted(
        line=rows,
        patient=[f"P{n % 2000}" for n in rows],
        drug=["old" if n < 3900 else "new" for n in rows],
        amount=["?" if n == 3000 else f"{n * 1.5}" for n in rows],
        remark=["none" if n % 3 else f"letter {n}" for n in rows],
    )

    assert (draft.left_out, draft.group, draft.missing) == ({"line": "it numbers the records"}, "patient", ["?"])
    assert columns["drug"]["levels"] == ["new", "old"]
    assert columns["remark"]["levels"] == ["none", {"name": "other", "aliases": ["*"]}]
    assert draft.around["amount"] == ("0", "10000")
    assert [*map(float, draft.quarters["amount"])] == pytest.approx([1500, 3000, 4500], abs=700)

    counts = cell_counts.CellCounts(())
    for start in [*rows[::100]] * 12:
        counts.add(dict.fromkeys(rows[start : start + 100], 1))
        assert len(counts.seen) <= 400
    assert counts.estimated().total() == pytest.approx(48_000, rel=0.3)


def test_few_values_are_kept_whatever_the_header_unless_they_are_the_patients():
    draft, columns = drafted(
        insurance=["yes", "no"] * 60, admission_type_id=[*range(8)] * 15, patient_id=[1, 2, 3] * 40, name=[*"ABC"] * 40
    )

    assert [column["kind"] for column in columns.values()] == ["yes-no", "category", "yes-no"]
    assert (draft.group, [*draft.left_out]) == ("patient_id", ["name"])


def test_codes_with_leading_zeros_are_a_category_that_flags_missing_values():
    _, columns = drafted(diagnosis=["038.11", "250.01", "428.22", ""] * 30, visits=["05", *map(str, [*range(17)] * 7)])

    assert (columns["diagnosis"]["levels"], columns["diagnosis"]["if_missing"]) == (
        ["038.11", "250.01", "428.22"],
        "flag",
    )
    assert columns["visits"]["kind"] == "number"


@pytest.mark.parametrize(("noise", "is_warned"), [(0.01, True), (0.5, False)])
def test_many_collinear_columns_get_a_warning_with_another_kind(noise, is_warned):
    draw = np.random.default_rng(0)
    spectra = draw.normal(size=50) + noise * draw.normal(size=(20, 50))
    draft, _ = drafted(**{f"x{index}": column for index, column in enumerate(spectra)})

    assert any("model: {kind: logistic, columns: [x0, x2, " in note for note in draft.notes) == is_warned


def test_a_question_offers_a_few_names_but_does_not_use_them_unasked(tmp_path):
    rows = (f"{20 + n % 50},{'ABC'[n % 3]},{int(n % 4 == 0)}\n" for n in range(120))
    (tmp_path / "t.csv").write_text("age,surgeon name,died\n" + "".join(rows))
    columns = understand(tmp_path / "t.csv", QuestionForm("along", "died")).columns

    assert [column.label for column in columns if not column.is_used] == ["surgeon name"]


SIX_DIGITS = [100_000 + number * 7919 for number in range(ROWS)]


def draft_with(header, values):
    columns = {header: values, "age": [30 + number % 40 for number in range(ROWS)], "died": ["yes", "no"] * (ROWS // 2)}
    return draft_schema(pd.DataFrame(columns), "died")


@pytest.mark.parametrize(
    "header",
    [
        *("policy_number", "Claim No.", "encounter_nbr", "Vertragsnummer", "Vertragsnr", "accountKey", "LoanID"),
        *("ORDERNUMBER", "barcode", "保单号"),
    ],
)
def test_different_whole_numbers_under_a_header_for_ids_are_no_feature(header):
    reason = "its header and values look like IDs; add it to the schema if it is a measurement"

    assert draft_with(header, SIX_DIGITS).left_out == {header: reason}


def test_the_index_of_pandas_is_no_feature():
    assert [*draft_with("__index_level_0__", SIX_DIGITS).left_out] == ["__index_level_0__"]


@pytest.mark.parametrize(
    ("header", "values"),
    [
        *((header, SIX_DIGITS) for header in ("number_of_reads", "sum_insured", "amount_paid", "income_INR")),
        *((header, SIX_DIGITS) for header in ("exhaled NO (ppb)", "NEUT#", "Lymph #")),
        ("octane_number", [85 + number % 18 for number in range(ROWS)]),
        ("visit_number", [1 + number % 40 for number in range(ROWS)]),
        ("reynolds_number", [number + 0.5 for number in SIX_DIGITS]),
    ],
)
def test_counts_and_measures_stay_features(header, values):
    assert [column["kind"] for column in draft_with(header, values).columns] == ["number", "number", "yes-no"]
