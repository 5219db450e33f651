"""Several records of one patient or machine: found in a file, kept together, and never sent."""

import json

import numpy as np
import pytest

from fabric_fl.data import DataSpec, ReadingOptions, SchemaError, TableError, read_schema, read_table
from fabric_fl.data.formats.packing import pack_table

SCHEMA = """
columns:
- {name: age, kind: number, low: 0, high: 120}
- {name: sick, kind: yes-no}
target: sick
"""


@pytest.fixture
def schemas(tmp_path):
    """The same schema without a group and with one."""
    for name, text in (("plain", SCHEMA), ("grouped", SCHEMA + "group: {name: patient, aliases: [Pat.-Nr.]}\n")):
        (tmp_path / f"{name}.yaml").write_text(text, encoding="utf-8")
    return read_schema(tmp_path / "plain.yaml"), read_schema(tmp_path / "grouped.yaml")


def written(path, *rows):
    path.write_text("\n".join(rows) + "\n", encoding="utf-8")
    return path


def test_patient_id_is_normalised_across_spellings(tmp_path, schemas):
    visits = written(
        *(tmp_path / "visits.csv", "Pat.-Nr.,age,sick"),
        *("0017,40,yes", "P-1,41,no", "17.0,42,no", ",43,no", "unknown,44,no", " p-1 ,45,yes", "17,46,yes"),
    )
    numbers = read_table(visits, schemas[1]).by_group().tolist()
    assert numbers[0] == numbers[2] == numbers[6]
    assert numbers[1] == numbers[5]
    assert sorted({*numbers}) == [0, 1, 2, 3]  # who has no number is somebody of his own
    assert read_table(visits, schemas[0]).by_group().tolist() == [0, 1, 2, 3, 4, 5, 6]


def test_a_patient_is_known_again_in_another_file_and_in_a_packed_one(tmp_path, schemas):
    schema = schemas[1]
    january = read_table(written(tmp_path / "1.csv", "patient,age,sick", "A,1,yes", "B,2,no"), schema)
    file = written(tmp_path / "2.csv", "age,sick,patient", "3,no,C", "4,no,b", "5,no,a")
    february, packed = read_table(file, schema), pack_table(file, schema, tmp_path / "packed")
    assert np.isin(february.groups, january.groups).tolist() == [False, True, True]
    assert packed.groups.tolist() == february.groups.tolist()
    assert packed.take(packed.groups == january.groups[0]).by_group().tolist() == [0]


def test_a_file_without_the_groups_column_says_so(tmp_path, schemas):
    file = written(tmp_path / "visits.csv", "nummer,age,sick", "A,1,yes", "A,2,no")
    with pytest.raises(TableError, match="no column for patient"):
        read_table(file, schemas[1])
    assert read_table(file, schemas[1], ReadingOptions(columns={"nummer": "patient"})).by_group().tolist() == [0, 0]
    assert read_table(file, schemas[1], ReadingOptions(absent=("patient",))).by_group().tolist() == [0, 1]


def test_the_group_is_not_in_records_and_no_model_reads_it(tmp_path, schemas):
    plain, grouped = map(DataSpec, schemas)
    file = written(tmp_path / "visits.csv", "patient,age,sick", "A,1,yes")
    assert list(read_table(file, grouped.schema).records()) == [{"age": "1", "sick": True}]
    assert grouped.schema.width == plain.schema.width == 1
    assert grouped.table_of({"age": 5}).values["age"].tolist() == [5]
    assert grouped.table_of({"age": 5, "patient": "A"}).values["age"].tolist() == [5]
    assert read_table(written(tmp_path / "new.csv", "age", "7"), grouped.prediction_schema).values["age"].tolist() == [
        7
    ]


def test_a_schema_without_a_group_is_written_as_before(schemas):
    plain, grouped = map(DataSpec, schemas)
    assert plain.to_text() == (
        '{"columns":[{"high":"120","kind":"number","low":"0","name":"age"},{"kind":"yes-no","name":"sick"}],'
        '"target":"sick"}'
    )
    assert json.loads(grouped.to_text()) == json.loads(plain.to_text()) | {
        "group": {"name": "patient", "aliases": ["Pat.-Nr."]}
    }
    assert DataSpec.from_text(grouped.to_text()) == grouped


def test_a_column_that_the_model_reads_is_no_group(tmp_path):
    written(tmp_path / "schema.yaml", SCHEMA, "group: {name: Age}")
    with pytest.raises(SchemaError, match=r"line 7: group: the header 'age' stands for the column 'age'"):
        read_schema(tmp_path / "schema.yaml")


@pytest.mark.parametrize(
    ("header", "is_told"),
    [
        ("patient_id", True),
        ("Pat.-Nr.", True),
        ("Machine ID", True),
        ("id", True),
        ("patient class", False),
        ("ward", False),
    ],
)
def test_a_column_that_repeats_patients_is_named_where_the_schema_has_no_group(tmp_path, schemas, header, is_told):
    plain, grouped = schemas
    visits = written(tmp_path / "visits.csv", f"{header},age,sick", *(f"A{n % 9},{n},{'yn'[n % 2]}" for n in range(40)))
    doubts = read_table(visits, plain).doubts
    assert [doubt.partition(" has ")[0] for doubt in doubts] == [header] * is_told
    assert all(
        doubt.endswith(f"Ask the creator to write group: {{name: {header}}} into the schema") for doubt in doubts
    )
    assert read_table(visits, grouped, ReadingOptions(columns={header: "patient"})).doubts == ()
    once = written(tmp_path / "once.csv", f"{header},age,sick", *(f"A{n},{n},{'yn'[n % 2]}" for n in range(40)))
    assert read_table(once, plain).doubts == ()
