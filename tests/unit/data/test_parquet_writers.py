"""One table gives the same records as CSV, and as the Parquet file of pandas, polars and DuckDB."""

import hashlib
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import numpy as np
import polars as pl
import pytest

from fabric_fl.data.errors import TableError
from fabric_fl.data.formats.parquet import parquet_layout
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.reader import examine, read_table
from fabric_fl.data.schema import Category, GroupColumn, Level, Number, Schema, YesNo
from fabric_fl.disclosure.records.history_store import AnalysisHistory, PastAnalysis
from fabric_fl.disclosure.records.record_hashes import RecordHashes
from fabric_fl.jobs.cleanup.table_copies import forget_patient
from fabric_fl.learning.tabular.local_table import OwnTable
from fabric_fl.ledger.memory import MemoryLedger

FILES = Path(__file__).parents[2] / "vectors" / "parquet"
DUCKDB = FILES / "duckdb.parquet"
IDS = [line.split(",")[0] for line in (FILES / "stays.csv").read_text("utf-8").splitlines()[1:]]
AGE = Number("age", unit="years", low="0", high="120", since=("born",), until=("discharged",))
STAY = Number("stay", unit="days", low="0", high="400", since=("admitted",), until=("discharged",))
WARD = Category("ward", levels=(Level("Chirurgie"), Level("Säuglingsstation")))
SCHEMA = Schema((AGE, STAY, WARD, YesNo("sick")), "sick", group=GroupColumn("patient_id"))
IN_BERLIN = ReadingOptions(answers={"admitted:zone": "Europe/Berlin"})


def hashed(text):
    return int(hashlib.sha256(b"fabric-fl/group/v1\0" + text.encode()).hexdigest()[:16], 16) // 2


@pytest.mark.parametrize("name", ["stays.csv", "pandas.parquet", "polars.parquet", "duckdb.parquet"])
def test_every_program_gives_the_same_records_and_people(name, tmp_path):
    frame = pl.read_csv(FILES / "stays.csv", try_parse_dates=True, schema_overrides={"ward": pl.Categorical})
    frame.with_columns(pl.col("admitted").dt.convert_time_zone("Europe/Berlin")).write_parquet(tmp_path / name)
    file = tmp_path / name if name == "polars.parquet" else FILES / name

    table = read_table(file, SCHEMA, IN_BERLIN if file == DUCKDB else None)  # DuckDB keeps no zone's name.

    assert [tuple(record.values()) for record in table.records()] == [
        ("63", "3", "Chirurgie", True),
        ("0", "3", "Säuglingsstation", False),
        ("43", "0", "Chirurgie", False),
        ("64", "12", "Chirurgie", True),
    ]
    assert table.groups.tolist() == [*map(hashed, IDS)]
    assert table.questions == ()


def test_a_file_that_has_lost_its_zone_raises_the_question():
    assert [question.key for question in read_table(DUCKDB, SCHEMA).questions] == ["admitted:zone"]


def test_other_words_of_sixteen_bytes_stay_words(tmp_path):
    wards = ["Säuglingsstation".encode("cp1252"), b"Chirurgie       "]
    pl.DataFrame({"ward": wards, "sick": [True, False]}).write_parquet(tmp_path / "wards")

    table = read_table(tmp_path / "wards", Schema((WARD, YesNo("sick")), "sick"))

    assert [record["ward"] for record in table.records()] == ["Säuglingsstation", "Chirurgie"]


@pytest.mark.parametrize("person", [1, 2])
def test_people_who_were_stored_under_the_bytes_of_their_uuid_are_recognised_and_erased(tmp_path, person):
    # The bytes as UTF-8 or else Windows-1252, in small letters, with single spaces and without zero bytes.
    garbled = ["\x1b,=äõjkœ}ž\x0f\x1a+<m", "saugling3tationä", "ÿä@€\ufffd"]
    stored = np.array([*map(hashed, [*garbled, garbled[0]])])
    before, history = replace(read_table(DUCKDB, SCHEMA), groups=stored), AnalysisHistory(tmp_path)
    history.add("stays", PastAnalysis("stays", 10, RecordHashes.of_table(history.hasher, before, ["sick"])), before)
    table = OwnTable(DUCKDB)
    table.belongs_to(tmp_path, None)

    assert table.records(SCHEMA, held_out=False)[0].groups.tolist() == stored.tolist()
    assert table.patient_numbers(replace(SCHEMA, group=None))[1].tolist() == sorted({*stored})
    assert forget_patient(MemoryLedger(["Org1MSP"]).client("Org1MSP"), tmp_path, IDS[person].upper()).found == (
        "stays",
    )
    assert history.copy().groups.tolist() == np.delete(stored, person).tolist()


@pytest.mark.parametrize("typed", [IDS[1], f"{{{IDS[1].upper()}}}", IDS[1].replace("-", "")])
def test_a_uuid_is_erased_however_it_is_typed(tmp_path, typed):
    table, history = read_table(DUCKDB, SCHEMA), AnalysisHistory(tmp_path)
    history.add("stays", PastAnalysis("stays", 10, RecordHashes.of_table(history.hasher, table, ["sick"])), table)

    assert forget_patient(MemoryLedger(["Org1MSP"]).client("Org1MSP"), tmp_path, typed).found == ("stays",)
    assert history.copy().groups.tolist() == [hashed(IDS[place]) for place in (0, 2, 3)]


@pytest.mark.parametrize(("file", "header"), [(DUCKDB, "leave"), (FILES / "pandas.parquet", "huge")])
def test_a_column_that_cannot_be_read_is_an_error_only_if_the_schema_needs_it(file, header, capfd):
    assert any(note.startswith(f"the column {header} ") for note in read_table(file, SCHEMA).notes)
    with pytest.raises(TableError, match=f"length: the column {header} .* is not read"):
        read_table(file, Schema((Number("length", aliases=(header,)), YesNo("sick")), "sick"))
    assert capfd.readouterr().err == ""  # no panic of polars


@pytest.mark.parametrize(
    ("header", "text"), [("valid_to", "infinity"), ("valid_from", "-infinity"), ("founded", "-043-03-15")]
)
def test_a_date_that_python_lacks_is_an_invalid_cell(header, text):
    problem, *_ = examine(DUCKDB, Schema((replace(AGE, since=(header,)), YesNo("sick")), "sick")).problems

    assert (problem.row, problem.column, problem.shown) == (1, "age", text)


def test_a_time_with_an_offset_of_half_an_hour_keeps_it():
    header, row, *_ = parquet_layout(FILES / "pandas.parquet").rows()

    assert str(row[header.index("called")]) == "2024-03-01 00:15:00+05:30"


def test_sparks_timestamps_keep_their_value():
    _, *rows = parquet_layout(FILES / "int96.parquet").rows()

    assert rows == [[datetime(2024, 6, 1, 12, 30)], [datetime(9999, 12, 31)], [datetime(1, 1, 1)]]
