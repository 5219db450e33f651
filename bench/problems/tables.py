"""Simulate tasks with and without a mistake, and tabulate how many of them had a notice."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Executor
from itertools import accumulate, chain, product, repeat
from operator import or_
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np

from bench import sites
from bench.pay import public_tables
from bench.pay.data import Dataset, Examples, skewed_equally
from bench.pay.public_tables import Table
from bench.problems.simulation import MISTAKES, Run, problems_by_round, train
from bench.results import markdown_table
from fabric_fl import __version__
from fabric_fl.reporting.problems import TaskProblem

SEED = 141_421  # The limits were chosen with other seeds.
MEMBERS, SIZES = (3, 5, 10), (500, 100)
TABLES = (
    *public_tables.TABLES,
    Table("modeldata", "credit_data", "Status", "Marital"),
    Table("openintro", "email", "spam", "number", dropped=("time",)),
    Table("Ecdat", "Computers", "price", "premium", is_regression=True, is_logged=True),
    Table("AER", "CPS1988", "wage", "region", is_regression=True, is_logged=True),
)
TASKS = 8
"""The number of tasks for each data set, number of members, size and case."""
REAL_TASKS = 20
FAULTY = "Org01MSP"
KNOWN_IN_ROUND_4, HONEST_ROUNDS = 3, 12
"""A round's metrics are published with the next round's model."""
EQUAL, LOSS_ONLY = "equal data", "equal data, classifiers without `accuracy`"
SIZED, SKEWED = "equal data, but down to an eighth of the records", "skewed labels"
BACKWARDS, HASTY = "update with the opposite sign", "equal data, ten times the learning rate"
SHORT_TASKS: dict[str, dict[str, float]] = {
    **{case: {} for case in (EQUAL, SIZED)},
    HASTY: {"rate": 10},
    **{case: {} for case in MISTAKES},
    BACKWARDS: {"every": -1},
}
"""The cases of tasks with up to three rounds, each with its options of `train`."""
ENDINGS = {
    "honest, equal data": (EQUAL, 500, HONEST_ROUNDS, 1),
    "honest, skewed labels": (SKEWED, 500, HONEST_ROUNDS, 1),
    "honest, few records": (EQUAL, 100, HONEST_ROUNDS, 1),
    "honest, few records, skewed labels": (SKEWED, 100, HONEST_ROUNDS, 1),
    "honest, few records, long training": (EQUAL, 100, 50, 1),
    "one sends -10 times its last update": (EQUAL, 500, HONEST_ROUNDS, -10),
    "the same, skewed labels": (SKEWED, 500, HONEST_ROUNDS, -10),
}
"""Tasks whose last model is judged: the division, each member's records, the rounds, and `last` of `train`."""


class Trial(NamedTuple):
    """One simulated task, and whether it had a notice: about the faulty member if there is one, and else about any.

    Attributes:
        names_another: Whether a notice names a member other than the first, which is the one that makes any mistake.
        suggests_exclusion: Whether a notice has a command that continues without a member.
    """

    case: str
    data: str
    members: int
    size: int
    is_masked: bool
    has_notice: bool
    names_another: bool
    suggests_exclusion: bool


def section(processes: Executor, _heart: Path | None) -> Iterator[str]:
    """Run the simulations on divided tables in parallel, and yield the text of their tables."""
    jobs = [processes.submit(on_divided_table, *cell) for cell in product(TABLES, MEMBERS, SIZES)]
    yield "\n\n".join(tables([trial for job in jobs for trial in job.result()]))


def hospitals(processes: Executor, heart: Path | None) -> Iterator[str]:
    """Yield a table of how many tasks of honest hospitals have a notice, and how many suggest an exclusion."""
    jobs = {name: processes.submit(at_real_sites, name, heart) for name in sites.names(heart)}
    real = {name: job.result() for name, job in jobs.items()}
    counts = {name: str(trials[0].members) for name, trials in real.items()}
    rows = [
        [name, counts.get(name, ""), _shares(trials), _shares(trials, "suggests_exclusion")]
        for name, trials in (real | {"**all**": list(chain(*real.values()))}).items()
    ]
    yield markdown_table(["honest, real hospitals", "members", "with a notice", "that suggests an exclusion"], rows)


