"""Evaluation metrics: accuracy, AUC, F1, precision, recall, MAE and RMSE.

With two classes, class 1 is the positive class. With more classes or multiple labels, a metric is the macro average.
`recall.2` is the recall of class 2, and `recall.each` asks for that of every class.

References:
    Mann and Whitney 1947: the area under the ROC curve is the share of pairs, one example of the class and one of
    another, that are in the right order.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Iterable, Mapping

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

_REGRESSION_METRICS = ("mae", "rmse")

Flags = npt.NDArray[np.bool_]


def check_metrics(loss: str, names: Iterable[str]) -> None:
    """Raise ModelError for a metric name that cannot be computed for a model with this loss.

    Raises:
        ModelError: A metric cannot be computed with this loss.
    """
    for name in names:
        if not is_known(loss, name):
            parts = " Of one class: recall.1; of each: recall.each." if "crossentropy" in loss else ""
            raise ModelError(
                f"no metric {name!r} is known for the loss {loss}",
                code="FL-MODEL-OPTION",
                remedy=f"Choose among loss, {', '.join(_metric_names_for_loss(loss))}.{parts}",
            )


def warn_of_logits(loss: str, outputs: Array) -> None:
    """Warn if a crossentropy needs probabilities and some of a model's outputs are below 0 or above 1.

    This is only a warning, because the outputs may be probabilities for the real data.
    """
    if loss.endswith("crossentropy") and outputs.size and not -1e-4 <= outputs.min() <= outputs.max() <= 1 + 1e-4:
        warn(
            logger,
            "FL-WARN-LOSS",
            "the loss %s needs probabilities, but the model can give other numbers. Choose the loss %s_from_logits, "
            "or end the model with a softmax or a sigmoid",
            loss,
            loss,
        )


def is_known(loss: str, name: str) -> bool:
    """Return whether a metric of this name can be computed for a model with this loss."""
    return name in ("loss", *_metric_names_for_loss(loss)) or (
        "crossentropy" in loss and _PER_CLASS_NAME.fullmatch(name) is not None
    )


def _metric_names_for_loss(loss: str) -> tuple[str, ...]:
    return ("accuracy", *_CLASS_METRICS) if "crossentropy" in loss else _REGRESSION_METRICS


def measure(loss: str, predictions: Array, labels: Array, wanted: Iterable[str] = ()) -> dict[str, float]:
    """Return the wanted metrics of predictions, and for a classifier always the accuracy.

    Args:
        loss: The task's name for the loss, which determines the format of predictions and labels.
        predictions: The model's outputs, `[n, …]`.
        labels: Labels in the format of the loss, `[n, …]`.
        wanted: Names of metrics. Unknown ones are omitted, and so are those that are undefined for these examples,
            such as the AUC if all are of one class.
    """
    if "crossentropy" not in loss:
        error = predictions.astype(np.float64) - labels
        errors = {"mae": float(np.abs(error).mean()), "rmse": float(np.sqrt((error * error).mean()))}
        return {name: errors[name] for name in wanted if name in errors}
    answers = Classification(loss, predictions, labels)
    values: dict[str, float | None] = {"accuracy": answers.accuracy}
    for name in wanted:
        if name in _CLASS_METRICS:
            values[name] = answers.overall(_CLASS_METRICS[name])
        elif part := _PER_CLASS_NAME.fullmatch(name):
            kind, which = part.groups()
            chosen = range(answers.classes) if which == "each" else [int(which)]
            values |= {f"{kind}.{number}": answers.of(number, _CLASS_METRICS[kind]) for number in chosen}
    return {name: value for name, value in values.items() if value is not None}


def to_probabilities(loss: str, predictions: Array) -> Array:
    """Convert logits to probabilities; return other predictions unchanged."""
    if not loss.endswith("_from_logits"):
        return predictions
    if loss.startswith("binary_"):
        return np.asarray(0.5 * (1 + np.tanh(0.5 * predictions.astype(np.float64))))
    exponentials = np.exp(predictions - predictions.max(axis=-1, keepdims=True))
    return np.asarray(exponentials / exponentials.sum(axis=-1, keepdims=True))


def targets_of(loss: str, labels: Array, outputs: int) -> Array:
    """Return the labels as targets `[n, outputs]`, with class numbers one-hot encoded."""
    if loss.startswith("sparse_"):
        return np.asarray(labels.reshape(-1, 1).astype(np.int64) == np.arange(outputs), np.float64)
    return np.asarray(labels.reshape(-1, outputs), np.float64)


def squared_errors(loss: str, predictions: Array, labels: Array) -> Array:
    """Return each example's squared error; for a classifier, that of its probabilities (Brier score)."""
    predicted = to_probabilities(loss, predictions).reshape(len(labels), -1)
    return np.asarray(((predicted - targets_of(loss, labels, predicted.shape[1])) ** 2).sum(axis=1))


