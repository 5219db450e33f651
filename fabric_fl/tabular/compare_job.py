"""Train a model on an organisation's own data only, compare it with a task's federated model, and save the result."""

from __future__ import annotations

import logging
from dataclasses import replace

from fabric_fl.jobs.context import OrganisationContext
from fabric_fl.jobs.journal import JournalError, make_folder
from fabric_fl.learning import DataError, TrainingTask
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.trainer import abilities
from fabric_fl.tabular.benefit.comparison import Comparison, compare_predictions
from fabric_fl.tabular.benefit.holdout_predictions import HoldoutPredictions
from fabric_fl.tabular.benefit.local_baseline import train_local_baseline

logger = logging.getLogger(__name__)


def compare(member: OrganisationContext, task: str, chosen: int) -> tuple[Comparison, HoldoutPredictions]:
    """Train a model on this organisation's data only, and compare it with the federated model on held-out records.

    A task numbers its committed models from 0, the initial one; `chosen` is the number of the model to compare. The
    comparison is saved in the organisation's private folder, and is returned together with the predictions on which it
    is based.
    """
    model = member.with_own_layers(member.model(task, chosen))
    if not kind_of(model.task.model.kind).holds_out:
        raise DataError(f"the models of {task} learn from all records: none are held out", code="FL-DATA-HOLDOUT")
    training, trainer = TrainingTask.from_spec(model.task), member.trainer_in(model.task)
    if kind_of(model.task.model.kind).own_code and abilities(trainer).holdout_answers is None:
        raise DataError(
            f"{task} is trained with your own code, whose predictions cannot be compared with labels",
            code="FL-DATA-HOLDOUT",
            remedy="Train a model on your data only, and measure it and `result.model` with your `evaluate`.",
        )
    # No noise is needed, because this model never leaves the organisation.
    local_task = replace(training, privacy=None)
    start = member.model(task, 0).weights
    own = train_local_baseline(trainer, local_task, task, member.msp_id, start, chosen)
    predictions = HoldoutPredictions.of(trainer, training, model.weights, own)
    comparison = compare_predictions(predictions, training, task, chosen, member.private)
    try:
        make_folder(member.private / task)
        comparison.keep(member.private)
    except (JournalError, OSError) as error:
        logger.warning("the comparison cannot be saved: %s", error)
    return comparison, predictions
