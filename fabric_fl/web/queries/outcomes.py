"""Query the quality of a task's models: which is best, and for which organisations the loss has risen."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from fabric_fl.aggregation.millionths import metric_values
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.ledger.mirror.records import typed
from fabric_fl.reporting import best_model
from fabric_fl.reporting.model_quality import Outcome, outcome
from fabric_fl.web.queries.records import records_under, require_record
from fabric_fl.web.queries.settlement_cache import until_next_settlement
from fl_chaincode.records import Opening, Round, Settlement, Task


@dataclass(frozen=True)
class TaskOutcome:
    """How good a task's models are.

    Attributes:
        outcome: Assessment based on the median of the validators' metrics.
        best: The number of the best model.
        later: How many models came after it, none of which was better.
        worse: Organisations on whose own records the newest model is worse than the first one.
    """

    outcome: Outcome
    best: int
    later: int
    worse: tuple[str, ...]


def task_outcome(reading: Snapshot, task: dict[str, Any]) -> TaskOutcome | None:
    """Return how good a task's models are, which is best, and for which organisations the loss has risen.

    Return None for an analysis, or before any model was measured.
    """
    spec = typed(Task, task)
    return None if kind_of(spec.model.kind).is_analysis else _assess_models(reading, spec.id)


@until_next_settlement
def _assess_models(reading: Snapshot, name: str) -> TaskOutcome | None:
    """Find a training task's best model, and the organisations for which the model has become worse.

    Worse means that the loss which the organisation measured is higher in the last measured round than in the first.
    Return None if no metrics have been measured.
    """
    spec = require_record(reading, Task, name)
    settled = medians(reading, name)
    result = outcome(spec.model.loss, spec.data, settled)
    if result is None:
        return None
    number, newest = (require_record(reading, Round, name, round_).j for round_ in (result.best, result.last))
    first, last = _validator_losses(reading, name, min(settled)), _validator_losses(reading, name, result.last)
    members = dict.fromkeys((*spec.validators, *spec.trainers))
    worse = tuple(msp_id for msp_id in members if msp_id in first and msp_id in last and last[msp_id] > first[msp_id])
    return TaskOutcome(result, number, newest - number, worse)


def number_to_use(reading: Snapshot, task: dict[str, Any]) -> int:
    """Return the number of a task's recommended model: that with the lowest measured loss, or else the newest."""
    return best_model.number_to_use(mirrored_ledger(reading), task["id"])


def medians(reading: Snapshot, task: str) -> dict[int, dict[str, int]]:
    """Return a task's metrics in millionths, by round: the medians of what the validators measured."""
    rounds = mirrored_ledger(reading).scores(task).rounds
    return {each.round: dict(each.settlement.metrics) for each in rounds if each.settlement and each.settlement.metrics}


def _validator_losses(reading: Snapshot, task: str, round_: int) -> dict[str, float]:
    scorers = require_record(reading, Settlement, task, round_).scorers
    openings = records_under(reading, Opening, task, round_)
    opened = {each.organisation: metric_values(each.metrics) for each in openings if each.organisation in scorers}
    return {msp_id: metrics["loss"] for msp_id, metrics in opened.items() if "loss" in metrics}
