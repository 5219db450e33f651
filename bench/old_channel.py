"""Benchmark whether a new task and three commands cost more on an old channel than on a new one.

The old channel has 100 ended tasks, one of 1,000 rounds, and a revoked declaration that all of them used. Every task
has a model of the same size with local arrays, so that a job cannot rule any of them out. The two channels take turns,
because the machine's speed drifts. `python -m bench.old_channel FOLDER` keeps the old channel there for the next run.
"""

from __future__ import annotations

import secrets
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from resource import RUSAGE_CHILDREN, getrusage
from statistics import median
from time import process_time
from typing import Any
from unittest.mock import patch

import numpy as np

import fabric_fl as fl
from bench.results import Result
from bench.turns import TURNS
from bench.usage import processor_seconds
from fabric_fl.ledger.mirror import follower
from fabric_fl.sdk.local import LocalNetwork
from fl_chaincode.records import RUNNING
from hlf.gateway.contract import Contract

TASKS, ROUNDS = 100, 1000
_NAMES, _PURPOSE, _FEATURES = ("North", "South", "East"), "study", 8
_TARGET = 1.2
_SECONDS = "processor time"


def measure(kept: Path | None = None, tasks: int = TASKS, rounds: int = ROUNDS) -> list[Result]:
    """Return each cost on the old channel, divided by that on the new one. `kept` is the old network's folder."""
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
        scratch = Path(temporary)
        homes = kept or scratch / "old", scratch / "new"
        with fl.local_network(_NAMES, directory=homes[0]) as old, fl.local_network(_NAMES, directory=homes[1]) as new:
            _age(old, tasks, rounds)
            new.declare(_PURPOSE, _data())
            for network in (old, new):
                _train_small_task(network, _fresh_id())  # The first task of a process also imports and connects.
            turns = [[_costs(*each, scratch) for each in zip((old, new), homes, strict=True)] for _ in range(TURNS)]
    results = []
    for what, cost in turns[0][0]:
        late, early = (median(turn[what, cost] for turn in channel) for channel in zip(*turns, strict=True))
        note = f"{late:.2f} s / {early:.2f} s" if cost == _SECONDS else f"{late:,.0f} / {early:,.0f}"
        results.append(Result(f"{what}: {cost}, old channel / new channel", late / early, _TARGET, note=note))
    return results


def _age(network: LocalNetwork, tasks: int, rounds: int) -> None:
    """Run the earlier tasks that a channel still lacks. Then one member revokes its data, and declares other data."""
    creator, revoker = network[_NAMES[0]].ledger, network[_NAMES[-1]]
    if creator.find_task("long") is None:
        network.declare(_PURPOSE, _data())
    for name, length in {"long": rounds, **{f"short-{number}": 2 for number in range(tasks)}}.items():
        if creator.find_task(name) is None:
            _create(network, name, rounds=length, scoring={"rule": "none"})
        if creator.head(name).status == RUNNING:
            network.train(name, _data(), model=_model, fit=_fit, progress=False)
    revoker.ledger.revoke(_PURPOSE, 1)
    revoker.declare(_PURPOSE, _data(seed=1)[_NAMES[-1]])


def _costs(network: LocalNetwork, home: Path, scratch: Path) -> dict[tuple[str, str], float]:
    """Run a new task and the commands for it, and return their costs by (what was run, kind of cost)."""
    task, ledger = _fresh_id(), int((home / "supervisord.pid").read_text())
    with _counting() as counts:
        seconds = _processor_time(partial(_train_small_task, network, task), ledger)
    costs = {("a new task", cost): float(value) for cost, value in {**counts, _SECONDS: seconds}.items()}
    commands = {"task show": (), "models export": ("--out", str(scratch / f"{task}.npz")), "audit": ()}
    for command, options in commands.items():
        arguments = [*command.split(), task, *options, "--profile", str(network[_NAMES[0]].profile)]
        run = partial(
            subprocess.run, [sys.executable, "-m", "fabric_fl.cli", *arguments], check=True, capture_output=True
        )
        costs[f"`{command}`", _SECONDS] = _processor_time(run, ledger)
    return costs


def _processor_time(run: Callable[[], object], ledger: int) -> float:
    """Return the processor seconds of a call: in this process, in its commands, and in the process tree `ledger`."""

    def now() -> float:
        commands = getrusage(RUSAGE_CHILDREN)
        return process_time() + commands.ru_utime + commands.ru_stime + processor_seconds(ledger)

    before = now()
    run()
    return now() - before


@contextmanager
def _counting() -> Iterator[Counter[str]]:
    """Count this process's queries, and the bytes of their replies and of the blocks that it copies."""
    counts, evaluate, read_block = Counter[str](), Contract.evaluate, follower.read_block

    def counted_query(*arguments: Any, **options: Any) -> bytes:
        counts["queries"] += 1
        reply = evaluate(*arguments, **options)
        counts["bytes received"] += len(reply)
        return reply

    def counted_block(block: Any, chaincode: str) -> object:
        counts["bytes received"] += block.ByteSize()
        return read_block(block, chaincode)

    with patch.object(Contract, "evaluate", counted_query), patch.object(follower, "read_block", counted_block):
        yield counts


def _fresh_id() -> str:
    return f"small-{secrets.token_hex(4)}"


def _train_small_task(network: LocalNetwork, name: str) -> None:
    """Create and train a task of six scored rounds, whose jobs delete all but the last two."""
    _create(network, name, rounds=6, horizon_rounds=2)
    network.train(name, _data(), holdout=0.2, model=_model, fit=_fit, evaluate=_evaluate, progress=False)


def _create(network: LocalNetwork, name: str, **fields: Any) -> None:
    initial = fl.weights_of(_model, local=["bias"])
    network[_NAMES[0]].create_task(name, initial, purpose=_PURPOSE, patience_s=3600, masking=False, **fields)


def _data(seed: int = 0) -> dict[str, tuple[np.ndarray, np.ndarray]]:
    random = np.random.default_rng(seed)
    features = {name: random.normal(size=(100, _FEATURES)) for name in _NAMES}
    return {name: (x, (x.sum(axis=1) > 0).astype(int)) for name, x in features.items()}


def _model() -> dict[str, np.ndarray]:
    """Return a linear model with new random weights, so that no task continues another."""
    return {"weights": np.random.default_rng().normal(size=_FEATURES), "bias": np.zeros(1)}


def _fit(model: dict[str, np.ndarray], job: Any) -> None:
    """Take one step of least squares on a random batch."""
    rows = np.random.default_rng(job.seed).choice(len(job.data[0]), 16)
    x, y = (part[rows] for part in job.data)
    errors = x @ model["weights"] + model["bias"] - y
    model["weights"] -= 0.1 * x.T @ errors / len(y)
    model["bias"] -= 0.1 * errors.mean()


def _evaluate(model: dict[str, np.ndarray], data: Any) -> dict[str, float]:
    return {"loss": float(np.mean((data[0] @ model["weights"] + model["bias"] - data[1]) ** 2))}


if __name__ == "__main__":
    for result in measure(*(Path(folder).absolute() for folder in sys.argv[1:2])):
        print(f"{result.name}: {result.value:.2f} ({result.note})")
