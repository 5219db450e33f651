"""Small models on public tables: tasks in which one member makes a mistake, and tasks in which all are honest."""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np

from bench import sites
from bench.guard import members, network
from bench.guard.rounds import Rounds, Weights, task
from bench.pay.data import Examples
from bench.results import markdown_table

ROUNDS, HIDDEN, COUNTS = 15, 24, (3, 5, 10)
_PRETRAINING = 20  # epochs
_WRONG, _AWAY = range(1, 8), range(8, 11)  # rounds


@dataclass(frozen=True)
class Setting:
    """How the records are divided, and how all members train.

    Attributes:
        division: See `members.divide`; `hospitals` for real sites.
        first_epochs: The epochs of the first member. The others train one in each round.
        is_pretrained: Whether the first model has converged on the records of all members but the first.
    """

    division: str = "equal"
    hidden: int = HIDDEN
    has_norm: bool = False
    is_adam: bool = False
    server: str = "fedavg"
    first_epochs: int = 1
    is_pretrained: bool = False


HONEST = {
    "equal data": Setting(),
    "skewed labels (Dirichlet 0.5), Adam": Setting("skewed", is_adam=True),
    "very skewed labels (Dirichlet 0.1)": Setting("very skewed"),
    "skewed labels, `fedadam`": Setting("skewed", server="fedadam"),
    "skewed labels, `fedavgm`": Setting("skewed", server="fedavgm"),
    "sizes of 1:50": Setting("sizes"),
    "one alone has a class": Setting("sole"),
    "shifted features, BatchNorm": Setting("shifted", has_norm=True),
    "one trains five times the epochs": Setting(first_epochs=5),
    "trained first model, one brings a new class": Setting("sole", is_pretrained=True),
    "linear, tiny first weights, skewed labels": Setting("skewed", hidden=0),
    "linear, tiny first weights, sizes of 1:50": Setting("sizes", hidden=0),
    "linear, tiny first weights, one alone has a class": Setting("sole", hidden=0),
    "real hospitals": Setting("hospitals"),
    "real hospitals, linear, tiny first weights": Setting("hospitals", hidden=0),
}
MISTAKES = {
    "100 times the rate, Adam": ("rate", Setting(is_adam=True)),
    "100 times the rate, Adam, real hospitals": ("rate", Setting("hospitals", is_adam=True)),
    "ten times its update": ("tenfold", Setting()),
    "ten times its update, skewed labels": ("tenfold", Setting("skewed")),
    "ten times its update, sizes of 1:50": ("tenfold", Setting("sizes")),
    "ten times its update, linear": ("tenfold", Setting(hidden=0)),
    "ten times its update, trained first model": ("tenfold", Setting(is_pretrained=True)),
    "new weights in each round": ("new weights", Setting()),
    "new weights in each round, skewed labels": ("new weights", Setting("skewed")),
    "features ten times as large": ("unit", Setting()),
    "features ten times as large, BatchNorm": ("unit", Setting(has_norm=True)),
    "100 times its update in the last round": ("last", Setting()),
}
_CORRECTED = (
    "equal data",
    "very skewed labels (Dirichlet 0.1)",
    "one alone has a class",
    "linear, tiny first weights, one alone has a class",
    "real hospitals, linear, tiny first weights",
)


class Case(NamedTuple):
    """One task's data and setting. `count` is the number of members; real hospitals have their own."""

    data: str
    setting: Setting
    count: int
    seed: int
    heart: Path | None


class Honest(NamedTuple):
    """What the guard did to a task without a mistake."""

    is_reported: bool
    has_same_bytes: bool
    lost: float


class Faulty(NamedTuple):
    """The points that a mistake cost against the task without that member, and whether the guard noticed it."""

    is_overlong: bool
    lost: float
    lost_without_guard: float


