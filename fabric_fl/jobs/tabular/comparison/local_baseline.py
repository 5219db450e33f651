"""Train the model that an organisation would have with only its own records, as a baseline for the global one.

It is the task's network, or a ridge regression if that is better in five-fold cross-validation on the training records:
a network that was designed for many organisations learns little from the records of a small one.

References:
    le Cessie and van Houwelingen 1992, Ridge Estimators in Logistic Regression.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob
from fabric_fl.data import DataSpec
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.examples import Examples
from fabric_fl.learning.errors import LearningError
from fabric_fl.learning.local_training import AsInTask, train_local_model
from fabric_fl.learning.metrics import squared_errors, targets_of
from fabric_fl.learning.registry import make_trainer
from fabric_fl.learning.tabular.local_table import OwnTable
from fabric_fl.learning.trainer import Trainer, TrainingTask, abilities
from fabric_fl.learning.trainer_checks import validate_predictions

logger = logging.getLogger(__name__)

_FOLDS = 5
_MAX_CV_RECORDS = 20_000  # Cross-validation uses at most this many records.
_PENALTY = 1.0
_MAX_ITERATIONS, _TOLERANCE = 25, 1e-8
_MAX_STEP = 4.0  # The largest change of a coefficient in one Newton step.
_JITTER = 1e-9  # This keeps the matrix invertible if columns are collinear.


def local_trainer(kind: str, data: Any, holdout: Any) -> Trainer:
    """Create a trainer for a model that learns from this organisation's data only, and is never shared.

    `kind` names the type of model, `data` is the training data, and `holdout` the held-out data. The trainer runs in
    this process.
    """
    trainer = make_trainer(kind, data, holdout)
    if (stay_in_process := abilities(trainer).stay_in_process) is not None:
        stay_in_process()
    return trainer


@dataclass(frozen=True)
class Ridge:
    """A ridge regression: logistic for classes, and linear for numbers.

    Attributes:
        weights: The coefficients `[1 + columns, outputs]`; the first row is the intercept.
        classes: Whether it predicts class probabilities.
    """

    weights: Array
    classes: bool

    @classmethod
    def fit(cls, examples: Examples, loss: str, outputs: int) -> Ridge:
        """Fit the regression. Several classes get one regression each, of that class against all others."""
        classes = "crossentropy" in loss
        x = np.column_stack([np.ones(len(examples)), np.asarray(examples.x[:], np.float64)])
        truth = targets_of(loss, np.asarray(examples.y[:]), outputs)
        return cls(np.column_stack([_fit_ridge(x, column, classes=classes) for column in truth.T]), classes)

    def predict(self, x: Array) -> Array:
        """Return the predicted probabilities or numbers for features `[n, columns]`."""
        linear = np.column_stack([np.ones(len(x)), np.asarray(x, np.float64)]) @ self.weights
        if not self.classes:
            return np.asarray(linear)
        probabilities = 0.5 * (1 + np.tanh(0.5 * linear))
        return np.asarray(
            probabilities if probabilities.shape[1] == 1 else probabilities / probabilities.sum(axis=1, keepdims=True)
        )


def _fit_ridge(x: Array, y: Array, *, classes: bool) -> Array:
    """Return the ridge coefficients for one column of labels, by Newton's method with a limited step size."""
    penalty = np.append(0.0, np.full(x.shape[1] - 1, _PENALTY))
    beta = np.zeros(x.shape[1])
    for _ in range(_MAX_ITERATIONS if classes else 1):
        mean = 0.5 * (1 + np.tanh(0.5 * (x @ beta))) if classes else x @ beta
        weight = mean * (1 - mean) if classes else np.ones(len(x))
        matrix = (x * weight[:, np.newaxis]).T @ x + np.diag(penalty + _JITTER)
        step = np.linalg.solve(matrix, x.T @ (y - mean) - penalty * beta)
        largest = float(np.abs(step).max())
        beta = beta + step * (_MAX_STEP / max(_MAX_STEP, largest) if classes else 1.0)
        if largest < _TOLERANCE:
            break
    return beta


def train_local_baseline(
    trainer: Trainer,
    task: TrainingTask,
    name: str,
    msp_id: str,
    initial: ModelBlob,
    times: int,
    like: AsInTask | None = None,
) -> ModelBlob | Ridge:
    """Train a model on this organisation's data only, as the baseline with which the global model is compared.

    It is the task's network or a ridge regression, whichever is better in cross-validation. If the data is not a table,
    it is always the network. The arguments are those of `train_local_model`.
    """
    ridge = _better_ridge(trainer, task, name, msp_id, initial, times)
    return train_local_model(trainer, task, name, msp_id, initial, times, like) if ridge is None else ridge


def _better_ridge(
    trainer: Trainer, task: TrainingTask, name: str, msp_id: str, initial: ModelBlob, times: int
) -> Ridge | None:
    """Return a local ridge regression if it beats the task's network in cross-validation; otherwise None."""
    table = abilities(trainer).table
    if type(table) is not OwnTable or task.data is None:  # Devices do not share their records.
        return None
    examples, _ = table.examples(task.data)
    # All records of a patient are in the same fold.
    people = table.parts(DataSpec.from_text(task.data).schema)[0].by_group()
    folds = np.random.default_rng(0).permutation(int(people.max()) + 1)[people] % _FOLDS
    folds[_MAX_CV_RECORDS:] = _FOLDS  # This number belongs to no fold, so cross-validation skips these records.
    network = ridge = 0.0
    try:
        for fold in range(_FOLDS):
            rest, left = examples.only((folds != fold) & (folds < _FOLDS)), examples.only(folds == fold)
            other = local_trainer(task.kind, (rest.x, rest.y), (left.x, left.y))
            try:
                model = train_local_model(other, task, name, msp_id, initial, times)
                predict = abilities(other).holdout_answers
                assert predict is not None  # All trainers that read tables have it.
                predictions, labels = validate_predictions(other, predict(task, model))
            finally:
                other.close()
            outputs = predictions.reshape(len(labels), -1).shape[1]
            truth = targets_of(task.loss, labels, outputs)
            network += float(squared_errors(task.loss, predictions, labels).sum())
            ridge += float(((Ridge.fit(rest, task.loss, outputs).predict(left.x[:]) - truth) ** 2).sum())
    except (LearningError, np.linalg.LinAlgError) as error:  # For example, there are too few records for five folds.
        logger.info("the own model is the task's network: %s", error)
        return None
    return Ridge.fit(examples, task.loss, outputs) if ridge < network else None
