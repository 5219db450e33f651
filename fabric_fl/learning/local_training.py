"""Train a model on one organisation's data alone, without sending anything, as a baseline or a trial run."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.learning.trainer import Trainer, TrainingTask, training_seed
from fabric_fl.learning.trainer_checks import train_and_validate


@dataclass(frozen=True)
class AsInTask:
    """The chance and the rounding of an organisation's rounds in a task, so that a local model has the same.

    Attributes:
        seeds: The seed of each round.
        f: Updates are rounded to multiples of 2^-f.
        seed_key: The secret that lengthens these seeds, as in `TrainingTask`.
    """

    seeds: Sequence[int]
    f: int
    seed_key: int | None = field(default=None, repr=False)


def train_local_model(
    trainer: Trainer,
    task: TrainingTask,
    name: str,
    msp_id: str,
    initial: ModelBlob,
    times: int,
    like: AsInTask | None = None,
) -> ModelBlob:
    """Train and return a model on this organisation's data only, as a baseline for the global model.

    Args:
        trainer: The organisation's trainer.
        task: The task's training settings.
        name: ID of the task.
        msp_id: MSP ID of the organisation.
        initial: The task's initial model.
        times: Number of rounds to train.
        like: The seeds and the rounding to use. By default, the seeds are public and nothing is rounded.
    """
    model, task = initial, replace(task, is_alone=True, seed_key=None if like is None else like.seed_key)
    for number in range(1, times + 1):
        seed = training_seed(name, number, msp_id) if like is None else like.seeds[number - 1]
        delta, weights = train_and_validate(trainer, task.for_round(number), model, seed).delta, {}
        for tensor, array in model.tensors.items():
            change = np.asarray(delta[tensor], np.float64)
            if like is not None:
                change = np.ldexp(np.rint(np.ldexp(change, like.f)), -like.f)
            weights[tensor] = (np.asarray(array, np.float64) - change).astype(np.float32)
        model = ModelBlob(Tensors(weights))
    return model