class _Simulation:
    """Runs a case's task, each time with the same records, first model and batches."""

    def __init__(self, case: Case) -> None:
        setting = self._setting = case.setting
        self._seed = [case.seed, case.count, zlib.crc32(f"{case.data}{setting}".encode())]
        random = np.random.default_rng(self._seed)
        if setting.division == "hospitals":
            self._members, self._test = members.hospitals(case.data, case.heart, random)
        else:
            self._members, self._test = members.divide(case.data, setting.division, case.count, random)
        self._rate = 0.003 if setting.is_adam else 0.1 if self._test.y.shape[1] > 1 else 0.02
        self._first = self._new_weights(random)
        if setting.is_pretrained:
            pooled = Examples(*map(np.concatenate, zip(*self._members[1:], strict=True)))
            self._first = network.train(
                self._first, pooled, random, rate=self._rate, epochs=_PRETRAINING, is_adam=False
            )
        self.odd = "0" if setting.division == "sole" else str(len(self._members) - 1)

    def run(self, mistakes: Mapping[int, str], *, has_guard: bool, rounds: int = ROUNDS) -> Rounds:
        """Run the task, in which the member `odd` makes these mistakes, or is `absent`, by the round's number."""
        with task(self._first, has_guard=has_guard, server={"step": self._setting.server}) as made:
            for number in range(1, rounds + 1):
                trained = {}
                for member, data in enumerate(self._members):
                    own = mistakes.get(number, "") if str(member) == self.odd else ""
                    if own != "absent":
                        trained[str(member)] = self._train(made.weights, member, number, own), len(data.y)
                made.add(trained)
            return made

    def points(self, made: Rounds) -> float:
        return network.points(made.weights, self._test)

    def _train(self, start: Weights, member: int, number: int, mistake: str) -> Weights:
        random, data, setting = (
            np.random.default_rng([*self._seed, member, number]),
            self._members[member],
            self._setting,
        )
        with np.errstate(all="ignore"):
            trained = network.train(
                self._new_weights(random) if mistake == "new weights" else start,
                Examples(10 * data.x, data.y) if mistake == "unit" else data,
                random,
                rate=self._rate * (100 if mistake == "rate" else 1),
                epochs=1 if member else setting.first_epochs,
                is_adam=setting.is_adam,
            )
        if factor := {"tenfold": 10, "last": 100}.get(mistake):
            return {name: start[name] + factor * (trained[name] - start[name]) for name in start}
        return trained

    def _new_weights(self, random: np.random.Generator) -> Weights:
        inputs, outputs, setting = self._test.x.shape[1], self._test.y.shape[1], self._setting
        return network.first_weights(inputs, setting.hidden, outputs, random, has_norm=setting.has_norm)


def honest(case: Case) -> Honest:
    """Run a task without a mistake, with the guard and without it."""
    simulation = _Simulation(case)
    guarded, plain = simulation.run({}, has_guard=True), simulation.run({}, has_guard=False)
    lost = max(0.0, simulation.points(plain) - simulation.points(guarded))
    return Honest(any(found.overlong for found in guarded.found), guarded.digest == plain.digest, lost)


def faulty(case: Case, mistake: str) -> Faulty:
    """Run a task with a mistake, with the guard and without it, and the task without that member."""
    simulation, during = _Simulation(case), [ROUNDS] if mistake == "last" else range(1, ROUNDS + 1)
    oracle = simulation.points(simulation.run(dict.fromkeys(during, "absent"), has_guard=False))
    guarded, plain = (simulation.run(dict.fromkeys(during, mistake), has_guard=each) for each in (True, False))
    lost = (max(0.0, oracle - simulation.points(made)) for made in (guarded, plain))
    return Faulty(any(simulation.odd in found.overlong for found in guarded.found), *lost)


def corrected(case: Case) -> tuple[bool, bool] | None:
    """Return whether a member returns with its first corrected update: at once, and after some rounds away.

    The result is None if its tenfold updates were not left out.
    """
    simulation, wrong = _Simulation(case), dict.fromkeys(_WRONG, "tenfold")
    *_, before, at_once = simulation.run(wrong, has_guard=True, rounds=_WRONG.stop).found
    if simulation.odd not in before.suspects:
        return None
    later = simulation.run(wrong | dict.fromkeys(_AWAY, "absent"), has_guard=True, rounds=_AWAY.stop).found[-1]
    return simulation.odd not in at_once.suspects, simulation.odd not in later.suspects


