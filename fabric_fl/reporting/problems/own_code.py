"""The problems of a task that only the organisation concerned can see, because its own code causes them."""

from __future__ import annotations

from collections.abc import Iterator

from fabric_fl.learning.own_code import frozen_statistics, start_check
from fabric_fl.learning.own_code.local_metrics import LocalMetrics
from fabric_fl.reporting.problems.problem import TaskProblem


def problems_of_fit(organisation: str, log: LocalMetrics) -> Iterator[TaskProblem]:
    """Yield the problems that an organisation's log shows. They are current if its last update had them."""
    if rounds := log.replaced_rounds():
        finding, is_current = start_check.finding(organisation, rounds), rounds[-1] >= log.last_update()
        yield TaskProblem("replaced-weights", (organisation,), finding, start_check.ADVICE, is_current=is_current)
    if moved := log.frozen_statistics():
        number, array = moved
        finding, advice = frozen_statistics.finding(organisation, array), frozen_statistics.advice(array)
        yield TaskProblem("frozen-statistics", (organisation,), finding, advice, is_current=number >= log.last_update())
