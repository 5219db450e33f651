"""polars makes reading faster and changes nothing else: values, messages and questions are those of Python's csv."""

import csv
import io
import random
from dataclasses import replace

import pytest
from soaking import times

from fabric_fl.data import ReadingOptions, TableError, examine, read_schema
from fabric_fl.data.formats import polars_reader
from fabric_fl.data.parsing import row_blocks

SCHEMA = """
columns:
- {name: age, kind: number, unit: years, low: 0, high: 120, missing: ["999"]}
- {name: weight, kind: number, unit: kg, low: 1, high: 400, decimals: 1}
- {name: change, kind: number, low: -5000, high: 5000, decimals: 3}
- {name: ward, kind: category, levels: [A, B, Süd]}
- {name: sick, kind: yes-no}
target: sick
"""
HEADER = ["patient_id", "age", "weight", "change", "ward", "sick", "note"]
CELLS = [
    *("", " ", "NA", "n/a", "nan", "NaN", "nan(1)", "inf", "-inf", "Infinity", "999", "999.0", "-", "?", "#N/A"),
    *(
        "1e2",
        "1E+2",
        "1e400",
        "1e-400",
        "+5",
        "-0",
        ".5",
        "5.",
        "1_0",
        "0x10",
        "1d2",
        "1f",
        "1e",
        "007",
        "0.25",
        "0,25",
    ),
    *("1,234", "1.234", "1.234,5", "1,234.5", "1 234", " 7", "7 ", "\t7", "70 kg", "154 lb", "5.6 H", "46%", "<5", "٣"),
    *("2.0005", "70.05", "0.1000000000000000055511151231257827", "5" * 40, "yes", "YES", "2", "maybe", "süd", "C"),
    *("Total", "Grand Total", "age", "\ufeff5", "x^", "é", "\u2028", "\x0b", "\x1c5"),
]
BREAKING = ['a"b', '"', "a,b;c\td", "two\nlines", "\r", "\0"]
LINES = [
    '1,"2"x,3,4,A,no,',
    '1,2,3,4,A,no,"a""b"',
    '1,2,3,4,A,no,"a" ',
    '"open',
    "",
    "1,2",
    "1,2,3,4,A,no,,",
    "x" * 200_000,
]


def record(draw, number, mark):
    numbers = [
        str(draw.randrange(18, 95)),
        f"{draw.uniform(40, 140):.1f}",
        f"{draw.gauss(0, 9):.{draw.choice((2, 3))}f}",
    ]
    words = [draw.choice(["A", "B", "Süd"]), draw.choice(["yes", "no"]), draw.choice(["", "seen twice"])]
    return [f"P{number}", *(cell.replace(".", mark) for cell in numbers), *words]


def random_file(path, seed):
    """Write 300 rows, as one of many programs would and with a few kinds of faults."""
    draw = random.Random(seed)
    separator = draw.choice(",;\t|")
    mark = "." if separator == "," else draw.choice(".,")
    rows = [record(draw, number, mark) for number in range(300)]
    for cell in draw.sample(CELLS, draw.choice((0, 1, 3))) + draw.sample(BREAKING, draw.random() < 0.2):
        position = draw.randrange(len(HEADER))
        for row in draw.sample(rows, draw.choice((1, 5, 150))):
            row[position] = cell
    extras = [HEADER, [""] * len(HEADER), ["Total", "50", "70", "1", "", "", ""], None]
    for extra in draw.sample(extras, draw.choice((0, 0, 1, 2))):
        at = draw.choice((draw.randrange(len(rows)), len(rows)))
        rows[at:at] = [extra] if extra else rows[:30]
    first = draw.choice((0, 1))  # Without the IDs, a column of numbers comes first.
    text, ending = io.StringIO(), draw.choice(("\n", "\n", "\r\n", "\r\n", "\r"))
    quoting = draw.choice((csv.QUOTE_MINIMAL, csv.QUOTE_ALL))
    csv.writer(text, delimiter=separator, lineterminator=ending, quoting=quoting).writerows(
        row[first:] for row in [HEADER, *rows]
    )
    written = text.getvalue().replace(separator, separator + draw.choice(("", "", " ")))
    written = draw.choice(("", f"Export of May{ending}{ending}")) + written.removesuffix(draw.choice(("", ending)))
    path.write_bytes(written.encode(draw.choice(("utf-8", "utf-8-sig", "cp1252", "utf-16")), "replace"))
    return path


