"""Benchmark the speed and memory of verifying, summing and quantising updates.

Each measurement runs in a separate process, `python -m bench.aggregation`, on one or two cores. Like an organisation's
worker, it reads the list of updates from standard input.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from hashlib import file_digest
from pathlib import Path
from statistics import median
from typing import Any

import numpy as np

from bench.results import Result
from bench.usage import peak_memory
from fabric_fl.aggregation import (
    ModelBlob,
    RoundInputs,
    Tensors,
    UpdateBlob,
    UpdateHeader,
    UpdateInput,
    aggregate,
    quantise,
    robust_rule,
    worker,
    write,
)
from fabric_fl.aggregation.block_reader import UpdatePass
from fabric_fl.aggregation.files import fingerprint
from fabric_fl.aggregation.pipeline import Step
from fabric_fl.aggregation.worker import messages
from fl_chaincode.specification import GUARD_RULE, GuardSpec

SIZES = (1, 10, 100)  # MB of an update
UPDATES = 5
MEMORY = (2, 5, 20)  # updates
MODEL = 100  # MB, beside which an interpreter with numpy is small
BASE = "0" * 64
F, BOUND, EXAMPLES = 24, 2**30, 100
REPEATED = 100  # repetitions for 1 MB; fewer for larger sizes, but at least 7
PROCESSES = 3  # Timings depend on a process's memory layout, so take the median of several.


def measure() -> list[Result]:
    """Benchmark the speed of verifying and summing updates, aggregation's peak memory, and quantisation."""
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
        folder = Path(temporary)
        return [
            *(sum_ for size in SIZES for sum_ in _measure_summing(folder, size)),
            *_measure_peak_memory(folder),
            _measure_quantisation(),
        ]


def _measure_summing(folder: Path, size: int) -> list[Result]:
    """Benchmark verifying and summing updates of `size` MB on one and two cores, relative to hashing them."""
    round_ = inputs(folder, size, UPDATES)
    runs = [[_measure_in_subprocess("sums", size, round_, cores=cores) for cores in (1, 2)] for _ in range(PROCESSES)]
    single, double = map(_median_of_each_figure, zip(*runs, strict=True))
    written = _measure_in_subprocess("writing", size, round_, cores=2)
    guarded = _measure_in_subprocess("guarding", size, round_, cores=2)
    ratio, faster = single["sum"] / single["sha"], single["sum"] / double["sum"]
    label = f"{UPDATES} updates of {size} MB"
    rate = UPDATES * size / single["sum"] / 1000
    note = f"{1000 * single['sum']:.3g} ms / {1000 * single['sha']:.3g} ms; {rate:.2f} GB/s"
    return [
        Result(f"verify and sum {label} / SHA-256 of them, one core", ratio, 1.3, note=note),
        Result(
            f"verify and sum {label}, two cores / one core",
            1 / faster,
            1 / 1.7,
            note=f"{faster:.2f} times as fast; SHA-256 on two cores: {single['sha'] / double['both']:.2f} times",
        ),
        Result(
            f"fetch, verify and sum {label} in one pass / SHA-256 of them, two cores",
            written["fetch"] / written["sha"],
            note=f"{1000 * written['fetch']:.3g} ms, copied into the own store's file system",
        ),
        Result(f"aggregate {label}, two cores", 1000 * written["aggregate"], unit="ms", note="sum, A, model and state"),
        Result(
            f"aggregate {label} with the guard / without it, two cores",
            guarded["with"] / guarded["without"],
            1.1 if size == MODEL else None,
            note=f"{1000 * guarded['with']:.3g} ms / {1000 * guarded['without']:.3g} ms",
        ),
    ]


def _measure_peak_memory(folder: Path) -> list[Result]:
    """Measure aggregation's peak memory relative to the model's size, and its growth with the number of updates."""
    most = inputs(folder, MODEL, max(MEMORY))
    rounds = {count: replace(most, updates=most.updates[:count]) for count in MEMORY}
    peaks = {
        count: _measure_in_subprocess("memory", MODEL, round_, cores=2)["peak"] for count, round_ in rounds.items()
    }
    each = ", ".join(f"{peak:.2f} for {count}" for count, peak in peaks.items())
    note = f"the whole process, updates of {MODEL} MB: {each}"
    return [
        Result("peak memory of aggregation / model", max(peaks.values()), 2.5, note=note),
        Result("peak memory for 20 updates / for 2", peaks[20] / peaks[2], 1.1, note="flat in the number of updates"),
    ]


