"""Small models on public tables: tasks in which one member makes a mistake, and tasks in which all are honest."""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass, replace
from itertools import product
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np

from bench import sites
from bench.guard import members, network
from bench.guard.habits import Habits
from bench.guard.rounds import Rounds, Weights, task
from bench.pay.data import Examples
from bench.results import markdown_table

ROUNDS, HIDDEN, COUNTS, STEPS = 10, 24, (3, 4, 5, 10), 20
_PRETRAINING = Habits(epochs=20)
_MASKS = {False: "plain", True: "masked"}
_WRONG, _AWAY = range(1, 8), range(8, 11)  # rounds


@dataclass(frozen=True)
class Setting:
    """How the records are divided, and what the members have agreed on. Each draws its other habits.

    Attributes:
        division: See `members.divide`; `hospitals` for real sites, `three hospitals` for the two largest of these and
            the smallest.
        is_pretrained: Whether the first model has converged on the records of all members but the first.
        steps: The task's `training.steps`, if it has any.
        counts: What all members report as their number of examples, if they have agreed on that.
        is_alike: Whether all members have the same habits, and count their records.
    """

    division: str = "equal"
    hidden: int = HIDDEN
    has_norm: bool = False
    server: str = "fedavg"
    is_pretrained: bool = False
    steps: int | None = None
    counts: str | None = None
    is_alike: bool = False

    def habits(self, random: np.random.Generator) -> Habits:
        """Return one member's habits."""
        drawn = Habits() if self.is_alike else Habits.draw(random)
        return replace(drawn, steps=self.steps or drawn.steps, counts=self.counts or drawn.counts)


