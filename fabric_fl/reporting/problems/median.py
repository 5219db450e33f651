"""The rule `median` protects nothing in a round with two updates, because their median is their mean."""

from __future__ import annotations

from collections.abc import Iterator

from fabric_fl.reporting.problems.evidence import Evidence
from fabric_fl.reporting.problems.problem import TaskProblem
from fabric_fl.reporting.problems.wording import rounds_of
from fl_chaincode.records import Task


def median_of_two(evidence: Evidence) -> Iterator[TaskProblem]:
    """Yield a problem if a task has had such rounds."""
    task = evidence.task
    if task.aggregation.rule != "median":
        return
    senders = {group[0] for group in task.groups} or set(task.trainers)  # A masking group counts once.
    models = [each for each in evidence.models if len(senders.intersection(each.included)) < task.aggregation.groups]
    if models:
        finding = f"The rule `median` had {_too_few(task)} in {rounds_of(models)}."
        yield TaskProblem("median-of-two", (), finding, _advice(task), is_current=models[-1] is evidence.models[-1])


def _safe_minimum(task: Task) -> int:
    """Return the lowest `min_updates` that two updates, or two masking groups, cannot reach."""
    return sum(sorted(map(len, task.groups))[-2:] or (1, 1)) + 1


def _too_few(task: Task) -> str:
    return f"fewer than three {'updates' if task.masking is None else 'groups'}"


def _advice(task: Task) -> str:
    least = _safe_minimum(task)
    trainers = ", and at least as many trainers in each round" if task.k < least else ""
    return (
        "The median of two is their mean, so it does not stop a liar: create a task with "
        f"`min_updates` set to {least}{trainers}."
    )
