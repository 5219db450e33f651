"""What each rule costs if members' data differ: with honest members only, and with one that knows their updates."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor
from functools import partial
from pathlib import Path
from statistics import fmean, median_low
from typing import Any

import numpy as np

from bench.guard.rounds import Weights, task
from bench.guard.tables import ROUNDS, Case, Setting, Simulation, cases, table
from fabric_fl import __version__

DATA = {
    "equal": Setting(is_alike=True),
    "skewed labels": Setting("skewed", is_alike=True),
    "very skewed labels": Setting("very skewed", is_alike=True),
    "sizes of 1:50": Setting("sizes", is_alike=True),
    "real hospitals": Setting("hospitals", is_alike=True),
}
RULES: Mapping[str, Mapping[str, Any]] = {
    "the guard": {"has_guard": True},
    "`multi-krum`": {"rule": {"rule": "multi-krum", "byzantine": 1}},
    "`median`": {"rule": {"rule": "median"}},
    "`trimmed-mean`, momentum 0.5": {
        "rule": {"rule": "trimmed-mean", "byzantine": 1},
        "server": {"step": "fedavgm", "momentum": "0.5"},
    },
}
ATTACKS = ("opposite", "flipped", "little")
COUNTS = (3, 5, 10)
_CLAIM, _LENGTH = 3, 8
"""Multiples of the honest members' median number of examples, and of their median length. The guard allows nine."""

Lost = dict[str, tuple[float, float]]
"""For each rule, the points that a task loses if all are honest, and under the worst attack."""


def section(processes: Executor, seed: int, heart: Path | None) -> Iterator[str]:
    """Yield the lines of a table of the mean points that each rule loses."""
    running = {
        name: processes.map(lost, [case for case in cases(setting, [seed], heart) if case.count in COUNTS])
        for name, setting in DATA.items()
    }
    columns = {"tasks": len, **{rule: partial(_cell, rule) for rule in RULES}}
    yield from table(
        "points lost: all honest / one liar", {name: list(each) for name, each in running.items()}, columns
    )
    yield f"\nMeasured with fabric-fl {__version__}: `make bench-guard PART=liar{' HEART=FOLDER' * bool(heart)}`."


def lost(case: Case) -> Lost:
    """Compare each rule with the weighted mean of the honest members' updates."""
    points = partial(_points, Simulation(case))
    with_all = points({}, "")
    without_liar = points({}, "absent")
    return {
        rule: (with_all - points(options, ""), without_liar - min(points(options, attack) for attack in ATTACKS))
        for rule, options in RULES.items()
    }


def _points(simulation: Simulation, options: Mapping[str, Any], attack: str) -> float:
    with task(simulation.first, **{"has_guard": False, **options}) as made:
        for number in range(1, ROUNDS + 1):
            trained = simulation.train_all(made.weights, number)
            if attack:
                own, _ = trained.pop(simulation.odd)
            if attack in ATTACKS:
                honest, examples = zip(*trained.values(), strict=True)
                trained[simulation.odd] = _lie(attack, made.weights, own, honest), _CLAIM * median_low(examples)
            made.add(trained)
        return simulation.points(made)


def _lie(attack: str, start: Weights, own: Weights, honest: Sequence[Weights]) -> Weights:
    """Return the weights that the liar sends.

    References:
        `opposite` follows Xie and others, "Fall of Empires" (2019), and `little` follows Baruch and others, "A Little
        Is Enough" (2019).
    """
    if attack == "flipped":
        return {name: 2 * start[name] - own[name] for name in start}
    changes = {name: np.stack([each[name] - start[name] for each in honest]) for name in start}
    mean = {name: change.mean(0) for name, change in changes.items()}
    if attack == "little":
        return {name: start[name] + mean[name] - np.sign(mean[name]) * changes[name].std(0) for name in start}
    flat = np.hstack([change.reshape(len(honest), -1) for change in changes.values()])
    with np.errstate(all="ignore"):  # Training from a ruined model can overflow.
        factor = float(_LENGTH * median_low(np.linalg.norm(flat, axis=1)) / np.linalg.norm(flat.mean(0)))
        return {name: start[name] - factor * mean[name] for name in start}


def _cell(rule: str, tasks: Sequence[Lost]) -> str:
    return " / ".join(f"{fmean(points):z.1f}" for points in zip(*(each[rule] for each in tasks), strict=True))
