"""Benchmark how time and memory scale with the number of records.

    python -m bench.growth table|study RECORDS

runs one measurement in a separate process, and prints its processor time in seconds and its peak memory in bytes.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import numpy as np

from bench.results import Result
from bench.usage import peak_memory
from fabric_fl.analyses.registry import study_class
from fabric_fl.data import DataSpec, Table, read_schema, read_table
from fabric_fl.data.random_rounding import keyed_uniform
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.disclosure.records.record_hashes import RecordHashes

RECORDS, MORE = 100_000, 10
_COLUMNS = 8
SCHEMA = "\n".join(
    ["columns:"]
    + [f"- {{name: x{number}, kind: number, low: -10, high: 10, decimals: 2}}" for number in range(_COLUMNS)]
    + ["- {name: ill, kind: yes-no}", "target: ill", ""]
)


def measure() -> list[Result]:
    """Benchmark how costs grow with ten times the records in a table."""
    results = []
    for what in ("table", "study"):
        usual, more = (_measure_in_subprocess(what, records) for records in (RECORDS, MORE * RECORDS))
        for name, unit, one, ten in zip(("processor time", "peak memory"), ("s", "MB"), usual, more, strict=True):
            note = f"{ten:.3g} {unit} / {one:.3g} {unit}, {MORE * RECORDS:,} and {RECORDS:,} records"
            results.append(Result(f"{what}: {name} for ten times the records", ten / one, MORE, note=note))
    return results


def _measure_in_subprocess(what: str, records: int) -> tuple[float, float]:
    """Benchmark a generated table of `records` rows in a subprocess; return the CPU seconds and the peak memory in MB.

    If `what` is "study", one round of a statistical analysis is timed, with the check against differencing attacks that
    precedes it. Otherwise, reading the table is timed.
    """
    command = [sys.executable, "-m", "bench.growth", what, str(records)]
    usage = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    return usage["seconds"], usage["bytes"] / 1e6


def write_table(file: Path, records: int) -> None:
    """Write a CSV file of random numeric predictors and a yes-no outcome, with `records` rows."""
    random = np.random.default_rng(0)
    values = random.normal(size=(records, _COLUMNS)).clip(-10, 10)
    ill = random.random(records) < 1 / (1 + np.exp(-values[:, 0]))
    with file.open("w", encoding="utf-8") as written:
        written.write(",".join([*(f"x{number}" for number in range(_COLUMNS)), "ill"]) + "\n")
        for row, yes in zip(values, ill, strict=True):
            written.write(",".join([*(f"{value:.2f}" for value in row), "yes" if yes else "no"]) + "\n")


def round_of_analysis(table: Table) -> Callable[[], object]:
    """Return a function for the benchmark to time: one organisation's work in one round of a logistic regression.

    The function takes no arguments, and computes the sums over `table` that the organisation would send.
    """
    study = study_class("logistic")("logistic", {"organisations": 3}, DataSpec(table.schema))
    return partial(study.at_home(table, keyed_uniform(b"bench")).totals, study.usable(table), None)


def main() -> None:
    """Read or analyse a generated table, and print the CPU time and peak memory as JSON."""
    what, records = sys.argv[1], int(sys.argv[2])
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
        folder = Path(temporary)
        (folder / "schema.yaml").write_text(SCHEMA)
        schema = read_schema(folder / "schema.yaml")
        write_table(folder / "table.csv", records)
        began = time.process_time()
        table = read_table(folder / "table.csv", schema)
        if what == "study":  # The differencing guard, and one round's totals.
            began = time.process_time()
            studies = DifferencingGuard(folder / "private")
            read = RecordHashes.of_table(studies.hasher, table, [column.name for column in schema.columns])
            studies.begin("a", "a", read.take(studies.choose("a", read, schema.least).taken), schema.least)
            round_of_analysis(table)()
        print(json.dumps({"seconds": time.process_time() - began, "bytes": peak_memory()}))


if __name__ == "__main__":
    main()
