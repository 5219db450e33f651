"""Benchmark how time and memory scale with the number of records, and with that of separate jobs on Fabric.

    python -m bench.growth table|study RECORDS

runs one measurement in a separate process, and prints its processor time in seconds and its peak memory in bytes.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import mean, median
from typing import NamedTuple

import numpy as np

from bench.child import Child
from bench.results import Result
from bench.rounds import WARM_UP, organisations
from bench.usage import peak_memory, processor_seconds
from bench.workload import SIZES
from fabric_fl.analyses.registry import study_class
from fabric_fl.data import DataSpec, Table, read_schema, read_table
from fabric_fl.data.random_rounding import keyed_uniform
from fabric_fl.learning.disclosure.differencing_guard import DifferencingGuard
from fabric_fl.learning.disclosure.record_hashes import RecordHashes
from fabric_fl.network.engine import find_program

ON_FABRIC = (3, 8)
RECORDS, MORE = 100_000, 10
_ON_FABRIC_MS = {8: 450}
_ROUNDS = 5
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


def on_fabric() -> list[Result]:
    """Benchmark the CPU time and duration of a training round on Hyperledger Fabric, for several network sizes.

    Two ways of submitting an update are compared: in one transaction (`sending: sealed`), and in two (commit-reveal).
    """
    results, costs = [], []
    for count in ON_FABRIC:
        sealed, two_steps = _measure_round_costs(count)
        costs.append(sealed.processor)
        note = (
            f"{1000 * sealed.network:.0f} ms of Fabric and the contract, {1000 * sealed.own:.0f} ms of the participant"
        )
        name = f"Fabric: processor time of a round for each of {count} organisations, {SIZES[0].label}"
        results.append(Result(name, 1000 * sealed.processor, _ON_FABRIC_MS.get(count), "ms", note))
        for what, new, old in (
            ("processor time", sealed.processor, two_steps.processor),
            ("duration", sealed.duration, two_steps.duration),
        ):
            name = f"Fabric, {count} organisations: {what} of a round, sealed / in two steps"
            results.append(Result(name, new / old, note=f"{1000 * new:.0f} ms / {1000 * old:.0f} ms"))
    name = f"Fabric: processor time of a round for each of {ON_FABRIC[1]} / of {ON_FABRIC[0]} organisations"
    return [*results, Result(name, costs[1] / costs[0], 3)]


class _Cost(NamedTuple):
    """The cost of one training round on Hyperledger Fabric, in seconds.

    Attributes:
        network: CPU time of Fabric's nodes and the chaincode, per organisation.
        own: CPU time of one organisation's training process.
        duration: The round's elapsed time.
    """

    network: float
    own: float
    duration: float

    @property
    def processor(self) -> float:
        """A round's CPU seconds per organisation: its training process plus its share of the Fabric network."""
        return self.network + self.own


def _measure_round_costs(count: int) -> tuple[_Cost, _Cost]:
    """Measure a round's mean CPU time and duration on a Fabric network of `count` organisations, in two variants.

    Return the costs if each update is submitted in one transaction (`sending: sealed`), and in two (commit-reveal).
    """
    costs: dict[bool, list[_Cost]] = {False: [], True: []}
    rounds = _ROUNDS + WARM_UP
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
        folder = Path(temporary)
        blob = folder / "initial.safetensors"
        with Child("bench.reference") as reference, organisations(folder / "network", count, "fabric") as running:
            model = reference.ask(size=SIZES[0].label, path=str(blob))
            running.run("warm", model, blob, WARM_UP + 1)
            network = int((folder / "network" / "supervisord.pid").read_text())
            for turn, in_two_steps in enumerate((False, True, True, False)):
                before = processor_seconds(network), running.processor()
                timing = running.run(f"turn-{turn}", model, blob, rounds, in_two_steps=in_two_steps)
                after = processor_seconds(network), running.processor()
                theirs, ours = ((b - a) / rounds / count for a, b in zip(before, after, strict=True))
                costs[in_two_steps].append(_Cost(theirs, ours, median(timing.seconds)))
    sealed, two_steps = (_Cost(*map(mean, zip(*costs[kind], strict=True))) for kind in (False, True))
    return sealed, two_steps


def has_fabric() -> bool:
    """Return whether Hyperledger Fabric's `peer` program is installed."""
    return find_program("peer", os.environ) is not None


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
