"""A task's problems: what the ledger shows of a member's mistake, and the next step.

Jobs, `Result`, `task show`, the task's page and /metrics all ask `task_problems`. To add a kind, write a function that
yields `TaskProblem`s from `Evidence`, and list it in `_FINDERS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from fabric_fl.ledger import FLLedger
from fabric_fl.reporting.problems.evidence import Evidence
from fabric_fl.reporting.problems.overlong import overlong
from fabric_fl.reporting.problems.problem import KINDS, TaskProblem
from fabric_fl.reporting.problems.updates import left_out

__all__ = ["KINDS", "Evidence", "TaskProblem", "read_problems", "task_problems"]

_FINDERS: tuple[Callable[[Evidence], Iterator[TaskProblem]], ...] = (left_out, overlong)


def task_problems(evidence: Evidence) -> tuple[TaskProblem, ...]:
    """Return the problems that a task's records show."""
    return tuple(problem for find in _FINDERS for problem in find(evidence))


def read_problems(ledger: FLLedger, task: str) -> tuple[TaskProblem, ...]:
    """Read a task's records from the ledger, and return its problems.

    Raises:
        LedgerRefused: There is no such task.
    """
    ledger = ledger.tolerant()
    evidence = Evidence(ledger, ledger.task(task))
    evidence.catch_up(ledger, ledger.head(task))
    return task_problems(evidence)
