"""What the common model and an organisation's own say of the records that nobody trained on."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Self

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation import ModelBlob
from fabric_fl.analyses.stats.paired_test import Differences
from fabric_fl.data import DataSpec
from fabric_fl.data.subject_ids import rank
from fabric_fl.data.values import Mask
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.metrics import to_probabilities, truth_of
from fabric_fl.learning.trainer import Trainer, TrainingTask, abilities
from fabric_fl.learning.trainer_checks import held_out
from fabric_fl.tabular.benefit.local_baseline import Ridge
from fabric_fl.tabular.local_table import OwnTable

Float64 = npt.NDArray[np.float64]

HALF = 0.5
_CALLED: Mapping[int | None, str] = {0: "patients", 1: "machines", 3: "machines"}
"""By how a column's header is ranked that tells them apart."""


@dataclass(frozen=True)
class HoldoutPredictions:
    """What both models say of the held-out records, `[records, outputs]`: chances where there are classes.

    Attributes:
        truth: What is true.
        common: What the common model says.
        own: What the own one says.
        guess: What the simplest guess says of each: the mean of the records that were trained on.
        classes: Whether these are chances, which add up to 1 if there are several.
        people: The number of the patient of each record, from 0; the record's own where nobody knows.
        who: What people are called: records, patients or machines.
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
        """Ask both models.

        Raises:
            DataError: There is no holdout, or the trainer does not tell what a model says of it (FL-DATA-HOLDOUT).
        """
        answers = abilities(trainer).holdout_answers
        if answers is None:
            raise DataError(
                f"{type(trainer).__name__} does not return predictions for its holdout",
                code="FL-DATA-HOLDOUT",
                remedy="Give it the method holdout_answers(task, model): it must return the model's prediction for "
                "each held-out example, and the labels.",
            )

        def said(model: ModelBlob) -> tuple[Float64, Array]:
            told, labels = held_out(trainer, answers(task, model))
            return np.asarray(to_probabilities(task.loss, told), np.float64).reshape(len(labels), -1), labels

        by_common, labels = said(common)
        outputs = by_common.shape[1]
        truth = truth_of(task.loss, labels, outputs)
        learnt, people, who = truth, np.arange(len(labels)), "records"
        table = abilities(trainer).table
        if type(table) is OwnTable and task.data is not None:  # devices keep theirs
            examples, kept = table.examples(task.data)
            learnt = truth_of(task.loss, np.asarray(examples.y[:]), outputs)
            held = table.parts(DataSpec.from_text(task.data).schema)[1]
            if held is not None and held.schema.group is not None and len(held) == len(labels):
                people, who = held.by_group(), _CALLED.get(rank(held.schema.group.name), "groups")
        if isinstance(own, Ridge):
            assert kept is not None  # it was fitted to the same table
            by_own = own.answers(kept.x[:])
        else:
            by_own, _ = said(own)
        guess = np.broadcast_to(learnt.mean(axis=0), truth.shape)
        return cls(truth, by_common, by_own, guess, "crossentropy" in task.loss, people, who)

    def __len__(self) -> int:
        return len(self.truth)

    def take(self, chosen: Mask) -> HoldoutPredictions:
        """Return what they say of these records."""
        _, people = np.unique(self.people[chosen], return_inverse=True)
        parts = {name: getattr(self, name)[chosen] for name in ("truth", "common", "own", "guess")}
        return replace(self, people=people, **parts)

    def right(self, said: Float64) -> Mask:
        """Return in which records a model is right: its likeliest class is the true one, or each of several answers."""
        if said.shape[1] == 1 or not self.one_class:
            return np.asarray(((said > HALF) == (self.truth > HALF)).all(axis=1))
        return np.asarray(said.argmax(axis=1) == self.truth.argmax(axis=1))

    @property
    def one_class(self) -> bool:
        return bool((self.truth.sum(axis=1) == 1).all())

    def differences(self) -> Differences:
        """Return the sums that say which model is nearer to the truth."""
        own, common, guess = (((said - self.truth) ** 2).sum(axis=1) for said in (self.own, self.common, self.guess))
        made = Differences.of(own, common, guess, self.people)
        if not self.classes:
            return made
        right = [float(np.count_nonzero(self.right(said))) for said in (self.own, self.common, self.guess)]
        _, kinds = np.unique(self.truth, axis=0, return_inverse=True)
        fewest = len(self) - int(np.bincount(kinds.reshape(-1)).max())
        return replace(made, right_own=right[0], right_common=right[1], right_guess=right[2], others=fewest)
