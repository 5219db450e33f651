"""Query a task's problems."""

from __future__ import annotations

from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.problems import TaskProblem, read_problems
from fabric_fl.web.queries.settlement_cache import until_next_model_or_settlement


@until_next_model_or_settlement
def problems_of(reading: Snapshot, task: str) -> tuple[TaskProblem, ...]:
    """Return a task's problems.

    Raises:
        LedgerRefused: There is no such task.
    """
    return read_problems(mirrored_ledger(reading), task)
