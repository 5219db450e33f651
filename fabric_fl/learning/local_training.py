"""Train a model on one organisation's data alone, without sending anything, as a baseline or a trial run."""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.learning.trainer import Trainer, TrainingTask, training_seed
from fabric_fl.learning.trainer_checks import train_and_validate


def train_local_model(
    trainer: Trainer, task: TrainingTask, name: str, msp_id: str, initial: ModelBlob, times: int
) -> ModelBlob:
    """Train and return a model on this organisation's data only, as a baseline for the federated model.

    Args:
        trainer: The organisation's trainer.
        task: The task's training settings.
        name: ID of the task.
        msp_id: MSP ID of the organisation.
        initial: The task's initial model.
        times: Number of rounds to train.
    """
    model, task = initial, replace(task, is_alone=True)
    for number in range(1, times + 1):
        delta = train_and_validate(trainer, task.for_round(number), model, training_seed(name, number, msp_id)).delta
        weights = {
            tensor: (np.asarray(array, np.float64) - np.asarray(delta[tensor], np.float64)).astype(np.float32)
            for tensor, array in model.tensors.items()
        }
        model = ModelBlob(Tensors(weights))
    return model
