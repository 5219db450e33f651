"""Predict the held-out records with the global model, an organisation's own model and a trivial baseline."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Self

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation import ModelBlob
from fabric_fl.data import DataSpec
from fabric_fl.data.subject_ids import id_header_rank
from fabric_fl.data.values import Mask
from fabric_fl.jobs.tabular.comparison.local_baseline import Ridge
from fabric_fl.jobs.tabular.comparison.paired_test import Differences
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.metrics import targets_of, to_probabilities
from fabric_fl.learning.tabular.local_table import OwnTable
from fabric_fl.learning.trainer import Trainer, TrainingTask, abilities
from fabric_fl.learning.trainer_checks import validate_predictions

Float64 = npt.NDArray[np.float64]

HALF = 0.5
_GROUP_NOUNS: Mapping[int | None, str] = {0: "people", 1: "machines", 3: "machines"}
"""The noun for what a group column identifies, by `subject_ids.id_header_rank` of its header."""


@dataclass(frozen=True)
class HoldoutPredictions:
    """The true labels of the held-out records, and the predictions of the global model and two baselines.

    Labels and predictions have the shape `[records, outputs]`. For classification, the predictions are probabilities.

    Attributes:
        truth: The labels.
        common: The global model's predictions.
        own: The predictions of the model that was trained only on this organisation's data.
        guess: The trivial baseline's predictions: the mean label of the training records.
        classes: Whether the predictions are class probabilities.
        people: The index of each record's patient, from 0. A record without a known patient has its own index.
        who: The noun for the units that `people` counts: records, people, machines or groups.
    """

    truth: Float64
    common: Float64
    own: Float64
    guess: Float64
    classes: bool
    people: npt.NDArray[np.int64]
    who: str

    @classmethod
    def of(cls, trainer: Trainer, task: TrainingTask, common: ModelBlob, own: ModelBlob | Ridge) -> Self:
        """Predict a trainer's held-out records with the global model, the local model and a constant baseline.

        `common` is the global model, and `own` the model that was trained only on this organisation's data.

        Raises:
            DataError: There is no holdout, or the trainer returns no predictions for it (FL-DATA-HOLDOUT).
        """
        answers = abilities(trainer).holdout_answers
        if answers is None:
            raise DataError(
                f"{type(trainer).__name__} does not return predictions for its holdout",
                code="FL-DATA-HOLDOUT",
                remedy="Give it the method holdout_answers(task, model): it must return the model's prediction for "
                "each held-out example, and the labels.",
            )

        def predict(model: ModelBlob) -> tuple[Float64, Array]:
            raw, labels = validate_predictions(trainer, answers(task, model))
            return np.asarray(to_probabilities(task.loss, raw), np.float64).reshape(len(labels), -1), labels

        by_common, labels = predict(common)
        outputs = by_common.shape[1]
        truth = targets_of(task.loss, labels, outputs)
        training_truth, people, who = truth, np.arange(len(labels)), "records"
        table = abilities(trainer).table
        if type(table) is OwnTable and task.data is not None:  # Devices do not share their records.
            examples, kept = table.examples(task.data)
            training_truth = targets_of(task.loss, np.asarray(examples.y[:]), outputs)
            held = table.parts(DataSpec.from_text(task.data).schema)[1]
            if held is not None and held.schema.group is not None and len(held) == len(labels):
                people, who = held.by_group(), _GROUP_NOUNS.get(id_header_rank(held.schema.group.name), "groups")
        if isinstance(own, Ridge):
            assert kept is not None  # A `Ridge` is only ever fitted to a table.
            by_own = own.predict(kept.x[:])
        else:
            by_own, _ = predict(own)
        guess = np.broadcast_to(training_truth.mean(axis=0), truth.shape)
        return cls(truth, by_common, by_own, guess, "crossentropy" in task.loss, people, who)

    def __len__(self) -> int:
        return len(self.truth)

    def take(self, chosen: Mask) -> HoldoutPredictions:
        """Return the labels and predictions of the records that a mask selects."""
        _, people = np.unique(self.people[chosen], return_inverse=True)
        parts = {name: getattr(self, name)[chosen] for name in ("truth", "common", "own", "guess")}
        return replace(self, people=people, **parts)

    def right(self, predicted: Float64) -> Mask:
        """Return a mask of the records that `predicted` predicts correctly: the likeliest class, or every label."""
        if predicted.shape[1] == 1 or not self.one_class:
            return np.asarray(((predicted > HALF) == (self.truth > HALF)).all(axis=1))
        return np.asarray(predicted.argmax(axis=1) == self.truth.argmax(axis=1))

    @property
    def one_class(self) -> bool:
        """Whether each record has exactly one true class, in contrast to multi-label data."""
        return bool((self.truth.sum(axis=1) == 1).all())

    def differences(self) -> Differences:
        """Return held-out error sums for a paired comparison of the local model, global model and constant guess.

        The errors are squared errors. For classification, the result also counts each one's correct predictions.
        """
        own, common, guess = (
            ((predicted - self.truth) ** 2).sum(axis=1) for predicted in (self.own, self.common, self.guess)
        )
        sums = Differences.of(own, common, guess, self.people)
        if not self.classes:
            return sums
        right = [float(np.count_nonzero(self.right(predicted))) for predicted in (self.own, self.common, self.guess)]
        _, kinds = np.unique(self.truth, axis=0, return_inverse=True)
        fewest = len(self) - int(np.bincount(kinds.reshape(-1)).max())
        return replace(sums, right_own=right[0], right_common=right[1], right_guess=right[2], others=fewest)
