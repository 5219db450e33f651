"""Query the quality of a task's models: which is best, and on whose records they are worse."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.ledger.mirror.records import typed
from fabric_fl.reporting import best_model
from fabric_fl.reporting.model_quality import ModelQuality, outcome_of
from fabric_fl.web.queries.measurements import measurements
from fabric_fl.web.queries.problems import problems_of
from fabric_fl.web.queries.records import require_record
from fabric_fl.web.queries.settlement_cache import until_next_settlement
from fl_chaincode.records import Round, Task


@dataclass(frozen=True)
class TaskOutcome:
    """How good a task's models are.

    Attributes:
        outcome: Assessment based on the median of the validators' metrics.
        best: The number of the best model.
        later: How many models came after it, none of which was better.
        worse: Organisations on whose own records the newest model is worse than on the others'.
    """

    outcome: ModelQuality
    best: int
    later: int
    worse: tuple[str, ...]


def task_outcome(reading: Snapshot, task: dict[str, Any]) -> TaskOutcome | None:
    """Return how good a task's models are, which is best, and on whose records the newest is worse.

    Return None for an analysis, or before any model was measured.
    """
    spec = typed(Task, task)
    return None if kind_of(spec.model.kind).is_analysis else _assess_models(reading, spec.id)


@until_next_settlement
def _assess_models(reading: Snapshot, name: str) -> TaskOutcome | None:
    """Find a training task's best model, and on whose records the newest is worse; None if none was measured."""
    spec = require_record(reading, Task, name)
    settled = medians(reading, name)
    result = outcome_of(spec, settled, measurements(reading, name))
    if result is None:
        return None
    number, newest = (require_record(reading, Round, name, round_).j for round_ in (result.best, result.last))
    worse = tuple(who for problem in problems_of(reading, name) if problem.kind == "misfit" for who in problem.members)
    return TaskOutcome(result, number, newest - number, worse)


def number_to_use(reading: Snapshot, task: dict[str, Any]) -> int:
    """Return the number of a task's recommended model: that with the lowest measured loss, or else the newest."""
    return best_model.number_to_use(mirrored_ledger(reading), task["id"])


def medians(reading: Snapshot, task: str) -> dict[int, dict[str, int]]:
    """Return a task's metrics in millionths, by round: the medians of what the validators measured."""
    rounds = mirrored_ledger(reading).scores(task).rounds
    return {each.round: dict(each.settlement.metrics) for each in rounds if each.settlement and each.settlement.metrics}
