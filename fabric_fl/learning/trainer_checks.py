"""Validate what a trainer's methods return, right after the call, so that errors reach the trainer's author."""

from __future__ import annotations

import logging
import math
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.aggregation.millionths import ERROR_METRICS
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.delta import align_to_weights
from fabric_fl.learning.errors import DataError, LearningError, TrainerError
from fabric_fl.learning.interruption import raise_if_interrupted
from fabric_fl.learning.trainer import PausedRound, Trainer, TrainingTask, TrainResult, is_built_in
from fabric_fl.notices import WarningError, warn

logger = logging.getLogger(__name__)

_PROPORTION_METRICS = ("accuracy", "auc", "f1", "precision", "recall")
_ROUNDING = 1e-5
_RESULT = "it must return TrainResult(initial minus final weights, number of examples)"
_METRICS = "it must return numbers by name, such as {'loss': 0.31, 'accuracy': 0.9}"


def train_and_validate(trainer: Trainer, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
    """Train, and return an update with the model's names and shapes.

    Raises:
        TrainerError: The trainer's result is not such an update.
        DataError: The trainer has trained on more examples than the task allows.
        LearningError: The trainer itself raised this error.
    """
    raise_if_interrupted()
    method = _method_label(trainer, "train")
    result: Any = trainer.train(task, model, seed)
    if not hasattr(result, "delta") or not hasattr(result, "num_examples"):
        raise TrainerError(f"{method} returned {_short_repr(result)}; {_RESULT}")
    if not isinstance(result, TrainResult):
        result = TrainResult(result.delta, result.num_examples)
    count = require_count(result.num_examples, f"{method} returned a result with num_examples")
    if count > task.max_examples:
        raise DataError(
            f"{method} has trained on {count} examples, and {task.id or 'the task'} allows {task.max_examples}",
            code="FL-DATA-TOO-MANY",
        )
    answer: TrainResult = replace(
        result, delta=align_to_weights(result.delta, model.tensors, method), num_examples=count
    )
    return answer


def require_change(trainer: Trainer, task: TrainingTask, result: TrainResult) -> None:
    """Reject an all-zero update in the first round, and only warn of one in a later round.

    In a later round, the user's training loop may have kept the initial weights because no epoch improved on them.

    Raises:
        TrainerError: The first update is all zeros.
    """
    if isinstance(result, PausedRound) or any(array.any() for array in result.delta.arrays()):
        return
    message = f"{_method_label(trainer, 'train')} has changed no weight in round {task.round}"
    if task.round > 1:
        warn(logger, "FL-WARN-NOT-TRAINED", "%s: the update only slows the global model down", message)
        return
    raise TrainerError(
        message,
        remedy="Train the model that you are given, and not a copy or another instance; a PyTorch `fit` may also "
        "return the trained module. Nothing was sent.",
    )


def require_count(count: Any, prefix: str) -> int:
    """Return a trainer's reported number of examples as an int, after checking that it is at least 1.

    Raises:
        TrainerError: The value is not a number, or is below 1. The message begins with `prefix`.
    """
    try:
        number = int(count)
    except (TypeError, ValueError, OverflowError):
        number = 0
    if number < 1 or isinstance(count, str):
        raise TrainerError(f"{prefix} {_short_repr(count)}; expected the number of examples, 1 or more")
    return number


class Metrics(dict[str, float]):
    """A dict of evaluation metrics by name. A missing key raises a TrainerError that names the trainer's method."""

    def __init__(self, metrics: Mapping[str, float], method: str) -> None:
        super().__init__(metrics)
        self._method = method

    def __missing__(self, name: str) -> float:
        raise TrainerError(f"{self._method} returned no {name}, by which models are compared; {_METRICS}")


def evaluate_and_validate(trainer: Trainer, task: TrainingTask, model: ModelBlob) -> Metrics:
    """Call a trainer's `evaluate` on a model, and return the metrics after checking that they are valid numbers.

    Raises:
        TrainerError: The trainer returned something else than numbers by name.
        LearningError: The trainer itself raised this error.
    """
    method = _method_label(trainer, "evaluate")
    metrics: Any = trainer.evaluate(task, model)
    if not hasattr(metrics, "items"):
        raise TrainerError(f"{method} returned {_short_repr(metrics)}; {_METRICS}")
    for name, value in metrics.items():
        if not _is_number(value):
            raise TrainerError(f"{method} returned {_short_repr(value)} for {name}; {_METRICS}")
    if "crossentropy" in task.loss and float(metrics.get("loss", 0)) < -_ROUNDING:
        raise TrainerError(
            f"{method} returned the loss {float(metrics['loss']):.3g}, but a crossentropy cannot be below 0",
            remedy=f"If the model gives logits, the task needs the loss {task.loss.removesuffix('_from_logits')}"
            "_from_logits. Otherwise correct the labels or the method. Nothing was sent.",
        )
    # NaN would be published as the highest value. That suits an error, but an undefined AUC is left out.
    defined = {name: value for name, value in metrics.items() if name in ERROR_METRICS or not math.isnan(value)}
    return Metrics(defined, method)


def check_trainer_outputs(trainer: Trainer, task: TrainingTask, model: ModelBlob, *, compares: bool) -> None:
    """Call a user-written trainer's `evaluate` before the first round, to find faults before they delay others.

    Args:
        trainer: The organisation's trainer. Built-in trainers are skipped, because they are tested and may be slow.
        task: The task's training settings.
        model: The task's newest model.
        compares: Whether the task compares models by their loss. If so, a result without `loss` is an error; otherwise
            it only causes a warning.

    Raises:
        LearningError: The result of `evaluate` or the held-out data cannot be used.
    """
    if is_built_in(trainer):
        return
    method = _method_label(trainer, "evaluate")
    if not hasattr(trainer, "evaluate"):
        raise TrainerError(f"there is no {method}(task, model), with which this organisation validates; {_METRICS}")
    try:
        metrics = evaluate_and_validate(trainer, task, model)
    except LearningError as error:
        if error.code == "FL-DATA-HOLDOUT":  # An organisation without a holdout reports no metrics.
            return
        raise
    except WarningError:
        raise
    except Exception as error:  # noqa: BLE001 - it may need what only training sets up
        warn(
            logger,
            "FL-WARN-EVALUATE-FAILS",
            "%s fails before the first round, and is called again after it: %r",
            method,
            error,
        )
        return
    if compares:
        metrics["loss"]  # `Metrics` raises TrainerError if the key is missing.
    elif "loss" not in metrics:
        warn(logger, "FL-WARN-METRIC", "%s returns no loss, so the quality of the models cannot be shown", method)
    for name, value in metrics.items():
        if name.partition(".")[0] in _PROPORTION_METRICS and not 0 <= value <= 1:
            warn(
                logger,
                "FL-WARN-METRIC",
                "%s returns %s %g, which others read as a share: return it between 0 and 1",
                method,
                name,
                value,
            )


def validate_gradient(trainer: Trainer, gradient: Any, weights: Tensors) -> Tensors | None:
    """Validate the result of `holdout_gradient`, and return it as tensors; None if a user's `fit` trains and has none.

    Raises:
        TrainerError: The result is not a numeric gradient for each of the model's weights.
    """
    method = _method_label(trainer, "holdout_gradient")
    if isinstance(gradient, Tensors) and gradient.size == weights.size:
        return gradient
    if gradient is None and hasattr(trainer, "own_code_of"):
        return None
    if gradient is None:
        raise TrainerError(f"{method} returned None; it must return an array for each of the model's")
    return align_to_weights(TrainResult(gradient, 1).delta, weights, method)


def validate_predictions(trainer: Trainer, answers: Any) -> tuple[Array, Array]:
    """Validate the result of `holdout_answers`, and return predictions and labels as arrays.

    Raises:
        TrainerError: The result is not a pair of predictions and labels for the same number of examples.
    """
    prefix = f"{_method_label(trainer, 'holdout_answers')} returned"
    wanted = "it must return the model's prediction for each held-out example, and the labels"
    if not isinstance(answers, tuple | list) or len(answers) != 2:
        raise TrainerError(f"{prefix} {_short_repr(answers)}; {wanted}")
    predictions, labels = map(np.asarray, answers)
    if not predictions.ndim or not labels.ndim or len(predictions) != len(labels):
        raise TrainerError(f"{prefix} arrays of the shapes {predictions.shape} and {labels.shape}; {wanted}")
    return predictions, labels


def _method_label(trainer: Trainer, name: str) -> str:
    if isinstance(organisation := getattr(trainer, "own_code_of", None), str):
        return f"`{'fit' if name == 'train' else name}` of {organisation}"
    return f"{type(trainer).__name__}.{name}"


def _is_number(value: Any) -> bool:
    try:
        float(value)
    except (TypeError, ValueError):
        return False
    return not isinstance(value, str)


def _short_repr(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= 30 and "\n" not in text else f"a {type(value).__name__}"
