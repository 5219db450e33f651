"""Train a model on an organisation's own data only, compare it with a task's global model, and save the result."""

from __future__ import annotations

import logging
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import cast

from fabric_fl.jobs.context import Participation
from fabric_fl.jobs.journal import JournalError, make_folder
from fabric_fl.jobs.tabular.comparison.holdout_predictions import HoldoutPredictions
from fabric_fl.jobs.tabular.comparison.local_baseline import train_local_baseline
from fabric_fl.jobs.tabular.comparison.metric_comparison import GROUPS, MetricComparison
from fabric_fl.jobs.tabular.comparison.table_comparison import Comparison, compare_predictions
from fabric_fl.learning import DataError, TrainingTask
from fabric_fl.learning.local_training import AsInTask, train_local_model
from fabric_fl.learning.own_code.fit_trainer import FitTrainer
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.trainer import abilities
from fabric_fl.notices import warn
from fabric_fl.reporting.history import stored_models
from fl_chaincode.records import Task

logger = logging.getLogger(__name__)


def compare(part: Participation, task: str, chosen: int) -> tuple[Comparison, HoldoutPredictions]:
    """Train a model on this organisation's data only, and compare it with the global model on held-out records.

    A task numbers its committed models from 0, the initial one; `chosen` is the number of the model to compare. The
    comparison is saved in the organisation's private folder, and is returned together with the predictions on which it
    is based.
    """
    model = part.organisation.with_own_layers(part.organisation.model(task, chosen))
    if not kind_of(model.task.model.kind).holds_out:
        raise DataError(f"the models of {task} learn from all records: none are held out", code="FL-DATA-HOLDOUT")
    training, trainer = TrainingTask.from_spec(model.task), part.trainer_in(model.task)
    if kind_of(model.task.model.kind).own_code and abilities(trainer).holdout_answers is None:
        raise DataError(
            f"{task} is trained with your own code, and only a `fit` with `evaluate` can be compared",
            code="FL-DATA-HOLDOUT",
            remedy=f"Call `train({task!r}, data, holdout=…, model=…, fit=…, evaluate=…)` first, which trains nothing "
            "in an ended task. A client or a loop cannot be compared.",
        )
    # No noise is needed, because this model never leaves the organisation.
    local_task = replace(training, privacy=None)
    start = part.organisation.model(task, 0).weights
    own = train_local_baseline(trainer, local_task, task, part.msp_id, start, chosen, _as_in(part, model.task))
    predictions = HoldoutPredictions.of(trainer, training, model.weights, own)
    comparison = compare_predictions(predictions, training, task, chosen, part.private)
    try:
        make_folder(part.private / task)
        comparison.keep(part.private)
    except (JournalError, OSError) as error:
        warn(logger, "FL-WARN-PRIVATE-FOLDER", "the comparison cannot be saved: %s", error)
    return comparison, predictions


def compare_own_code(part: Participation, task: str, chosen: int) -> MetricComparison:
    """Let the organisation's `fit` train on its data only, and measure that model and model `chosen` by `evaluate`.

    Raises:
        DataError: There is no holdout, or no `evaluate` (FL-DATA-HOLDOUT).
    """
    model, trainer = (
        part.organisation.with_own_layers(part.organisation.model(task, chosen)),
        cast("FitTrainer", part.trainer),
    )
    training = replace(TrainingTask.from_spec(model.task), evaluation_seed=0)
    records = trainer.holdout_examples(training, model.weights)
    common = trainer.metrics_without_groups(training, model.weights, GROUPS)
    start, like = part.organisation.model(task, 0).weights, _as_in(part, model.task)
    if training.privacy is not None:
        warn(
            logger,
            "FL-WARN-COMPARISON",
            "your `fit` adds the noise of %s to the local model, too, which favours the global model",
            task,
        )
    with tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder, trainer.alone(Path(folder), start) as alone:
        alone.check(training, start)
        local = train_local_model(alone, training, task, part.msp_id, start, chosen, like)
        own = alone.metrics_without_groups(training, local, GROUPS)
    return MetricComparison.of(task, chosen, records, common, own, trainer.holdout_events())


def _as_in(part: Participation, task: Task) -> AsInTask:
    """Return the seeds with which the organisation's job trains for each of a task's models, and the rounding."""
    seeds = part.organisation.seeds.get(task.id) or part.job(task.id).seeds
    rounds = sorted((model.j, model.round) for model in stored_models(part.ledger, task.id) if model.j)
    return AsInTask([seeds.training(j, number) for j, number in rounds], task.quantisation.f, seeds.key)