def _cases(setting: Setting, seeds: Sequence[int], heart: Path | None) -> list[Case]:
    if setting.division == "hospitals":  # They cannot be divided in three ways, so each gets three times the seeds.
        return [
            Case(name, setting, count, seed, heart) for name, count, seed in product(sites.names(heart), COUNTS, seeds)
        ]
    return [Case(name, setting, count, seed, None) for name, count, seed in product(members.TABLES, COUNTS, seeds)]


def honest_table(processes: Executor, seed: int, heart: Path | None) -> Iterator[str]:
    """Yield the lines of a table of what the guard does to honest tasks."""
    running = {name: processes.map(honest, _cases(each, [seed, seed + 1], heart)) for name, each in HONEST.items()}
    columns: Mapping[str, Callable[[Sequence[Honest]], object]] = {
        "tasks": len,
        "keep their bytes": lambda tasks: sum(each.has_same_bytes for each in tasks),
        "lose over a point": lambda tasks: sum(each.lost > 1 for each in tasks),
        "most points lost": lambda tasks: f"{max(each.lost for each in tasks):.1f}",
        "have a notice": lambda tasks: sum(each.is_reported for each in tasks),
    }
    yield from _table("all members are honest", {name: list(tasks) for name, tasks in running.items()}, columns)


def faulty_table(processes: Executor, seed: int, heart: Path | None) -> Iterator[str]:
    """Yield the lines of a table of what one member's mistake costs."""
    running = defaultdict(list)
    for name, (mistake, setting) in MISTAKES.items():
        running[name] += [processes.submit(faulty, case, mistake) for case in _cases(setting, [seed], heart)]
    rows = {name: [job.result() for job in jobs] for name, jobs in running.items()}
    columns: Mapping[str, Callable[[Sequence[Faulty]], object]] = {
        "tasks": len,
        "within a point, no guard": lambda tasks: sum(each.lost_without_guard <= 1 for each in tasks),
        "with the guard": lambda tasks: sum(each.lost <= 1 for each in tasks),
        "mean points lost, no guard": lambda tasks: f"{fmean(each.lost_without_guard for each in tasks):.1f}",
        "with the guard ": lambda tasks: f"{fmean(each.lost for each in tasks):.1f}",
        "have a notice": lambda tasks: sum(each.is_overlong for each in tasks),
    }
    yield from _table("one member has", rows, columns)
    overlong = [each for row in rows.values() for each in row if each.is_overlong]
    within = sum(each.lost <= 1 for each in overlong)
    yield from (
        "",
        f"Of the {len(overlong)} tasks in which the mistake made an update overlong, {within} end within a point.",
    )


def return_table(processes: Executor, seed: int, heart: Path | None) -> Iterator[str]:
    """Yield the lines of a table of how often a member that was left out returns after its correction."""
    running = {name: processes.map(corrected, _cases(HONEST[name], [seed], heart)) for name in _CORRECTED}
    columns: Mapping[str, Callable[[Sequence[tuple[bool, bool]]], object]] = {
        "members left out": len,
        f"return in round {_WRONG.stop}": lambda tasks: sum(at_once for at_once, _ in tasks),
        f"after {len(_AWAY)} rounds away": lambda tasks: sum(later for _, later in tasks),
    }
    yield from _table("data", {name: list(filter(None, tasks)) for name, tasks in running.items()}, columns)


def _table(title: str, rows: Mapping[str, list], columns: Mapping[str, Callable[..., object]]) -> Iterator[str]:
    rows = {**rows, "**all**": [each for row in rows.values() for each in row]}
    cells = ([name, *(str(cell(tasks)) for cell in columns.values())] for name, tasks in rows.items())
    yield markdown_table([title, *map(str.strip, columns)], cells)