def _measure_quantisation() -> Result:
    """Measure the time to quantise an update, relative to copying it in memory."""
    seconds = _measure_in_subprocess("quantising", MODEL, None, cores=1)
    note = f"{1000 * seconds['quantise']:.0f} ms / {1000 * seconds['copy']:.0f} ms for {MODEL} MB, one core"
    return Result("quantise / memcpy", seconds["quantise"] / seconds["copy"], note=note)


def _median_of_each_figure(runs: Sequence[dict[str, float]]) -> dict[str, float]:
    """Return the median of each named measurement over repeated benchmark runs."""
    return {name: median(run[name] for run in runs) for name in runs[0]}


def _measure_in_subprocess(what: str, size: int, round_: RoundInputs | None, *, cores: int) -> dict[str, float]:
    """Run one aggregation benchmark in a subprocess limited to `cores` CPU cores, and return its measurements by name.

    `what` names the function of this module to run: `sums`, `writing`, `guarding`, `memory` or `quantising`.
    """
    command = [sys.executable, "-m", "bench.aggregation", what, str(size), str(cores)]
    environment = {**os.environ, **worker.ENVIRONMENT}  # as in the aggregation worker
    given = json.dumps(None if round_ is None else messages.inputs_to_json(round_))
    answer = subprocess.run(command, input=given, stdout=subprocess.PIPE, check=True, text=True, env=environment)
    figures: dict[str, float] = json.loads(answer.stdout)
    return figures


def inputs(folder: Path, size: int, count: int) -> RoundInputs:
    """Write a model file and `count` random update files of `size` MB each; return them as input for aggregation."""
    elements = size * 250_000
    generator = np.random.default_rng(0)
    layout = Tensors.in_order([("kernel", np.zeros(elements, np.float32))])
    name = layout.names[0]
    model = write(ModelBlob(layout), folder / f"base-{size}")
    model = replace(model, verified=fingerprint(model.path.stat()))  # as if the previous round had written it
    q = generator.integers(-(2**20), 2**20, elements).astype(np.int32)
    updates = []
    for number in range(count):
        who = f"Org{number:02d}MSP"
        header = UpdateHeader("bench", 1, who, BASE, EXAMPLES, F)
        file = write(UpdateBlob(header, Tensors({name: np.roll(q, number)})), folder / f"update-{size}-{number}")
        updates.append(UpdateInput(who, file.path, file.digest, file.size, EXAMPLES))
    server = {"step": "fedavg", "learning_rate": "1"}
    return RoundInputs("bench", 1, 1, BASE, model, None, tuple(updates), F, BOUND, EXAMPLES, server)


def verify_and_sum(round_: RoundInputs) -> None:
    """Check the hash, header and value bounds of each update in a round, and sum the updates without writing a model.

    The benchmark times this part of aggregation separately.
    """
    rule = robust_rule({"rule": "none"})
    with UpdatePass(round_, round_.updates) as reading:
        if reading.run(Step(lambda number: reading.sum_block(rule, number), ordered=False)):
            raise ValueError("all of these updates are valid")


def _fetch_and_sum(round_: RoundInputs, folder: Path) -> None:
    """Verify and sum a round's updates while copying each to a folder, as a validator does when it fetches them."""
    with tempfile.TemporaryDirectory(dir=folder) as own:
        copied = [replace(update, copy=Path(own) / update.digest) for update in round_.updates]
        verify_and_sum(replace(round_, updates=tuple(copied)))


def _aggregate(round_: RoundInputs, folder: Path) -> None:
    """Aggregate into an empty folder, as a round does: replacing a file would force an immediate write to disk."""
    with tempfile.TemporaryDirectory(dir=folder) as own:
        aggregate(round_, Path(own))


def _hash_files(paths: list[Path]) -> None:
    """Compute the SHA-256 digest of each file and discard it, as a baseline for timing aggregation."""
    for path in paths:
        with path.open("rb") as file:
            file_digest(file, "sha256")