def last_models(processes: Executor, _heart: Path | None) -> Iterator[str]:
    """Yield a table of how many tasks end with a problem about their last model."""
    jobs = {case: processes.map(final_kinds, TABLES, repeat(case)) for case in ENDINGS}
    rows = []
    for case, job in jobs.items():
        tasks = list(chain(*job))
        _, size, rounds, _ = ENDINGS[case]
        counts = (sum(kind in kinds for kinds in tasks) for kind in ("worse-than-best", "diverges"))
        rows.append([case, *map(str, (size, rounds, len(tasks), *counts))])
    yield markdown_table(["members", "records each", "rounds", "tasks", "`worse-than-best`", "`diverges`"], rows)
    yield f"\nMeasured with fabric-fl {__version__}: `python -m bench.problems last`."


def short_tasks(processes: Executor, _heart: Path | None) -> Iterator[str]:
    """Yield a table of how many plain tasks have named a member after one, two and three rounds."""
    cells = list(product(TABLES, MEMBERS))
    jobs = {
        (size, case): [processes.submit(kinds_by_round, *cell, size, case) for cell in cells]
        for size, case in product(SIZES, SHORT_TASKS)
    }
    rows = []
    for (size, case), parts in jobs.items():
        by_round = zip(*(task for part in parts for task in part.result()), strict=True)
        shares = [(fmean("harmful" in kinds for kinds in tasks), fmean(map(bool, tasks))) for tasks in by_round]
        rows.append([case, str(size), *(f"{harmful:.1%} / {named:.1%}" for harmful, named in shares)])
    yield markdown_table(["`harmful` / any notice", "records each", "1 round", "2 rounds", "3 rounds"], rows)


def kinds_by_round(table: Table, members: int, size: int, case: str) -> list[list[set[str]]]:
    """Return for each task and round the kinds of problem that have named the faulty member, or any if none is."""
    data = public_tables.load(table)[0]
    random = np.random.default_rng([SEED, TABLES.index(table), members, size, list(SHORT_TASKS).index(case)])
    divisions = [_divide(data, case, members, size, random) for _ in range(TASKS)]
    is_honest = case not in (*MISTAKES, BACKWARDS)

    def kinds(problems: Iterable[TaskProblem]) -> set[str]:
        return {each.kind for each in problems if (each.members and is_honest) or FAULTY in each.members}

    runs = train(data, divisions, KNOWN_IN_ROUND_4, random, **SHORT_TASKS[case])
    return [list(accumulate(map(kinds, problems_by_round(run, is_masked=False)), or_)) for run in runs]


