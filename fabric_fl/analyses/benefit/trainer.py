"""The trainer and report of the benefit task, which compares a global model with locally trained models."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import fields
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.analyses import encoding
from fabric_fl.analyses.benefit.task import BITS, WIDTH, saved_sums
from fabric_fl.analyses.jobs.model_kind import committed_numbers
from fabric_fl.analyses.report import Report
from fabric_fl.jobs.tabular.comparison.paired_test import Differences
from fabric_fl.learning.privacy.keys import secret_bytes
from fabric_fl.learning.trainer import Trainer, TrainingTask, TrainResult


class BenefitTrainer:
    """A trainer whose update carries the organisation's sums of held-out prediction errors; it trains nothing.

    `fabric_fl.analyses.benefit.task.prepare` must have saved the sums.

    Args:
        trainer: The organisation's usual trainer, which is ignored.
        private: The organisation's private folder, which holds the sums.
    """

    def __init__(self, trainer: Trainer, private: Path) -> None:
        self._private = private

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        """Raise `DataError` unless the held-out errors of the federated and the local model were saved for sending."""
        saved_sums(self._private, task)

    def num_examples(self, _task: TrainingTask) -> int:
        """Return 1 as the update's aggregation weight, so that every organisation's update counts equally."""
        return 1

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        """Return a model update that carries sums of prediction errors to secure aggregation; nothing is trained.

        Each sum is split into base-256 digits, which averaging preserves exactly; `secret` randomises them but not
        the sum. They are negated, because aggregation subtracts the mean update from the all-zero model.
        """
        totals = encoding.steps(np.array(saved_sums(self._private, task), np.float64), BITS)
        secret = secret_bytes(self._private, seed, (WIDTH - 1) * len(totals)).reshape(len(totals), -1)
        (name,) = model.tensors.names
        return TrainResult(Tensors({name: -encoding.digits(totals, WIDTH, secret)}), 1)

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        """Return no metrics: a task that only sums held-out errors has no model to evaluate."""
        return {}

    def close(self) -> None:
        """Do nothing, because this trainer holds no resources."""


def differences_of(task: TrainingTask, model: ModelBlob) -> Differences:
    """Return the models' held-out errors, summed over all organisations, from the result of a benefit task.

    A benefit task compares the global model with local models. Its committed `model` encodes the sums as weights.

    Raises:
        StudyError: Nothing was committed yet (FL-MODEL-EMPTY).
    """
    organisations = int(json.loads(task.architecture)["organisations"])
    totals = encoding.totals(committed_numbers(model), organisations, WIDTH)
    return Differences(*encoding.from_steps(totals, BITS).tolist())


def benefit_report(task: TrainingTask, model: ModelBlob) -> Report:
    """Return a report that compares the global model with local models and a constant prediction.

    Its table has the mean squared error and any accuracy of each, over all organisations' held-out records. `model` is
    the committed result of the follow-up task that summed these errors.
    """
    sums = differences_of(task, model)
    organisations = int(json.loads(task.architecture)["organisations"])
    if not sums.records:
        return Report("The benefit is not known, because no organisation has held out enough records.", (), (), ())
    records = list(_rows(sums))
    return Report(
        title=sentence(sums, organisations),
        header=("", "squared error", *(["right"] if sums.right_common else [])),
        lines=[
            (row["model"], f"{row['error']:.4f}", *([f"{row['right']:.1%}"] if sums.right_common else []))
            for row in records
        ],
        records=records,
        facts={field.name: getattr(sums, field.name) for field in fields(sums)},
        notes=(
            "All three were tested on the same held-out records.",
            "The simplest guess is each organisation's own average, or its commonest outcome.",
        ),
    )


def sentence(sums: Differences, organisations: int) -> str:
    """Return a sentence that compares the global model's held-out error with that of organisations' local models."""
    comparison = sums.sentence("those of their own models", "records")
    return f"{sums.records:,.0f} held-out records of {organisations} organisations: {comparison}"


def _rows(sums: Differences) -> Iterator[Mapping[str, Any]]:
    """Yield one report row each for the global model, the local models and a constant prediction.

    A row has the mean squared error and the accuracy on the held-out records.
    """
    for name, error, right in (
        ("common model", sums.common, sums.right_common),
        ("own models", sums.own, sums.right_own),
        ("simplest guess", sums.guess, sums.right_guess),
    ):
        yield {"model": name, "error": error / sums.records, "right": right / sums.records}
