"""Benchmark the processor time and memory of reading a table against pandas: `python -m bench.reading`.

Each table has ten columns. Each reading runs in a new process, and imports are not counted. pandas reads workbooks
with calamine, its fastest engine, and checks nothing against a schema.
"""

from __future__ import annotations

import argparse
import csv
import multiprocessing
import random
import resource
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

HEADER = ["patient_id", "age", "weight", "glucose", "pressure", "stay", "adherence", "sex", "ward", "sick"]
SCHEMA = """
columns:
- {name: age, kind: number, unit: years, low: 0, high: 120}
- {name: weight, kind: number, unit: kg, low: 1, high: 400, decimals: 1}
- {name: glucose, kind: number, unit: mg/dl, low: 20, high: 1000}
- {name: pressure, kind: number, unit: mmHg, low: 30, high: 300}
- {name: stay, kind: number, unit: days, low: 0, high: 500}
- {name: adherence, kind: number, low: 0, high: 1, decimals: 2}
- {name: sex, kind: category, levels: [f, m]}
- {name: ward, kind: category, levels: [A, B, C]}
- {name: sick, kind: yes-no}
target: sick
"""


def rows(count: int) -> Iterator[list[object]]:
    """Yield a header and `count` rows of random patient data."""
    draw = random.Random(1)
    yield [*HEADER]
    for number in range(count):
        numbers = [draw.randrange(18, 95), draw.randrange(400, 1400) / 10, draw.randrange(60, 300)]
        numbers += [draw.randrange(90, 200), draw.randrange(60), draw.randrange(101) / 100]
        yield [number, *numbers, draw.choice("fm"), draw.choice("ABC"), draw.choice(["yes", "no"])]


def write(path: Path, count: int) -> None:
    """Write `count` rows of random patient data to a CSV or .xlsx file, as input for the benchmark of reading tables.

    The format follows the suffix of `path`. In a workbook, the column `adherence` is formatted as a percentage.
    """
    import xlsxwriter

    if path.suffix == ".csv":
        with path.open("w", newline="") as file:
            csv.writer(file).writerows(rows(count))
        return
    with xlsxwriter.Workbook(path, {"constant_memory": True}) as book:
        sheet = book.add_worksheet()
        sheet.set_column(6, 6, None, book.add_format({"num_format": "0%"}))
        for index, row in enumerate(rows(count)):
            sheet.write_row(index, 0, row)


def measure(reader: str, path: Path) -> tuple[float, float]:
    """Return the CPU seconds and the extra peak memory in MB that pandas or fabric-fl needs to read a table file."""
    import pandas as pd

    from fabric_fl.data import read_schema, read_table

    before, start = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss, time.process_time()
    if reader == "pandas":
        pd.read_csv(path) if path.suffix == ".csv" else pd.read_excel(path, engine="calamine")
    else:
        read_table(path, read_schema(path.with_name("schema.yaml")))
    return time.process_time() - start, (resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before) / 1024


def main() -> None:
    """Print a table that compares fabric-fl's time and memory for reading CSV and .xlsx files with pandas'."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, nargs="+", default=[100_000, 1_000_000])
    print("| rows | file | seconds | pandas | MB | pandas |\n|--:|---|--:|--:|--:|--:|")
    with (
        tempfile.TemporaryDirectory() as folder,
        multiprocessing.get_context("spawn").Pool(1, maxtasksperchild=1) as pool,
    ):
        (Path(folder) / "schema.yaml").write_text(SCHEMA)
        for count in parser.parse_args().rows:
            for path in (Path(folder) / "table.csv", Path(folder) / "table.xlsx"):
                pool.apply(write, (path, count))
                own, other = (pool.apply(measure, (reader, path)) for reader in ("fabric-fl", "pandas"))
                cells = f"{own[0]:.2f} | {other[0]:.2f} | {own[1]:.0f} | {other[1]:.0f}"
                print(f"| {count:,} | {path.suffix} | {cells} |", flush=True)


if __name__ == "__main__":
    main()