def final_kinds(table: Table, case: str) -> list[set[str]]:
    """Return the kinds of the problems with which each task ends, for one of the `ENDINGS`."""
    data, random = public_tables.load(table)[0], np.random.default_rng([SEED, TABLES.index(table)])
    division, size, rounds, last = ENDINGS[case]
    kinds: list[set[str]] = []
    for members in MEMBERS[:2]:
        divisions = [_divide(data, division, members, size, random) for _ in range(TASKS // 2)]
        for run in train(data, divisions, rounds, random, last=last):
            *_, problems = problems_by_round(run, is_masked=False)
            kinds.append({problem.kind for problem in problems})
    return kinds


def on_divided_table(table: Table, members: int, size: int, tasks: int = TASKS) -> list[Trial]:
    """Return the trials of all cases in which each member gets up to `size` random records of a public table."""
    data = public_tables.load(table)[0]
    random = np.random.default_rng([SEED, TABLES.index(table), members, size])
    trials: list[Trial] = []
    for case in (*MISTAKES, EQUAL, SIZED, SKEWED):
        divisions = [_divide(data, case, members, size, random) for _ in range(tasks)]
        for run in train(data, divisions, KNOWN_IN_ROUND_4 if case in MISTAKES else HONEST_ROUNDS, random):
            trials += _trials(run, case, table.name, size)
            if case == EQUAL and not table.is_regression:
                trials += _trials(_without_accuracy(run), LOSS_ONLY, table.name, size)
    return trials


def at_real_sites(name: str, heart: Path | None) -> list[Trial]:
    """Return the trials of honest hospitals, which differ in the first weights and in the records that are held out."""
    parts, random = list(sites.sites(name, heart).values()), np.random.default_rng(SEED)
    data = Dataset("binary", *parts[0], parts[0].y)  # Only its kind and its shapes are used.
    divisions = [[part.take(random.permutation(len(part.y))) for part in parts] for _ in range(REAL_TASKS)]
    runs = train(data, divisions, HONEST_ROUNDS, random)
    return [trial for run in runs for trial in _trials(run, "real sites", name, 0)]


def _divide(data: Dataset, case: str, members: int, size: int, random: np.random.Generator) -> list[Examples]:
    """Return each member's records. The first member makes the mistake, if the case is one."""
    chosen = random.permutation(len(data.y))[: members * size]
    places: Sequence[Sequence[int] | np.ndarray] = np.array_split(np.arange(len(chosen)), members)
    if case == SIZED:
        places = [
            each[: round(len(each) / less)] for each, less in zip(places, np.geomspace(1, 8, members), strict=True)
        ]
    if case == SKEWED:
        classes = data.classes[chosen]
        if data.kind == "regression":  # Its classes are the target's quintiles.
            classes = classes.argsort().argsort() * 5 // len(classes)
        places = skewed_equally(classes, members, random)
    parts = [Examples(data.x, data.y).take(chosen[random.permutation(each)]) for each in places]
    return [MISTAKES[case](parts[0], random), *parts[1:]] if case in MISTAKES else parts


def _without_accuracy(run: Run) -> Run:
    rounds = [each._replace(metrics=[{"loss": own["loss"]} for own in each.metrics]) for each in run.rounds]
    return run._replace(rounds=rounds)


def _trials(run: Run, case: str, data: str, size: int) -> Iterator[Trial]:
    for is_masked in (False, True):
        problems = [problem for each in problems_by_round(run, is_masked=is_masked) for problem in each]
        has_notice = any(case not in MISTAKES or FAULTY in problem.members for problem in problems)
        names_another = any(member != FAULTY for problem in problems for member in problem.members)
        suggests_exclusion = any("--without" in problem.command for problem in problems)
        yield Trial(case, data, len(run.examples), size, is_masked, has_notice, names_another, suggests_exclusion)


def tables(divided: Sequence[Trial]) -> Iterator[str]:
    """Yield tables in Markdown with the share of tasks that had a notice, as "plain / masked"."""
    by_members = [f"{members} members" for members in MEMBERS]
    for heading, cases in (("one member's mistake", MISTAKES), ("all honest", (EQUAL, LOSS_ONLY, SIZED, SKEWED))):
        rows = [
            [case, str(size), *(_shares(divided, case=case, size=size, members=members) for members in MEMBERS)]
            for size, case in product(SIZES, cases)
        ]
        yield markdown_table([heading, "records each", *by_members], rows)
    shown = (*MISTAKES, EQUAL)
    rows = [
        [table.name + " (regression)" * table.is_regression]
        + [_shares(divided, case=case, size=SIZES[0], data=table.name) for case in shown]
        for table in TABLES
    ]
    rows.append(["**all**", *(_shares(divided, case=case, size=SIZES[0]) for case in shown)])
    others = (_shares(divided, "names_another", case=case, size=SIZES[0]) for case in MISTAKES)
    rows.append(["an honest member is named", *others, ""])
    yield markdown_table([f"by table, {SIZES[0]} records each", *MISTAKES, f"honest, {EQUAL}"], rows)


def _shares(trials: Iterable[Trial], counted: str = "has_notice", **wanted: object) -> str:
    chosen = [trial for trial in trials if wanted.items() <= trial._asdict().items()]
    shares = (
        fmean(getattr(trial, counted) for trial in chosen if trial.is_masked is masked) for masked in (False, True)
    )
    return " / ".join(f"{share:.0%}" for share in shares)
