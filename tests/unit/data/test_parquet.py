"""A Parquet file gives the records of its CSV file, and one that unpacks beyond the limit is rejected."""

import os
import re
import sys
import tracemalloc
from datetime import date, datetime
from decimal import Decimal

import polars as pl
import pytest
from python_calamine import CalamineWorkbook

from fabric_fl.data import TableError, read_schema, read_table
from fabric_fl.data.formats import parquet
from fabric_fl.data.formats.extended_table import ExtendedTable
from fabric_fl.data.formats.packing import pack_table
from fabric_fl.data.formats.parquet_cells import ParquetColumn
from fabric_fl.data.formats.parquet_footer import unpacked_bytes
from fabric_fl.data.mapping.infer_schema import draft_schema
from fabric_fl.workspace.columns import drafted_columns

SCHEMA = """
columns:
- {name: balance, kind: number, low: -5000, high: 5000, decimals: 2}
- {name: weight, kind: number, low: 0, high: 300, decimals: 1, if_missing: flag}
- {name: age, kind: number, unit: years, low: 0, high: 120, since: [born], until: [opened]}
- {name: branch, kind: category, levels: [north, south]}
- {name: late, kind: yes-no}
target: late
"""
TEXT = """balance,weight,born,opened,branch,late
-12.5,70.15,1960-05-04,2020-05-03,north,yes
30.25,,1980-01-31,2020-02-01,south,no
0,81,2000-12-24,2020-12-24,south,no
"""
FRAME = pl.DataFrame(
    {
        "balance": pl.Series([Decimal("-12.50"), Decimal("30.25"), Decimal("0.00")], dtype=pl.Decimal(19, 2)),
        "weight": pl.Series([70.15, None, 81], dtype=pl.Float32),
        "born": [date(1960, 5, 4), date(1980, 1, 31), date(2000, 12, 24)],
        "opened": [datetime(2020, 5, 3, 8), datetime(2020, 2, 1, 9), datetime(2020, 12, 24, 10)],
        "branch": pl.Series(["north", "south", "south"], dtype=pl.Categorical),
        "late": [True, False, False],
    }
)


@pytest.fixture
def schema(tmp_path):
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    return read_schema(tmp_path / "schema.yaml")


@pytest.fixture
def expected(tmp_path, schema):
    (tmp_path / "table.csv").write_text(TEXT)
    return list(read_table(tmp_path / "table.csv", schema).records())


@pytest.fixture
def file(tmp_path):
    """A name that is no pattern, and does not say what the file holds."""
    FRAME.write_parquet(tmp_path / "export")
    return (tmp_path / "export").rename(tmp_path / "export [1]")


def test_the_records_are_those_of_the_text_also_in_parts_and_packed(file, schema, expected, tmp_path, monkeypatch):
    assert list(read_table(file, schema).records()) == expected
    monkeypatch.setattr(parquet, "_FIRST_ROWS", 1)
    assert list(read_table(file, schema).records()) == expected
    monkeypatch.setattr(parquet, "MAX_BYTES", 10)
    assert list(pack_table(file, schema, tmp_path / "packed").records()) == expected


def test_a_draft_is_that_of_the_text_also_in_the_form_for_a_new_task(tmp_path):
    header, *rows = TEXT.splitlines(keepends=True)
    (tmp_path / "table.csv").write_text(header + "".join(rows) * 20)
    pl.concat([FRAME] * 20).write_parquet(tmp_path / "table.parquet")

    drafted = draft_schema(tmp_path / "table.csv", "late").to_yaml()

    assert draft_schema(tmp_path / "table.parquet", "late").to_yaml() == drafted
    assert drafted_columns(tmp_path / "table.parquet", "late")["schema"] == drafted


def test_other_columns_may_hold_anything(tmp_path, schema, expected):
    others = {"visits": [[1], [], None], "home": [{"town": "a"}] * 3, "^.*$": [b"\xff", b"", None], "no": [None] * 3}
    FRAME.hstack(pl.DataFrame(others)).write_parquet(tmp_path / "table.parquet")

    table = read_table(tmp_path / "table.parquet", schema)

    assert list(table.records()) == expected
    assert "the column visits holds lists, records or intervals, and is not read" in table.notes


def test_without_polars_the_error_names_the_extra(file, schema, monkeypatch):
    monkeypatch.setitem(sys.modules, "polars", None)

    with pytest.raises(TableError, match="needs the extra polars") as error:
        read_table(file, schema)
    assert error.value.remedy.endswith("fabric_fl.extras polars")


def test_a_text_may_begin_with_the_letters_of_parquet(tmp_path, schema, expected):
    (tmp_path / "genes.csv").write_text("PAR1," + TEXT.strip().replace("\n", "\n7,"))

    assert list(read_table(tmp_path / "genes.csv", schema).records()) == expected


