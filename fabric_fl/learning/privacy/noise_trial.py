"""Would a model with so much noise learn anything? An organisation tries it on its own records, which costs nothing.

It trains alone for all rounds. Each of n organisations adds noise of its own, and the mean of their updates has less of
it by the square root of n: so much is added here. The model is judged on held-out records beside the simplest guess.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from decimal import Decimal

import numpy as np

from fabric_fl.aggregation import ModelBlob
from fabric_fl.data import DataSpec
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError, TrainingError
from fabric_fl.learning.local_training import train_alone
from fabric_fl.learning.metrics import Answers
from fabric_fl.learning.trainer import Trainer, TrainingTask, abilities
from fabric_fl.learning.trainer_checks import held_out

_TIMES = 3
"""So often a rehearsal is in vain before people are told: chance may spoil one."""


@dataclass(frozen=True)
class BaselineComparison:
    """A model beside the simplest guess, which says the same of every record.

    Attributes:
        records: How many were held out.
        loss: The model's.
        guess: That of the guess: the share of each answer, or the average.
    """

    records: int
    loss: float
    guess: float

    @property
    def is_better(self) -> bool:
        """Return whether the model tells more than the guess. That it is right more often may be chance."""
        return self.loss < self.guess

    def __str__(self) -> str:
        return f"on {self.records} held-out records its loss is {self.loss:.3g}, and that of the guess {self.guess:.3g}"


def worth_of(trainer: Trainer, task: TrainingTask, model: ModelBlob) -> BaselineComparison | None:
    """Return what a model is worth on the trainer's held-out records; None where that cannot be told.

    Args:
        trainer: The organisation's.
        task: What it has to know of the task.
        model: Any model of the task.
    """
    answers = abilities(trainer).holdout_answers
    if answers is None or (task.data is not None and DataSpec.from_text(task.data).policy is not None):
        return None
    try:
        said, labels = held_out(trainer, answers(task, model))
        loss = float(trainer.evaluate(task, model)["loss"])
    except DataError:  # there is no holdout
        return None
    if task.loss == "mean_squared_error":
        return BaselineComparison(len(labels), loss, float(np.asarray(labels, np.float64).var(axis=0).mean()))
    if "crossentropy" not in task.loss:
        return None
    judged = Answers(task.loss, said, labels)
    if judged.true.ndim > 1:  # several labels an example
        return None
    counts = np.unique(judged.true, return_counts=True)[1]
    return BaselineComparison(len(labels), loss, _entropy(counts / counts.sum()))


def rehearse_noise(
    trainer: Trainer, task: TrainingTask, name: str, msp_id: str, initial: ModelBlob, *, rounds: int, organisations: int
) -> BaselineComparison | None:
    """Return what came of the last rehearsal, of a few if none was better than a guess; None where that cannot be told.

    Args:
        trainer: The organisation's.
        task: What it has to know of the task, which asks for noise.
        name: The task's id.
        msp_id: The organisation.
        initial: The task's initial model.
        rounds: How many the task has.
        organisations: How many train in each.
    """
    if worth_of(trainer, task, initial) is None:
        return None
    assert task.privacy is not None
    less = (Decimal(task.privacy.noise) / Decimal(organisations).sqrt()).quantize(Decimal("0.001"))
    alone = replace(task, privacy=replace(task.privacy, noise=f"{less:f}"))
    worth = None
    for _ in range(_TIMES):
        try:
            worth = worth_of(trainer, task, train_alone(trainer, alone, name, msp_id, initial, rounds))
        except TrainingError:  # it diverged
            continue
        if worth is not None and worth.is_better:
            break
    return worth


def _entropy(shares: Array) -> float:
    return float(-(shares * np.log(shares)).sum())
