"""Measure what a member earns by multiplying its honest update by a factor."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import Executor
from statistics import fmean

from bench.pay import goals
from bench.pay.batches import Case, Setting, score, settle
from bench.pay.shapley import markdown_table_lines

SEED = 2030
FACTORS = (1, 1.5, 2, 2.9)
MEMBERS = (3, 5, 10)
SETTINGS = tuple(setting for settings in goals.COLUMNS.values() for setting in settings)


def paid(setting: Setting, members: int, factor: float, runs: int = 4) -> float:
    """Return the mean pay under `merit` of one of several equal members that lengthens its updates; 1 is equal."""
    case = Case((1,) * members, send=lambda view: factor * view.own)
    return float(settle("merit", case, score(setting, case, SEED, runs)).pay[:, 0].mean())


def comparison(processes: Executor) -> Iterator[str]:
    """Simulate all tasks in parallel, and yield the Markdown table of the payments."""
    jobs = {
        members: [[processes.submit(paid, setting, members, factor) for setting in SETTINGS] for factor in FACTORS]
        for members in MEMBERS
    }
    yield from markdown_table_lines(
        "Its pay for training, where 1 is an equal share: the mean of all settings, and in brackets the highest.",
        ("members", *(f"factor {factor}" for factor in FACTORS)),
        ((str(members), *(_cell([job.result() for job in some]) for some in row)) for members, row in jobs.items()),
    )


def _cell(payments: list[float]) -> str:
    return f"{fmean(payments):.2f} ({max(payments):.2f})"
