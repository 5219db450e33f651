"""Time a training round on Hyperledger Fabric, and compare it with the latency of the transactions it waits for."""

from __future__ import annotations

import tempfile
import time
from pathlib import Path
from statistics import median

from bench.child import Child
from bench.results import Result
from bench.rounds import WARM_UP, Timing, organisations
from bench.workload import ORGANISATIONS, SIZES
from fabric_fl.ledger import FLLedger

KINDS = ("round", "masked round")
IN_A_ROW = 3
"""Transactions of a round that must follow one another: updates, attestations, and the commit."""
TRANSACTIONS = 15
BLOCK_MS = 500
"""A block timeout for distant organisations. While a block waits, the processors are free for other work."""


def measure() -> list[Result]:
    """Benchmark training rounds of a small model on Hyperledger Fabric, with two batch timeouts of the orderer.

    Blocks are either cut as soon as possible, or wait `BLOCK_MS` milliseconds for more transactions.
    """
    size = SIZES[0]
    results = []
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary, Child("bench.reference") as reference:
        folder = Path(temporary)
        blob = folder / "initial.safetensors"
        model = reference.ask(size=size.label, path=str(blob))
        for block_ms in (0, BLOCK_MS):
            where = f"Fabric, a block every {block_ms / 1000:g} s" if block_ms else "Fabric"
            with organisations(folder / f"network-{block_ms}", ORGANISATIONS, "fabric", block_ms) as running:
                before = latencies(running.ledger, TRANSACTIONS)
                timings = {
                    kind: running.run(
                        kind.replace(" ", "-"), model, blob, size.rounds + WARM_UP, masked="masked" in kind
                    )
                    for kind in KINDS
                }
                one = median(before + latencies(running.ledger, TRANSACTIONS))
            results += _round_latency_results(where, size.label, timings, one)
    return results


def _round_latency_results(where: str, size: str, timings: dict[str, Timing], one: float) -> list[Result]:
    """Return benchmark results that compare a round's duration with the minimum that the ledger's latency allows.

    A round waits for `IN_A_ROW` transactions in sequence, and `one` is the seconds from submitting one to its commit.
    The results also include that latency, and the duration of each phase for each kind of round in `timings`.
    """
    results = [Result(f"{where}: submit to commit", 1000 * one, unit="ms", note=f"median of {2 * TRANSACTIONS}")]
    for kind, timing in timings.items():
        whole, count = median(timing.seconds), IN_A_ROW
        note = f"{1000 * whole:.0f} ms / {count} times {1000 * one:.0f} ms, medians of {len(timing.seconds)}"
        name = f"{where}: {kind} / its {count} transactions, {size}"
        results.append(Result(name, whole / (count * one), 1.3, note=note))
        results += [
            Result(f"{where}: {phase} of a {kind}, {size}", 1000 * seconds, unit="ms", note="median of a round")
            for phase, seconds in timing.phases.items()
        ]
    return results


def latencies(ledger: FLLedger, count: int) -> list[float]:
    """Submit `count` different transactions in turn, and return the seconds that each took."""
    seconds = []
    for number in range(count):
        began = time.perf_counter()
        ledger.register("Organisation 1", f"measured for the {number + 1}. time at {began}")
        seconds.append(time.perf_counter() - began)
    return seconds