@pytest.mark.parametrize(
    "damaged",
    [
        lambda data: data[:5],
        lambda data: data[: len(data) // 2],
        lambda data: data[:5] + bytes(200) + data[205:],
        lambda data: data[:-8] + b"\xff\xff\xff\x00PAR1",
        lambda data: data[:-8] + b"\x1c" * 5000 + (5000).to_bytes(4, "little") + b"PAR1",
    ],
)
def test_a_damaged_file_is_reported(file, schema, damaged):
    file.write_bytes(damaged(file.read_bytes()))

    with pytest.raises(TableError, match=r"FL-DATA-FILE.*incomplete or damaged"):
        read_table(file, schema)


def test_the_pages_give_the_size_without_compression(tmp_path):
    words = [os.urandom(5).hex() * 1000 for _ in range(40)]
    pl.DataFrame({"word": words}).write_parquet(tmp_path / "words", row_group_size=2, statistics=False)

    assert (tmp_path / "words").stat().st_size < 20_000
    assert 400_000 < unpacked_bytes(tmp_path / "words") < 410_000


@pytest.mark.parametrize(
    "cells",
    [
        pl.repeat(0, 200_000),
        pl.repeat("x" * 1000, 2000),
        pl.repeat("x" * 1000, 2000, dtype=pl.Categorical),
        pl.lit(["x" * 2_000_000]),
    ],
    ids=["many rows", "a repeated word", "a repeated category", "a long word in a list"],
)
def test_a_small_file_that_unpacks_beyond_the_limit_is_rejected_before_any_row(tmp_path, schema, monkeypatch, cells):
    monkeypatch.setattr(parquet, "MAX_BYTES", 1_000_000)
    monkeypatch.setattr(ParquetColumn, "cells", None)
    pl.select(late=cells).write_parquet(tmp_path / "small", statistics=False)

    assert (tmp_path / "small").stat().st_size < 20_000
    with pytest.raises(TableError, match=r"FL-DATA-SIZE.*unpacks to more than"):
        read_table(tmp_path / "small", schema)


def test_a_footer_that_understates_the_size_is_not_believed(tmp_path):
    pl.DataFrame({"word": ["x" * 500_000]}).write_parquet(tmp_path / "words", statistics=False)
    data = (tmp_path / "words").read_bytes()
    start = len(data) - 8 - int.from_bytes(data[-8:-4], "little")
    # A field of 64 bits with a size of about 500,000 becomes 1, in as many bytes.
    footer, changes = re.subn(rb"\x16[\x80-\xff]{2}\x3d", b"\x16\x82\x80\x00", data[start:])
    (tmp_path / "words").write_bytes(data[:start] + footer)

    assert changes >= 2  # At least the totals of the column and of the row group.
    assert 500_000 < unpacked_bytes(tmp_path / "words") < 501_000


def test_the_elements_of_a_footer_are_not_kept_in_memory(tmp_path):
    footer = b"\x15\x02\x39\xfc\x80\x80\x02" + bytes(2**15 + 1)  # A list of 2**15 empty row groups.
    (tmp_path / "groups").write_bytes(b"PAR1" + footer + len(footer).to_bytes(4, "little") + b"PAR1")

    tracemalloc.start()
    try:
        assert unpacked_bytes(tmp_path / "groups") == 0
        assert tracemalloc.get_traced_memory()[1] < 20 * len(footer)
    finally:
        tracemalloc.stop()


def test_predictions_keep_long_ids_and_numbers_that_are_not_finite(tmp_path, schema):
    ids = [1234567890123456789, -1234567890123456789, 999_999_999_999_999]
    others = {"id": ids, "key": pl.Series(ids).cast(pl.Decimal(38, 0)), "ratio": [float("nan"), float("inf"), 0.5]}
    FRAME.hstack(pl.DataFrame(others)).write_parquet(file := tmp_path / "table.parquet")
    extended = ExtendedTable(parquet.parquet_layout(file), 0, read_table(file, schema), {"risk": [0.25] * 3}, 0)

    extended.write_text(tmp_path / "out.csv")
    extended.write_workbook(tmp_path / "out.xlsx", "predictions")

    assert [line.split(",")[-4:] for line in (tmp_path / "out.csv").read_text().splitlines()[1:]] == [
        ["1234567890123456789", "1234567890123456789", "", "0.25"],
        ["-1234567890123456789", "-1234567890123456789", "inf", "0.25"],
        ["999999999999999", "999999999999999", "0.5", "0.25"],
    ]
    rows = CalamineWorkbook.from_path(tmp_path / "out.xlsx").get_sheet_by_index(0, load_merged_cells=False).to_python()
    assert [row[-4:] for row in rows[1:]] == [
        ["1234567890123456789", "1234567890123456789", "", 0.25],
        ["-1234567890123456789", "-1234567890123456789", "inf", 0.25],
        [999_999_999_999_999, 999_999_999_999_999, 0.5, 0.25],
    ]
