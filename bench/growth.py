"""What the same job takes when there is more of it: organisations, records, devices.

    python -m bench.growth table|study RECORDS

measures one of them in a process of its own, and prints its processor time in seconds and its peak of memory in bytes.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import numpy as np

from bench import many
from bench.child import Child
from bench.results import Result
from bench.rounds import WARM_UP, organisations
from bench.usage import peak, processor
from bench.workload import SIZES
from fabric_fl.analyses.studies import study_class
from fabric_fl.data import Terms, read_schema, read_table
from fabric_fl.data.threes import chance_of
from fabric_fl.learning.earlier import Studies
from fabric_fl.learning.hashes import Read
from fabric_fl.network.engine import find_program

ORGANISATIONS = (3, 8, 16, 32, 64)
ON_FABRIC = (3, 8)
RECORDS, MORE = 100_000, 10
_ROUNDS = 10
_COLUMNS = 8
_SCHEMA = "\n".join(
    ["columns:"]
    + [f"- {{name: x{number}, kind: number, low: -10, high: 10, decimals: 2}}" for number in range(_COLUMNS)]
    + ["- {name: ill, kind: yes-no}", "target: ill", ""]
)


def measure() -> list[Result]:
    """Measure devnet with more and more organisations, and a table and a study with ten times the records."""
    results = [result for count in ORGANISATIONS for result in many.round_of(count)]
    for what in ("table", "study"):
        usual, more = (_alone(what, records) for records in (RECORDS, MORE * RECORDS))
        for name, unit, one, ten in zip(("processor time", "peak memory"), ("s", "MB"), usual, more, strict=True):
            note = f"{ten:.3g} {unit} / {one:.3g} {unit}, {MORE * RECORDS:,} and {RECORDS:,} records"
            results.append(Result(f"{what}: {name} for ten times the records", ten / one, MORE, note=note))
    return results


def on_fabric() -> list[Result]:
    """Measure what a round of a small model takes of the processors on Hyperledger Fabric."""
    results = []
    for count in ON_FABRIC:
        with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
            folder = Path(temporary)
            blob = folder / "initial.safetensors"
            with Child("bench.reference") as reference, organisations(folder / "network", count, "fabric") as running:
                model = reference.ask(size=SIZES[0].label, path=str(blob))
                running.run("warm", model, blob, WARM_UP + 1)
                network = int((folder / "network" / "supervisord.pid").read_text())
                before = processor(network), running.processor()
                running.run("measured", model, blob, _ROUNDS + WARM_UP)
                after = processor(network), running.processor()
        theirs, ours = ((b - a) / (_ROUNDS + WARM_UP) / count for a, b in zip(before, after, strict=True))
        note = f"{1000 * theirs:.0f} ms of Fabric and the contract, {1000 * ours:.0f} ms of the participant"
        name = f"Fabric: processor time of a round for each of {count} organisations, {SIZES[0].label}"
        results.append(Result(name, 1000 * (theirs + ours), unit="ms", note=note))
    return results


def has_fabric() -> bool:
    return find_program("peer", os.environ) is not None


def _alone(what: str, records: int) -> tuple[float, float]:
    """Measure in a process of its own: seconds of its processor, and its peak in MB."""
    command = [sys.executable, "-m", "bench.growth", what, str(records)]
    told = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    return told["seconds"], told["bytes"] / 1e6


def _write(file: Path, records: int) -> None:
    random = np.random.default_rng(0)
    values = random.normal(size=(records, _COLUMNS)).clip(-10, 10)
    ill = random.random(records) < 1 / (1 + np.exp(-values[:, 0]))
    with file.open("w", encoding="utf-8") as written:
        written.write(",".join([*(f"x{number}" for number in range(_COLUMNS)), "ill"]) + "\n")
        for row, yes in zip(values, ill, strict=True):
            written.write(",".join([*(f"{value:.2f}" for value in row), "yes" if yes else "no"]) + "\n")


def main() -> None:
    what, records = sys.argv[1], int(sys.argv[2])
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
        folder = Path(temporary)
        (folder / "schema.yaml").write_text(_SCHEMA)
        schema = read_schema(folder / "schema.yaml")
        _write(folder / "table.csv", records)
        began = time.process_time()
        table = read_table(folder / "table.csv", schema)
        if what == "study":  # an organisation's part in it: who takes part beside earlier studies, and one round's sums
            began = time.process_time()
            studies = Studies(folder / "private")
            read = Read.of_table(studies.keyed, table, [column.name for column in schema.columns])
            studies.begin("a", "a", read.take(studies.choose("a", read, schema.least).taken), schema.least)
            study = study_class("logistic")("logistic", {"organisations": 3}, Terms(schema))
            study.at_home(table, chance_of(b"bench")).totals(study.usable(table), None)
        print(json.dumps({"seconds": time.process_time() - began, "bytes": peak()}))


if __name__ == "__main__":
    main()