def _hash_files_in_parallel(paths: list[Path], cores: int, others: ThreadPoolExecutor) -> None:
    """Hash the files in parallel, with an equal share for each core."""
    shares = [others.submit(_hash_files, paths[index::cores]) for index in range(1, cores)]
    _hash_files(paths[::cores])
    for share in shares:
        share.result()


def _median_times_in_turn(size: int, *works: Callable[[], None]) -> list[float]:
    """Return each function's median time in seconds. They take turns, so that other load slows them equally."""
    lengths: list[list[float]] = [[] for _ in works]
    for _ in range(max(7, REPEATED // size)):
        for seconds, work in zip(lengths, works, strict=True):
            began = time.perf_counter()
            work()
            seconds.append(time.perf_counter() - began)
    return [median(seconds) for seconds in lengths]


def sums(round_: RoundInputs, size: int, cores: int) -> dict[str, float]:
    """Return the median seconds of three read-only operations on a round's update files, by name.

    `sha` is hashing them on one core, `both` is hashing them on `cores` cores, and `sum` is verifying and summing them.
    These are timed before anything is written, because the kernel stays busy for a while after writing.
    """
    paths = _update_file_paths(round_)
    verify_and_sum(round_)
    even = paths[: len(paths) // cores * cores]
    with ThreadPoolExecutor() as others:
        sha, added, both = _median_times_in_turn(
            size,
            lambda: _hash_files(paths),
            lambda: verify_and_sum(round_),
            lambda: _hash_files_in_parallel(even, cores, others),
        )
    return {"sha": sha, "sum": added, "both": both * len(paths) / len(even)}


def writing(round_: RoundInputs, size: int, cores: int) -> dict[str, float]:
    """Return the median seconds of the aggregation steps that write files, and of a baseline, by name.

    `aggregate` is the whole aggregation of a round, `fetch` is copying, verifying and summing its update files, and the
    baseline `sha` is only hashing them.
    """
    paths, folder = _update_file_paths(round_), round_.model.path.parent
    verify_and_sum(round_)
    sha, whole, fetched = _median_times_in_turn(
        size, lambda: _hash_files(paths), lambda: _aggregate(round_, folder), lambda: _fetch_and_sum(round_, folder)
    )
    return {"sha": sha, "aggregate": whole, "fetch": fetched}


def guarding(round_: RoundInputs, size: int, cores: int) -> dict[str, float]:
    """Return the median seconds of a round's whole aggregation `with` the guard, and `without` it."""
    folder, guarded = round_.model.path.parent, replace(round_, guard=GuardSpec(GUARD_RULE, first=(0, 0)))
    verify_and_sum(round_)
    times = _median_times_in_turn(size, lambda: _aggregate(guarded, folder), lambda: _aggregate(round_, folder))
    return dict(zip(("with", "without"), times, strict=True))


def _update_file_paths(round_: RoundInputs) -> list[Path]:
    """Return the paths of a round's update files, skipping updates that have no file."""
    return [update.path for update in round_.updates if update.path is not None]


def memory(round_: RoundInputs, size: int, cores: int) -> dict[str, float]:
    """Aggregate one round, and return the process's peak memory as a multiple of the model's size."""
    aggregate(round_, round_.model.path.parent)
    return {"peak": peak_memory() / (size * 1_000_000)}


def quantising(round_: None, size: int, cores: int) -> dict[str, float]:
    """Time quantising a random update of `size` MB, and copying it in memory for comparison."""
    delta = np.random.default_rng(0).normal(0, 0.01, size * 250_000).astype(np.float32)
    tensors, target = Tensors.in_order([("kernel", delta)]), np.empty_like(delta)
    quantised, copied = _median_times_in_turn(
        size, lambda: quantise(tensors, F, BOUND) and None, lambda: np.copyto(target, delta)
    )
    return {"quantise": quantised, "copy": copied}


def main(what: str, size: str, cores: str) -> None:
    """Run one aggregation measurement on the inputs from stdin, on `cores` CPU cores, and print its figures as JSON."""
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[: int(cores)])
    given = json.load(sys.stdin)
    round_ = None if given is None else messages.inputs_from_json(given)
    work: dict[str, Any] = {
        "sums": sums,
        "writing": writing,
        "guarding": guarding,
        "memory": memory,
        "quantising": quantising,
    }
    print(json.dumps(work[what](round_, int(size), int(cores))))


if __name__ == "__main__":
    main(*sys.argv[1:])
