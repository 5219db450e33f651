"""Benchmark whether rounds, `result` and `fabric-fl scores` slow down as a task gets longer.

Three organisations train a tiny model, so that any cost that grows with the rounds shows. An old and a new task, each
on its own network, take turns, because the machine's speed drifts.
"""

from __future__ import annotations

import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from itertools import pairwise
from statistics import median
from typing import Any, NamedTuple

import numpy as np

import fabric_fl as fl
from bench.results import Result
from bench.turns import TURNS, median_seconds
from fabric_fl.learning import describe_mlp
from fabric_fl.sdk.local import LocalNetwork

ROUNDS = 1000
_ROUNDS_PER_TURN = 20
_TASK, _NAMES, _FEATURES = "long", ("North", "South", "East"), 8
_TOKENS = 10**6
_TARGET = 1.1


class _Kind(NamedTuple):
    """A kind of task: its model, its further fields, and the options of `train`."""

    model: Any
    fields: Mapping[str, Any]
    options: Mapping[str, Any]


def measure(rounds: int = ROUNDS) -> list[Result]:
    """Compare a task that has had `rounds` rounds with a new one: the time of a round, and of reading the results."""
    own = {"model": lambda: [np.zeros(_FEATURES)], "fit": _fit, "evaluate": _evaluate}
    kinds = {
        "with scores": _Kind(describe_mlp([_FEATURES, 1]), {"masking": False}, {}),
        "masked": _Kind(describe_mlp([_FEATURES, 1]), {"masking": {"groups": 1}}, {}),
        "own code": _Kind(fl.weights_of([np.zeros(_FEATURES)]), {"masking": False}, own),
    }
    results = []
    for name, kind in kinds.items():
        with _network(kind, rounds) as old, _network(kind, rounds) as new:
            _train(old, kind, rounds)
            turns = [[_train(network, kind, _ROUNDS_PER_TURN) for network in (old, new)] for _ in range(TURNS)]
            late, early = (median(seconds for turn in task for seconds in turn) for task in zip(*turns, strict=True))
            note = f"{1000 * late:.0f} ms / {1000 * early:.0f} ms"
            results.append(
                Result(f"a round after {rounds:,} rounds / at the start, {name}", late / early, _TARGET, note=note)
            )
            if name == "with scores":
                results += [_reading(what, read, old, new) for what, read in _READERS.items()]
    return results


@contextmanager
def _network(kind: _Kind, rounds: int) -> Iterator[LocalNetwork]:
    """Run a local network with a task that does not end during the benchmark."""
    with fl.local_network(_NAMES, tokens=_TOKENS) as network:
        most = 2 * (rounds + TURNS * _ROUNDS_PER_TURN)
        network[_NAMES[0]].create_task(_TASK, kind.model, rounds=most, budget=_TOKENS, patience_s=3600, **kind.fields)
        yield network


def _train(network: LocalNetwork, kind: _Kind, rounds: int) -> list[float]:
    """Continue the task for this many rounds, and return the seconds from each new model to the next."""
    random = np.random.default_rng(0)
    features = {name: random.normal(size=(100 * number, _FEATURES)) for number, name in enumerate(_NAMES, 1)}
    data = {name: (x, (x.sum(axis=1) + random.normal(size=len(x)) > 0).astype(int)) for name, x in features.items()}
    first, stop, moments = network[_NAMES[0]].latest(_TASK).number, threading.Event(), []

    def on_round(committed: Any) -> None:
        if committed.number > first:
            moments.append(time.perf_counter())
        if len(moments) > rounds:
            stop.set()

    network.train(_TASK, data, holdout=0.2, on_round=on_round, stop=stop, progress=False, **kind.options)
    return [after - before for before, after in pairwise(moments)]


def _fit(model: list[np.ndarray], job: Any) -> None:
    """Take one step of least squares on a random batch, and log a local metric."""
    rows = np.random.default_rng(job.seed).choice(len(job.data[0]), 16)
    x, y = (part[rows] for part in job.data)
    errors = x @ model[0] - y
    model[0] -= 0.1 * x.T @ errors / len(y)
    job.log(train_loss=np.mean(errors**2))


def _evaluate(model: list[np.ndarray], data: Any) -> dict[str, float]:
    """Return the mean squared error as the loss, and a metric that stays local."""
    errors = data[0] @ model[0] - data[1]
    return {"loss": float(np.mean(errors**2)), "largest": float(np.abs(errors).max())}


def _run_scores(me: fl.Participant) -> None:
    """Run the command `fabric-fl scores` for the task."""
    command = [sys.executable, "-m", "fabric_fl.cli", "scores", _TASK, "--profile", str(me.profile)]
    subprocess.run(command, check=True, capture_output=True)


_READERS: Mapping[str, Callable[[fl.Participant], object]] = {
    "`result`": lambda me: me.result(_TASK),
    "`fabric-fl scores`": _run_scores,
}


def _reading(what: str, read: Callable[[fl.Participant], object], old: LocalNetwork, new: LocalNetwork) -> Result:
    """Return the time that `read` takes for the old task, divided by that for the new one.

    There is no target, because both readers return a row for each round.
    """
    members = {"old": old[_NAMES[0]], "new": new[_NAMES[0]]}
    late, early = median_seconds({age: partial(read, me) for age, me in members.items()}, time.perf_counter).values()
    many, few = (me.latest(_TASK).number for me in members.values())
    note = f"{1000 * late:.0f} ms for {many:,} rounds, {1000 * early:.0f} ms for {few}"
    return Result(f"{what} of a long task / of a short one", late / early, note=note)
