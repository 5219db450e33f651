"""A task's problems: what the ledger shows of a member's mistake, and the next step.

Jobs, `Result`, `task show`, the task's page and /metrics all ask `task_problems`. To add a kind, write a function that
yields `TaskProblem`s from `Evidence`, and list it in `_FINDERS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from fabric_fl.ledger import FLLedger
from fabric_fl.reporting.problems.columns import column_order
from fabric_fl.reporting.problems.different_data import different_data
from fabric_fl.reporting.problems.evidence import Evidence
from fabric_fl.reporting.problems.examples import many_examples
from fabric_fl.reporting.problems.measurements import divergence, from_scores, misfit, worse_than_best
from fabric_fl.reporting.problems.median import median_of_two
from fabric_fl.reporting.problems.overlong import overlong, shortened
from fabric_fl.reporting.problems.problem import KINDS, TaskProblem
from fabric_fl.reporting.problems.updates import left_out

__all__ = [
    "KINDS",
    "METRIC_HELP",
    "Evidence",
    "TaskProblem",
    "current_by_kind",
    "is_explained",
    "read_problems",
    "task_problems",
]

METRIC_HELP = "Current problems of a running task, which `fabric-fl task show TASK` explains."

_FINDERS: tuple[Callable[[Evidence], Iterator[TaskProblem]], ...] = (
    left_out,
    shortened,
    overlong,
    many_examples,
    column_order,
    from_scores,
    misfit,
    divergence,
    worse_than_best,
    median_of_two,
)
_CAUSES = ("guard-shortened", "overlong", "column-order", "harmful", "misfit")
"""Each of these explains why members prefer their own updates, and says more than that their data seem to differ."""


def task_problems(evidence: Evidence) -> tuple[TaskProblem, ...]:
    """Return the problems that a task's records show. If several have the same command, only the last one keeps it."""
    problems = [problem for find in _FINDERS for problem in find(evidence)]
    kinds = [problem.kind for problem in problems]
    problems += (problem for problem in different_data(evidence) if not is_explained(problem, kinds))
    last = {problem.command: problem for problem in problems}
    return tuple(problem if last[problem.command] is problem else problem.without_command() for problem in problems)


def is_explained(problem: TaskProblem, kinds: Iterable[str]) -> bool:
    """Return whether a problem adds nothing for a user who knows of problems of these kinds."""
    return problem.kind == "data-differ" and any(kind in _CAUSES for kind in kinds)


def current_by_kind(problems: Iterable[TaskProblem]) -> dict[str, int]:
    """Return how many of the problems have not ended, for every kind, as /metrics shows them."""
    kinds = [problem.kind for problem in problems if problem.is_current]
    return {kind: kinds.count(kind) for kind in KINDS}


def read_problems(ledger: FLLedger, task: str) -> tuple[TaskProblem, ...]:
    """Read a task's records from the ledger, and return its problems.

    Raises:
        LedgerRefused: There is no such task.
    """
    ledger = ledger.tolerant()
    evidence = Evidence(ledger, ledger.task(task))
    evidence.catch_up(ledger, ledger.head(task))
    return task_problems(evidence)
