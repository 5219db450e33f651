"""The rule `median` protects nothing in a round with two updates, because their median is their mean."""

from __future__ import annotations

from collections.abc import Iterator

from fabric_fl.reporting.problems.evidence import Evidence
from fabric_fl.reporting.problems.problem import TaskProblem
from fabric_fl.reporting.problems.wording import rounds_of
from fl_chaincode.records import Task

_REASON = "The median of two updates is their mean, so one member can then move the model as far as it likes."


def median_notice(task: Task) -> str:
    """Return a warning for the creator of a task that allows such a round; otherwise ""."""
    if not _is_too_few(task, task.min_updates):
        return ""
    return f"{task.id} uses `median`, but its `min_updates` is {task.min_updates}. {_REASON} {_remedy(task)}"


def median_of_two(evidence: Evidence) -> Iterator[TaskProblem]:
    """Yield a problem if a task has had such rounds."""
    task = evidence.task
    if models := [model for model in evidence.models if _is_too_few(task, len(model.included))]:
        finding = f"The rule `median` had fewer than three updates in {rounds_of(models)}. {_REASON}"
        yield TaskProblem("median-of-two", (), finding, _remedy(task), is_current=models[-1] is evidence.models[-1])


def _is_too_few(task: Task, updates: int) -> bool:
    # Under masks, the rule compares groups, and no round is committed with too few of them.
    return task.aggregation.rule == "median" and task.masking is None and updates < task.aggregation.groups


def _remedy(task: Task) -> str:
    trainers = ", and at least three trainers in each round" if _is_too_few(task, task.k) else ""
    return f"To make rounds wait for a third update, create a task with `min_updates` set to 3{trainers}."