@pytest.fixture
def compare(tmp_path, monkeypatch):
    """Read a file with both readers, in small blocks; return how many blocks polars has read."""
    (tmp_path / "schema.yaml").write_text(SCHEMA, encoding="utf-8")
    schema, blocks, block = read_schema(tmp_path / "schema.yaml"), [], polars_reader._Block
    monkeypatch.setattr(row_blocks, "ROWS_OF_PART", 4)
    monkeypatch.setattr(row_blocks, "_TYPED_MEMORY", 0)
    monkeypatch.setattr(row_blocks, "_LARGE_BLOCK", 0)
    monkeypatch.setattr(polars_reader, "_MOST_BLOCKS", 2)
    monkeypatch.setattr(block, "__init__", lambda *given, own=block.__init__: blocks.append(own(*given)))

    def outcome(path, least_bytes, **more):
        monkeypatch.setattr(row_blocks, "_TYPED_BYTES", least_bytes)
        try:
            examined = examine(path, schema, **more)
        except TableError as error:
            return error.code, error.message, error.remedy
        table = examined.table
        arrays = {} if table is None else {**table.values, "rows": table.rows}
        return replace(examined, table=None), {name: (each.dtype, each.tolist()) for name, each in arrays.items()}

    def both(path, **more):
        blocks.clear()
        assert outcome(path, 0, **more) == outcome(path, 1 << 60, **more), path.name
        return len(blocks)

    return both


def plain_lines():
    draw = random.Random(1)
    return [",".join(row) for row in [HEADER, *(record(draw, number, ".") for number in range(200))]]


def saved(tmp_path, lines):
    (tmp_path / "table.csv").write_bytes(("\n".join(lines) + "\n").encode())
    return tmp_path / "table.csv"


def test_random_files_give_the_same_with_both_readers(compare, tmp_path):
    seeds = range(times(60, 3000))
    used = [compare(random_file(tmp_path / f"{seed}.csv", seed), each_by_itself=seed % 5 == 0) > 0 for seed in seeds]
    assert sum(used) > len(seeds) / 2


def test_each_awkward_cell_is_read_as_without_polars(compare, tmp_path):
    for mark, separator in (".", ";"), (",", ";"):
        draw = random.Random(2)
        rows = [record(draw, number, mark) for number in range(8 + 40 * len(CELLS))]
        for index, cell in enumerate(CELLS):  # One in each block, which would otherwise be read cell by cell.
            rows[20 + 40 * index][1 + index % 2 : 4 : 2] = [cell] * (2 - index % 2)
            rows[20 + 40 * index][4:6] = cell, cell
        lines = [separator.join(row) for row in [HEADER, *rows]]
        assert compare(saved(tmp_path, lines), each_by_itself=True) == len(CELLS)


@pytest.mark.parametrize("line", LINES, ids=lambda line: line[:24])
def test_python_reader_takes_over_at_an_irregular_line(compare, tmp_path, line):
    lines = plain_lines()
    lines.insert(120, line)
    assert compare(saved(tmp_path, lines)) == 2


@pytest.mark.parametrize("place", [47, 87, 127])  # the last row of a block, of a frame, and nearly of the file
def test_both_readers_look_beyond_a_block_for_the_end_of_the_table(compare, tmp_path, place):
    rows = [f"{'Average' if row == place else 'Good'},{20 + row % 50},70,1,,{row % 2}" for row in range(130)]
    path = saved(tmp_path, ["grade,age,weight,change,ward,sick", *rows])
    assert compare(path) > 0
    assert len(examine(path, read_schema(tmp_path / "schema.yaml")).table) == 130 - (place == 127)


def test_repeated_rows_are_found_by_both_readers(compare, tmp_path):
    lines = plain_lines()
    path = saved(tmp_path, [*lines, "", *lines[1:]])
    assert compare(path) > 0
    assert compare(path, options=ReadingOptions(answers={"repeated-rows": "exclude"})) > 0
    (question,) = examine(path, read_schema(tmp_path / "schema.yaml")).questions
    assert "200 of 400 rows are the same" in question.text


def test_a_table_is_read_into_a_folder_with_both_readers(compare, tmp_path):
    assert compare(saved(tmp_path, plain_lines()), folder=tmp_path) == 5


def test_without_polars_a_large_file_is_read_all_the_same(compare, tmp_path, monkeypatch):
    monkeypatch.setattr(row_blocks, "find_spec", lambda _: None)
    assert compare(saved(tmp_path, plain_lines())) == 0