class Classification:
    """True and predicted classes of a classifier, single-label or multi-label.

    Attributes:
        true: Class numbers `[n]`, or flags `[n, labels]`.
        chosen: Predicted classes, in the same form as `true`.
        classes: Number of classes or labels.
    """

    def __init__(self, loss: str, predictions: Array, labels: Array) -> None:
        scores = predictions.reshape(-1, predictions.shape[-1])
        logits = loss.endswith("_from_logits")
        if loss.startswith("binary_"):
            self.true: Array = labels.reshape(scores.shape) > 0.5
            self.chosen: Array = scores > (0.0 if logits else 0.5)
            if scores.shape[1] == 1:
                self.true, self.chosen = (flags[:, 0].astype(np.int64) for flags in (self.true, self.chosen))
                scores = np.hstack([-scores, scores])
        else:
            self.true = (
                labels.reshape(-1) if loss.startswith("sparse_") else labels.reshape(scores.shape).argmax(axis=1)
            )
            self.chosen = scores.argmax(axis=1)
        self._scores, self._logits = scores, logits
        self.classes = scores.shape[1]
        self.accuracy = float((self.true == self.chosen).mean())

    def overall(self, metric: _Metric) -> float | None:
        """Return a metric for the whole classifier: that of class 1 if it is binary, else the macro average."""
        if self.classes == 2 and self.true.ndim == 1:
            return self.of(1, metric)
        known = [value for value in (self.of(number, metric) for number in range(self.classes)) if value is not None]
        return float(np.mean(known)) if known else None

    def of(self, number: int, metric: _Metric) -> float | None:
        """Return a metric of class `number` against all others; None if there is no such class or it is undefined."""
        if number >= self.classes:
            return None
        if self.true.ndim == 2:
            return metric(self.true[:, number], self.chosen[:, number], self._scores[:, number])
        return metric(self.true == number, self.chosen == number, self._certainty(number))

    def _certainty(self, number: int) -> Array:
        """Return a class's probability or log-odds, which unlike a raw logit can be compared between examples."""
        if not self._logits:
            return self._scores[:, number]
        others = np.delete(self._scores, number, axis=1).astype(np.float64)
        highest = others.max(axis=1, initial=-np.inf)
        rest = highest + np.log(np.exp(others - highest[:, np.newaxis]).sum(axis=1))
        return np.asarray(self._scores[:, number] - rest)


def _auc(true: Flags, _chosen: Flags, certainty: Array) -> float | None:
    """Return the area under the ROC curve for one class, from ranks; None if all or no examples belong to it."""
    of_class = int(np.count_nonzero(true))
    pairs = of_class * (len(true) - of_class)
    if not pairs:
        return None
    _, place, counts = np.unique(certainty, return_inverse=True, return_counts=True)
    ranks = (np.cumsum(counts) - (counts - 1) / 2)[place]  # Ties get their mean rank.
    return float((ranks[true].sum() - of_class * (of_class + 1) / 2) / pairs)


def _precision(true: Flags, chosen: Flags, _certainty: Array) -> float | None:
    return float((true & chosen).sum() / max(1, int(chosen.sum()))) if true.any() else None


def _recall(true: Flags, chosen: Flags, _certainty: Array) -> float | None:
    return float((true & chosen).sum() / true.sum()) if true.any() else None


def _f1(true: Flags, chosen: Flags, _certainty: Array) -> float | None:
    return float(2 * (true & chosen).sum() / (true.sum() + chosen.sum())) if true.any() else None


_Metric = Callable[[Flags, Flags, Array], float | None]
_CLASS_METRICS: Mapping[str, _Metric] = {"auc": _auc, "f1": _f1, "precision": _precision, "recall": _recall}
_PER_CLASS_NAME = re.compile(rf"({'|'.join(_CLASS_METRICS)})\.([0-9]{{1,6}}|each)")