HONEST = {
    "equal data": Setting(),
    "very skewed labels (Dirichlet 0.1)": Setting("very skewed"),
    "skewed labels (Dirichlet 0.5), `fedadam`": Setting("skewed", server="fedadam"),
    "skewed labels, `fedavgm`": Setting("skewed", server="fedavgm"),
    "sizes of 1:50": Setting("sizes"),
    "sizes of 1:50, all count their records": Setting("sizes", counts="records"),
    "sizes of 1:50, all claim one example": Setting("sizes", counts="one"),
    "sizes of 1:50, the task fixes the steps": Setting("sizes", steps=STEPS),
    "one alone has a class": Setting("sole"),
    "shifted features, BatchNorm": Setting("shifted", has_norm=True),
    "trained first model, one brings a new class": Setting("sole", is_pretrained=True),
    "linear, tiny first weights, skewed labels": Setting("skewed", hidden=0),
    "linear, tiny first weights, sizes of 1:50": Setting("sizes", hidden=0),
    "linear, tiny first weights, one alone has a class": Setting("sole", hidden=0),
    "real hospitals": Setting("hospitals"),
    "real hospitals, linear, tiny first weights": Setting("hospitals", hidden=0),
    "the two largest hospitals and the smallest": Setting("three hospitals"),
    "the same, linear, tiny first weights": Setting("three hospitals", hidden=0),
}
MISTAKES = {
    "100 times the rate": ("rate", Setting()),
    "100 times the rate, real hospitals": ("rate", Setting("hospitals")),
    "ten times its update": ("tenfold", Setting()),
    "ten times its update, all train alike": ("tenfold", Setting(is_alike=True)),
    "ten times its update, skewed labels": ("tenfold", Setting("skewed")),
    "ten times its update, sizes of 1:50, fixed steps": ("tenfold", Setting("sizes", steps=STEPS)),
    "ten times its update, linear": ("tenfold", Setting(hidden=0)),
    "ten times its update, trained first model": ("tenfold", Setting(is_pretrained=True)),
    "new weights in each round": ("new weights", Setting()),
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
    is_masked: bool = False


class Honest(NamedTuple):
    """What the guard did to a task without a mistake."""

    is_reported: bool
    has_left_out: bool
    lost: float


class Faulty(NamedTuple):
    """The points that a mistake cost against the task without that member, and whether the guard noticed it."""

    is_overlong: bool
    lost: float
    lost_without_guard: float


class Simulation:
    """Runs a case's task, each time with the same records, first model and batches."""

    def __init__(self, case: Case) -> None:
        setting = self._setting = case.setting
        self._is_masked = case.is_masked
        self._seed = [case.seed, case.count, zlib.crc32(f"{case.data}{setting}".encode())]
        random = np.random.default_rng(self._seed)
        if setting.division.endswith("hospitals"):
            self._members, self._test = members.hospitals(case.data, setting.division, case.heart, random)
        else:
            self._members, self._test = members.divide(case.data, setting.division, case.count, random)
        self._habits = [setting.habits(random) for _ in self._members]
        self.first = self._new_weights(random)
        if setting.is_pretrained:
            pooled = Examples(*map(np.concatenate, zip(*self._members[1:], strict=True)))
            self.first = network.train(self.first, pooled, random, _PRETRAINING)
        self.odd = "0" if setting.division == "sole" else str(len(self._members) - 1)

    def run(self, mistakes: Mapping[int, str], *, has_guard: bool, rounds: int = ROUNDS) -> Rounds:
        """Run the task, in which the member `odd` makes these mistakes, or is `absent`, by the round's number."""
        setting = self._setting
        options = {"server": {"step": setting.server}, "steps": setting.steps}
        with task(self.first, has_guard=has_guard, is_masked=self._is_masked, **options) as made:
            for number in range(1, rounds + 1):
                made.add(self.train_all(made.weights, number, mistakes.get(number, "")))
            return made

    def train_all(self, start: Weights, number: int, mistake: str = "") -> dict[str, tuple[Weights, int]]:
        """Return each member's trained weights and number of examples in a round, with any mistake of `odd`."""
        trained = {}
        for member, data in enumerate(self._members):
            own = mistake if str(member) == self.odd else ""
            if own != "absent":
                examples = self._habits[member].examples(len(data.y))
                trained[str(member)] = self._train(start, member, number, own), examples
        return trained

    def points(self, made: Rounds) -> float:
        """Return the newest model's points on the test records."""
        return network.points(made.weights, self._test)

    def _train(self, start: Weights, member: int, number: int, mistake: str) -> Weights:
        random = np.random.default_rng([*self._seed, member, number])
        data, habits = self._members[member], self._habits[member]
        with np.errstate(all="ignore"):
            trained = network.train(
                self._new_weights(random) if mistake == "new weights" else start,
                Examples(10 * data.x, data.y) if mistake == "unit" else data,
                random,
                replace(habits, rate=100 * habits.rate) if mistake == "rate" else habits,
            )
        if factor := {"tenfold": 10, "last": 100}.get(mistake):
            return {name: start[name] + factor * (trained[name] - start[name]) for name in start}
        return trained

    def _new_weights(self, random: np.random.Generator) -> Weights:
        inputs, outputs, setting = self._test.x.shape[1], self._test.y.shape[1], self._setting
        return network.first_weights(inputs, setting.hidden, outputs, random, has_norm=setting.has_norm)


def honest(case: Case) -> Honest:
    """Run a task without a mistake with the guard and, unless all updates counted, without it."""
    simulation = Simulation(case)
    guarded = simulation.run({}, has_guard=True)
    plain = simulation.run({}, has_guard=False) if guarded.has_left_out else guarded
    lost = max(0.0, simulation.points(plain) - simulation.points(guarded))
    return Honest(bool(guarded.named), guarded.has_left_out, lost)


def faulty(case: Case, mistake: str) -> Faulty:
    """Run a task with a mistake, with the guard and without it, and the task without that member."""
    simulation, during = Simulation(case), [ROUNDS] if mistake == "last" else range(1, ROUNDS + 1)
    oracle = simulation.points(simulation.run(dict.fromkeys(during, "absent"), has_guard=False))
    guarded = simulation.run(mistakes := dict.fromkeys(during, mistake), has_guard=True)
    plain = simulation.run(mistakes, has_guard=False) if guarded.has_left_out else guarded
    lost = (max(0.0, oracle - simulation.points(made)) for made in (guarded, plain))
    return Faulty(simulation.odd in guarded.named, *lost)


def corrected(case: Case) -> tuple[bool, bool] | None:
    """Return whether a member returns with its first corrected update: at once, and after some rounds away.

    The result is None if its tenfold updates were not left out.
    """
    simulation, wrong = Simulation(case), dict.fromkeys(_WRONG, "tenfold")
    *_, before, at_once = simulation.run(wrong, has_guard=True, rounds=_WRONG.stop).found
    if simulation.odd not in before.suspects:
        return None
    later = simulation.run(wrong | dict.fromkeys(_AWAY, "absent"), has_guard=True, rounds=_AWAY.stop).found[-1]
    return simulation.odd not in at_once.suspects, simulation.odd not in later.suspects


def cases(setting: Setting, seeds: Sequence[int], heart: Path | None) -> list[Case]:
    """Return a setting's tasks: one for each data set, number of members and seed."""
    if setting.division.endswith("hospitals"):  # Their number is fixed, so `count` only varies the seed.
        return [
            Case(name, setting, count, seed, heart) for name, count, seed in product(sites.names(heart), COUNTS, seeds)
        ]
    return [Case(name, setting, count, seed, None) for name, count, seed in product(members.TABLES, COUNTS, seeds)]


def honest_table(processes: Executor, seed: int, heart: Path | None) -> Iterator[str]:
    """Yield the lines of a table of what the guard does to honest tasks."""
    running = {
        (name, is_masked): processes.map(honest, _with_masks(cases(each, [seed, seed + 1], heart), is_masked))
        for (name, each), is_masked in product(HONEST.items(), _MASKS)
    }
    columns: Mapping[str, Callable[[Sequence[Honest]], object]] = {
        "tasks": len,
        "leave out or shorten": lambda tasks: sum(each.has_left_out for each in tasks),
        "lose over a point": lambda tasks: sum(each.lost > 1 for each in tasks),
        "most points lost": lambda tasks: f"{max(each.lost for each in tasks):.1f}",
        "have a notice": lambda tasks: sum(each.is_reported for each in tasks),
    }
    yield _paired_table("all members are honest", {row: list(tasks) for row, tasks in running.items()}, columns)


def faulty_table(processes: Executor, seed: int, heart: Path | None) -> Iterator[str]:
    """Yield the lines of a table of what one member's mistake costs."""
    running = defaultdict(list)
    for row, (name, (mistake, setting)) in enumerate(MISTAKES.items()):
        for is_masked in _MASKS:
            tasks = _with_masks(cases(setting, [seed + row], heart), is_masked)
            running[name, is_masked] += [processes.submit(faulty, case, mistake) for case in tasks]
    rows = {name: [job.result() for job in jobs] for name, jobs in running.items()}
    columns: Mapping[str, Callable[[Sequence[Faulty]], object]] = {
        "tasks": len,
        "within a point, no guard": lambda tasks: sum(each.lost_without_guard <= 1 for each in tasks),
        "with the guard": lambda tasks: sum(each.lost <= 1 for each in tasks),
        "mean points lost, no guard": lambda tasks: f"{fmean(each.lost_without_guard for each in tasks):.1f}",
        "with the guard ": lambda tasks: f"{fmean(each.lost for each in tasks):.1f}",
        "have a notice": lambda tasks: sum(each.is_overlong for each in tasks),
    }
    yield _paired_table("one member has", rows, columns)


def return_table(processes: Executor, seed: int, heart: Path | None) -> Iterator[str]:
    """Yield the lines of a table of how often a member that was left out returns after its correction."""
    running = {name: processes.map(corrected, cases(HONEST[name], [seed], heart)) for name in _CORRECTED}
    columns: Mapping[str, Callable[[Sequence[tuple[bool, bool]]], object]] = {
        "members left out": len,
        f"return in round {_WRONG.stop}": lambda tasks: sum(at_once for at_once, _ in tasks),
        f"after {len(_AWAY)} rounds away": lambda tasks: sum(later for _, later in tasks),
    }
    yield from table("data", {name: list(filter(None, tasks)) for name, tasks in running.items()}, columns)


def _with_masks(tasks: Sequence[Case], is_masked: bool) -> list[Case]:
    return [case._replace(is_masked=is_masked) for case in tasks]


def _paired_table(
    title: str, rows: Mapping[tuple[str, bool], list], columns: Mapping[str, Callable[..., object]]
) -> str:
    """Return a table with a plain and a masked row for each name, and two last ones for all."""
    totals = {("**all**", side): [each for key in rows if key[1] == side for each in rows[key]] for side in _MASKS}
    cells = (
        ["" if is_masked else name, _MASKS[is_masked], *(str(cell(tasks)) for cell in columns.values())]
        for (name, is_masked), tasks in {**rows, **totals}.items()
    )
    return markdown_table([title, "updates", *map(str.strip, columns)], cells)


def table(title: str, rows: Mapping[str, list], columns: Mapping[str, Callable[..., object]]) -> Iterator[str]:
    """Yield a table with a row for each list of results, and a last one for all."""
    rows = {**rows, "**all**": [each for row in rows.values() for each in row]}
    cells = ([name, *(str(cell(tasks)) for cell in columns.values())] for name, tasks in rows.items())
    yield markdown_table([title, *map(str.strip, columns)], cells)
