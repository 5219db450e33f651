"""Measure a committed model on other records: in one organisation, or in all of them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from numbers import Real
from typing import Any

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.context import OrganisationContext
from fabric_fl.learning import DataError, ModelDescription, ModelError, TrainingTask
from fabric_fl.learning.errors import OptionError
from fabric_fl.learning.evaluation_task import EvaluatedModel
from fabric_fl.learning.factory import trainer_for_task
from fabric_fl.learning.measured_trainer import MeasuredTrainer
from fabric_fl.learning.metrics import check_metrics
from fabric_fl.learning.own_code.base import OwnCodeTrainer
from fabric_fl.learning.own_code.models import SharedModel, copy_of
from fabric_fl.learning.own_code.site import Site
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.trainer import abilities
from fabric_fl.learning.trainer_checks import evaluate_and_validate
from fabric_fl.models import CommittedModel
from fabric_fl.reporting.history import history_row
from fabric_fl.sdk.history import History, OrganisationMetrics
from fabric_fl.sdk.joint_task import JointTask, of_zeros
from fl_chaincode.records import MASKING, MaskingSpec, Task

_FOR_MEASURING = ("model", "evaluate", "loss", "reading", "allow", "device")
"""The options of an earlier `train` that also hold for other records."""


def measure(
    member: OrganisationContext,
    committed: CommittedModel,
    data: Any,
    options: Mapping[str, Any],
    earlier: Mapping[str, Any],
    site: Callable[[], Site],
) -> tuple[dict[str, float], int | None]:
    """Return a model's metrics on these data, and the number of examples if it is known. Nothing is sent or stored.

    Args:
        member: The organisation.
        committed: The model.
        data: The records, in a form that `train` takes as its holdout; None if a `client` has them.
        options: Options of `train`, such as `model` and `evaluate`.
        earlier: The options with which the organisation has trained this model, which complete them.
        site: Returns the `Site` for the user's own code.
    """
    task, kind = committed.task, kind_of(committed.task.model.kind)
    if kind.adapter or not kind.holds_out:
        raise ModelError(
            f"{task.id} is a task of the kind {task.model.kind}, which has no trained model to evaluate",
            code="FL-MODEL-KIND",
            remedy="For an analysis that predicts, see `fabric-fl models check --help`.",
        )
    if isinstance(data, Real) or (data is None and "client" not in options):
        raise DataError(f"the data are {data!r}", code="FL-DATA-EMPTY", remedy="Pass the records themselves.")
    if "client" not in options:
        options = {name: earlier[name] for name in _FOR_MEASURING if earlier.get(name) is not None} | dict(options)
        if kind.own_code and not {"model", "evaluate"} <= options.keys():
            raise OptionError(
                f"{task.id} holds only weights, so measuring them needs your model and your `evaluate`",
                remedy="Pass `evaluate=`, and your model: as `build=` to `evaluate`, or as `model=` to "
                "`evaluate_everywhere`. After `train`, those of that call are used.",
            )
    if (model := options.get("model")) is not None:  # The user's own object may be in the middle of training.
        options = {**options, "model": copy_of(model.model if isinstance(model, SharedModel) else model)}
    training, weights = TrainingTask.from_spec(task), member.with_own_layers(committed).weights
    with closing(trainer_for_task(task, None if kind.own_code else data, data, options, site)) as trainer:
        if isinstance(trainer, OwnCodeTrainer):
            metrics = trainer.all_metrics(training, weights)
        else:
            metrics = dict(evaluate_and_validate(trainer, training, weights))
        count = abilities(trainer).holdout_examples
        return metrics, None if count is None else count(training, weights)


def evaluate_everywhere(
    call: JointTask,
    committed: CommittedModel,
    metrics: Sequence[str],
    measured: Callable[[CommittedModel], tuple[dict[str, float], int | None]],
) -> OrganisationMetrics:
    """Measure a model with `measured`, publish the metrics in this call's task, and return all organisations'."""
    source = committed.task
    if isinstance(metrics, str):
        raise OptionError(f"`metrics` is the text {metrics!r}", remedy=f"Give a list of names, such as [{metrics!r}].")
    if kind_of(source.model.kind).metrics:
        check_metrics(source.model.loss, list(metrics))
    names = sorted({*TrainingTask.from_spec(source).metrics, *metrics} - {"loss", "accuracy"})
    # With these settings, the trainer computes the named metrics, and rejects any that masks could not round.
    settings = replace(source, metrics=tuple(names), masking=MaskingSpec(1, MASKING) if call.masking else None)
    own, examples = measured(replace(committed, task=settings))
    if missing := [name for name in names if name not in own]:
        call.member.notify(f"Your organisation has measured no {', '.join(missing)} for {call.id}.")
    evaluated = EvaluatedModel(source.id, committed.number, committed.digest)

    def describe(existing: Task | None, _organisations: int) -> ModelDescription:
        if existing is not None and (other := EvaluatedModel.from_text(existing.model.architecture)) != evaluated:
            raise call.conflict(f"evaluates model {other.number} of {other.task}")
        return of_zeros(call.kind, evaluated.to_text(), 1)

    task = call.open(lambda: (*source.trainers, *source.validators), describe, metrics=names or None)
    if call.member.outage.call_with_retry(lambda: call.member.ledger.status(task.id)).finished:
        call.member.notify(f"{task.id} had already ended, so its metrics come from the data of the earlier calls.")
    published = {name: value for name, value in own.items() if name in ("loss", "accuracy", *names)}
    call.run(task, MeasuredTrainer(published, examples))
    row = call.member.outage.call_with_retry(lambda: history_row(call.member.ledger, task.id, 1))
    if not row.get("validators"):
        raise FabricFLError(
            f"the metrics of {task.id} have not been published yet",
            code="FL-NOTEBOOK-METRIC",
            remedy="Repeat the call in every organisation whose job has stopped, and then in yours.",
        )
    return History([row | {"model": committed.number}], task).by_organisation()
