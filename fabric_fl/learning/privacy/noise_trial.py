"""Trial run of DP-SGD on local data, to see whether a model can learn with a task's noise. Nothing is sent.

The organisation trains locally for all rounds. The mean of n independently noised updates has less noise by a factor of
√n, so the trial divides the noise by √n. The model is compared with a constant prediction on held-out records.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from decimal import Decimal

import numpy as np

from fabric_fl.aggregation import ModelBlob
from fabric_fl.data import DataSpec
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError, TrainingError
from fabric_fl.learning.local_training import train_local_model
from fabric_fl.learning.metrics import Classification
from fabric_fl.learning.trainer import Trainer, TrainingTask, abilities
from fabric_fl.learning.trainer_checks import validate_predictions

_MAX_TRIALS = 3
"""Number of failed trials before the user is warned, because a single one may fail by chance."""


@dataclass(frozen=True)
class BaselineComparison:
    """A model's held-out loss beside that of a baseline, which predicts the same for every record.

    Attributes:
        records: Number of held-out records.
        loss: The model's loss.
        guess: The loss of the baseline, which predicts the class frequencies or the mean.
    """

    records: int
    loss: float
    guess: float

    @property
    def is_better(self) -> bool:
        """Whether the model's held-out loss is lower than that of always making the same prediction.

        Accuracy is not compared, because a higher accuracy could be due to chance.
        """
        return self.loss < self.guess

    def __str__(self) -> str:
        return f"on {self.records} held-out records its loss is {self.loss:.3g}, and that of the guess {self.guess:.3g}"


def compare_with_baseline(trainer: Trainer, task: TrainingTask, model: ModelBlob) -> BaselineComparison | None:
    """Compare a model's held-out loss with that of a constant prediction; None if that is not possible.

    Args:
        trainer: The organisation's trainer.
        task: The task's training settings.
        model: Any model of the task.
    """
    answers = abilities(trainer).holdout_answers
    if answers is None or (task.data is not None and DataSpec.from_text(task.data).policy is not None):
        return None
    try:
        predictions, labels = validate_predictions(trainer, answers(task, model))
        loss = float(trainer.evaluate(task, model)["loss"])
    except DataError:  # there is no holdout
        return None
    if task.loss == "mean_squared_error":
        return BaselineComparison(len(labels), loss, float(np.asarray(labels, np.float64).var(axis=0).mean()))
    if "crossentropy" not in task.loss:
        return None
    judged = Classification(task.loss, predictions, labels)
    if judged.true.ndim > 1:  # several labels an example
        return None
    counts = np.unique(judged.true, return_counts=True)[1]
    return BaselineComparison(len(labels), loss, _entropy(counts / counts.sum()))


def run_noise_trial(
    trainer: Trainer, task: TrainingTask, name: str, msp_id: str, initial: ModelBlob, *, rounds: int, organisations: int
) -> BaselineComparison | None:
    """Train locally with the task's privacy noise, up to three times, until a model beats a constant prediction.

    Return the last comparison, or None if none could be made.

    Args:
        trainer: The organisation's trainer.
        task: The task's training settings, with `privacy`.
        name: ID of the task.
        msp_id: MSP ID of the organisation.
        initial: The task's initial model.
        rounds: Number of rounds in the task.
        organisations: Number of organisations that train in each round.
    """
    if compare_with_baseline(trainer, task, initial) is None:
        return None
    assert task.privacy is not None
    reduced_noise = (Decimal(task.privacy.noise) / Decimal(organisations).sqrt()).quantize(Decimal("0.001"))
    local_task = replace(task, privacy=replace(task.privacy, noise=f"{reduced_noise:f}"))
    comparison = None
    for _ in range(_MAX_TRIALS):
        try:
            comparison = compare_with_baseline(
                trainer, task, train_local_model(trainer, local_task, name, msp_id, initial, rounds)
            )
        except TrainingError:  # it diverged
            continue
        if comparison is not None and comparison.is_better:
            break
    return comparison


def _entropy(shares: Array) -> float:
    """Return the Shannon entropy of class proportions, in nats: the loss of always predicting them."""
    return float(-(shares * np.log(shares)).sum())
