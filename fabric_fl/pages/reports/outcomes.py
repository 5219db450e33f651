"""Was it worth it? What a task's models are worth, from the copy of the ledger."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from fabric_fl.explain.outcome import Outcome, outcome
from fabric_fl.learning.kinds import kind_of
from fabric_fl.ledger.mirror import Reading
from fabric_fl.ledger.mirror.database import MEDIAN
from fabric_fl.pages.reports.records import needed_record, typed
from fl_chaincode.records import Head, Round, Task


@dataclass(frozen=True)
class TaskOutcome:
    """How good a task's models are.

    Attributes:
        outcome: By the median of what everybody measured.
        best: The number of the best model.
        later: How many models came after it, none of which was better.
        worse: Organisations on whose own records the newest model is worse than the first one.
    """

    outcome: Outcome
    best: int
    later: int
    worse: tuple[str, ...]


def task_outcome(reading: Reading, task: dict[str, Any]) -> TaskOutcome | None:
    """Return how good the models of a task are, whose record is given; None before the first, and of a study."""
    spec = typed(Task, task)
    if kind_of(spec.model.kind).answers:
        return None
    name = spec.id
    settled = medians(reading, name)
    result = outcome(spec.model.loss, spec.data, settled)
    if result is None:
        return None
    best, newest = (needed_record(reading, Round, name, number).j for number in (result.best, result.last))
    worse = []
    for msp_id in dict.fromkeys((*spec.validators, *spec.trainers)):
        ends = dict(_values(reading, name, "loss", msp_id, (min(settled), result.last)))
        if len(ends) > 1 and ends[result.last] > ends[min(settled)]:
            worse.append(msp_id)
    return TaskOutcome(result, best, newest - best, tuple(worse))


def number_to_use(reading: Reading, task: dict[str, Any]) -> int:
    """Return the number of the model that people should use: the best one, or the newest where nobody measured any."""
    result = task_outcome(reading, task)
    if result is None or "loss" not in medians(reading, task["id"])[result.outcome.best]:
        return needed_record(reading, Head, task["id"]).j
    return result.best


def medians(reading: Reading, task: str) -> dict[int, dict[str, int]]:
    """Return a task's metrics in millionths, by round: the medians of what everybody measured."""
    settled: dict[int, dict[str, int]] = {}
    for metric in _metrics(reading, task):
        for round_, value in _values(reading, task, metric, MEDIAN):
            settled.setdefault(round_, {})[metric] = value
    return settled


def _metrics(reading: Reading, task: str) -> Iterator[str]:
    """Yield the names of a task's metrics, each found by itself: a task may have a million values."""
    name = ""
    while name is not None:
        ((name,),) = reading.rows("SELECT min(name) FROM metric WHERE task = ? AND name > ?", task, name)
        if name is not None:
            yield name


def _values(
    reading: Reading, task: str, metric: str, msp_id: str, rounds: tuple[int, int] | None = None
) -> list[tuple[int, int]]:
    query = "SELECT round, value FROM metric WHERE task = ? AND name = ? AND msp_id = ?"
    if rounds is None:
        return reading.rows(query, task, metric, msp_id)
    return reading.rows(f"{query} AND round IN (?, ?)", task, metric, msp_id, *rounds)
