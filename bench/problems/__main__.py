"""`python -m bench.problems`: count missed mistakes and false alarms, and write the tables of docs/mistakes.md."""

from __future__ import annotations

import argparse
import re
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np
from threadpoolctl import threadpool_limits

from bench import sites
from bench.pay import public_tables
from bench.pay.data import Dataset, Examples, skewed_equally
from bench.pay.public_tables import Table
from bench.problems.simulation import MISTAKES, Run, problems_by_round, train

PAGE = Path(__file__).parents[2] / "docs" / "mistakes.md"
SEED = 161_803  # The limits were chosen with other seeds.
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
KNOWN_IN_ROUND_4, HONEST_ROUNDS = 3, 12
"""A round's metrics are published with the next round's model."""
EQUAL, LOSS_ONLY, SKEWED = "equal data", "equal data, classifiers without `accuracy`", "skewed labels"


class Trial(NamedTuple):
    """One simulated task, and whether it had a notice: about the faulty member if there is one, and else about any."""

    case: str
    data: str
    members: int
    size: int
    is_masked: bool
    has_notice: bool


def main() -> None:
    """Run all simulations, and replace the tables in the manual's page."""
    parser = argparse.ArgumentParser(prog="python -m bench.problems", description=__doc__)
    parser.add_argument("--heart", type=Path, help="a folder with the UCI Heart Disease files processed.*.data")
    heart = parser.parse_args().heart
    with threadpool_limits(1):
        try:
            real = [trial for name in sites.names(heart) for trial in at_real_sites(name, heart)]
        except FileNotFoundError as error:
            parser.error(str(error))
        cells = product(TABLES, MEMBERS, SIZES)
        divided = [trial for cell in cells for trial in on_divided_table(*cell)]
    text = "\n\n".join(tables(divided, real))
    PAGE.write_text(re.sub(r"(?s)(?<=<!-- problems -->\n).*(?=<!-- /problems -->)", text + "\n", PAGE.read_text()))
    print(text)
    print(f"{time.process_time():.0f} s of processor time", file=sys.stderr)


def on_divided_table(table: Table, members: int, size: int, tasks: int = TASKS) -> Iterator[Trial]:
    """Yield the trials of all cases in which each member gets up to `size` random records of a public table."""
    data = public_tables.load(table)[0]
    random = np.random.default_rng([SEED, TABLES.index(table), members, size])
    for case in (*MISTAKES, EQUAL, SKEWED):
        divisions = [_divide(data, case, members, size, random) for _ in range(tasks)]
        for run in train(data, divisions, KNOWN_IN_ROUND_4 if case in MISTAKES else HONEST_ROUNDS, random):
            yield from _trials(run, case, table.name, size)
            if case == EQUAL and not table.is_regression:
                yield from _trials(_without_accuracy(run), LOSS_ONLY, table.name, size)


def at_real_sites(name: str, heart: Path | None) -> Iterator[Trial]:
    """Yield the trials of honest hospitals, which differ in the first weights and in the records that are held out."""
    parts, random = list(sites.sites(name, heart).values()), np.random.default_rng(SEED)
    data = Dataset("binary", *parts[0], parts[0].y)  # Only its kind and its shapes are used.
    divisions = [[part.take(random.permutation(len(part.y))) for part in parts] for _ in range(REAL_TASKS)]
    for run in train(data, divisions, HONEST_ROUNDS, random):
        yield from _trials(run, "real sites", name, 0)


def _divide(data: Dataset, case: str, members: int, size: int, random: np.random.Generator) -> list[Examples]:
    """Return each member's records. The first member makes the mistake, if the case is one."""
    chosen = random.permutation(len(data.y))[: members * size]
    places: Sequence[Sequence[int] | np.ndarray] = np.array_split(np.arange(len(chosen)), members)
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
        problems = (problem for each in problems_by_round(run, is_masked=is_masked) for problem in each)
        has_notice = any(case not in MISTAKES or "Org01MSP" in problem.members for problem in problems)
        yield Trial(case, data, len(run.examples), size, is_masked, has_notice)


def tables(divided: Sequence[Trial], real: Sequence[Trial]) -> Iterator[str]:
    """Yield tables in Markdown with the share of tasks that had a notice, as "plain / masked"."""
    by_members = [f"{members} members" for members in MEMBERS]
    for heading, cases in (("one member's mistake", MISTAKES), ("all honest", (EQUAL, LOSS_ONLY, SKEWED))):
        rows = [
            [case, str(size), *(_shares(divided, case=case, size=size, members=members) for members in MEMBERS)]
            for size, case in product(SIZES, cases)
        ]
        yield _table([heading, "records each", *by_members], rows)
    shown = (*MISTAKES, EQUAL)
    rows = [
        [table.name + " (regression)" * table.is_regression]
        + [_shares(divided, case=case, size=SIZES[0], data=table.name) for case in shown]
        for table in TABLES
    ]
    rows.append(["**all**", *(_shares(divided, case=case, size=SIZES[0]) for case in shown)])
    yield _table([f"by table, {SIZES[0]} records each", *MISTAKES, f"honest, {EQUAL}"], rows)
    hospitals = {trial.data: trial.members for trial in real}
    rows = [[name, str(members), _shares(real, data=name)] for name, members in hospitals.items()]
    yield _table(["honest, real hospitals", "members", "with a notice"], rows)


def _shares(trials: Iterable[Trial], **wanted: object) -> str:
    chosen = [trial for trial in trials if wanted.items() <= trial._asdict().items()]
    shares = (fmean(trial.has_notice for trial in chosen if trial.is_masked is masked) for masked in (False, True))
    return " / ".join(f"{share:.0%}" for share in shares)


def _table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (headings, *rows)]
    return "\n".join([lines[0], "|---|" + "--:|" * (len(headings) - 1), *lines[1:]])


if __name__ == "__main__":
    main()
