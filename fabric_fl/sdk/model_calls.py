"""Evaluate a committed model, predict with it and compare it, with the trainer and data of the organisation's task."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from fabric_fl.jobs.context import OrganisationContext
from fabric_fl.learning import TrainingTask
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import LedgerRefused
from fabric_fl.models import CommittedModel
from fabric_fl.reporting.best_model import number_to_use
from fabric_fl.reporting.target_scale import as_published, target_scale
from fabric_fl.sdk import inference
from fabric_fl.sdk.native_model import ModelUse
from fabric_fl.sdk.own_trainers import OwnTrainers

if TYPE_CHECKING:
    from fabric_fl.jobs.tabular.comparison.metric_comparison import MetricComparison
    from fabric_fl.jobs.tabular.comparison.table_comparison import Comparison


def evaluate(
    member: OrganisationContext,
    trainers: OwnTrainers,
    model: CommittedModel,
    data: Any,
    task: str | None,
    options: Mapping[str, Any],
) -> dict[str, float]:
    """Return a model's metrics on `data`, or on the holdout of a task. See `Participant.evaluate`."""
    if data is not None or options:
        with trainers.measuring(model, data, options, task) as own:
            metrics = own.metrics()
    else:
        weights = member.with_own_layers(model).weights
        training = replace(TrainingTask.from_spec(model.task), stays_local=True)
        with trainers.part_in(task) as part:
            measured = part.trainer_in(model.task).evaluate(training, weights)
        metrics = as_published(model.task, measured)
    scale = target_scale(model.task)
    return metrics if scale is None else metrics | scale.conversions(metrics)


def predict(
    member: OrganisationContext, trainers: OwnTrainers, model: CommittedModel, record: Any, task: str | None
) -> Any:
    """Return a model's predictions for records that are read as in a task. See `Participant.predict`."""
    own = member.with_own_layers(model)
    if task is not None and task not in trainers.earlier_uses:
        trainers.require_part(task)
    readings = [trainers.use_in(task or model.task.id).reading]
    if task is None and (latest := ModelUse.of(trainers.latest.trainer).reading) not in readings:
        readings.append(latest)
    return inference.predictions(own, record, readings, partial(trainers.module_builder(model.task, task), own))


def compare_with_local(
    member: OrganisationContext, trainers: OwnTrainers, task: str, number: int | None
) -> Comparison | MetricComparison:
    """Return how a task's model compares with one that only this organisation trains. See `Participant.compare`."""
    chosen = number_to_use(member.ledger, task) if number is None else number
    if not chosen:
        raise LedgerRefused("FL-MODEL-UNKNOWN", f"{task} has no global model yet")
    from fabric_fl.jobs.tabular.comparison.job import compare, compare_own_code

    with trainers.part_in(task if task in trainers.by_task else None) as part:
        has_fit = part.trainer_options.get("model") is not None and not trainers.is_loop(part.trainer_options)
        if has_fit and task in trainers.by_task and kind_of(member.ledger.task(task).model.kind).own_code:
            return compare_own_code(part, task, chosen)
        return compare(part, task, chosen)[0]
