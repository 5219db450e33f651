"""The problem of a task that only the organisation concerned can see, because its own code causes it."""

from __future__ import annotations

from fabric_fl.learning.own_code.local_metrics import LocalMetrics
from fabric_fl.learning.own_code.start_check import ADVICE, finding
from fabric_fl.reporting.problems.problem import TaskProblem


def replaced_weights(organisation: str, log: LocalMetrics) -> TaskProblem:
    """Return the problem of an organisation whose log has rounds that have not started from the committed weights."""
    rounds = log.replaced_rounds()
    is_current = rounds[-1] >= log.last_update()
    return TaskProblem(
        "replaced-weights", (organisation,), finding(organisation, rounds), ADVICE, is_current=is_current
    )
