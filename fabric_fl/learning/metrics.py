"""What a model's answers are worth: accuracy, and the metrics that a task asks for by name.

Of two classes, class 1 is what is looked for: the sick among the healthy. With more classes, or several labels an
example, a metric is the mean of its values for each. `recall.2` is that of class 2 alone, and `recall.each` asks for
all of them one by one.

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

logger = logging.getLogger(__name__)

_OF_NUMBERS = ("mae", "rmse")

Flags = npt.NDArray[np.bool_]


def check_metrics(loss: str, names: Iterable[str]) -> None:
    """Refuse names that `measure` does not know for a model with this loss.

    Raises:
        ModelError: There is such a name.
    """
    for name in names:
        if not is_known(loss, name):
            parts = " Of one class: recall.1; of each: recall.each." if "crossentropy" in loss else ""
            raise ModelError(
                f"no metric {name!r} is known for the loss {loss}",
                code="FL-MODEL-OPTION",
                remedy=f"Choose among loss, {', '.join(_known(loss))}.{parts}",
            )


def warn_of_logits(loss: str, outputs: Array) -> None:
    """Warn if a crossentropy needs probabilities and some of a model's outputs are below 0 or above 1.

    It is no error, because the outputs may be probabilities for the real data.
    """
    if loss.endswith("crossentropy") and outputs.size and not -1e-4 <= outputs.min() <= outputs.max() <= 1 + 1e-4:
        logger.warning(
            "the loss %s needs probabilities, but the model can give other numbers. Choose the loss %s_from_logits, "
            "or end the model with a softmax or a sigmoid",
            loss,
            loss,
        )


def is_known(loss: str, name: str) -> bool:
    """Return whether `measure` knows a metric for a model with this loss."""
    return name in ("loss", *_known(loss)) or ("crossentropy" in loss and _PART.fullmatch(name) is not None)


def _known(loss: str) -> tuple[str, ...]:
    return ("accuracy", *_OF_CLASS) if "crossentropy" in loss else _OF_NUMBERS


def measure(loss: str, predictions: Array, labels: Array, wanted: Iterable[str] = ()) -> dict[str, float]:
    """Measure predictions: accuracy where there are classes, and what else is wanted.

    Args:
        loss: By its name in the task; it says what predictions and labels are.
        predictions: As the model gives them, `[n, …]`.
        labels: As the loss takes them, `[n, …]`.
        wanted: Names of metrics. Left out is what is unknown, and what these examples cannot tell, such as the AUC
            where all are of one class.
    """
    if "crossentropy" not in loss:
        error = predictions.astype(np.float64) - labels
        errors = {"mae": float(np.abs(error).mean()), "rmse": float(np.sqrt((error * error).mean()))}
        return {name: errors[name] for name in wanted if name in errors}
    answers = Answers(loss, predictions, labels)
    values: dict[str, float | None] = {"accuracy": answers.accuracy}
    for name in wanted:
        if name in _OF_CLASS:
            values[name] = answers.overall(_OF_CLASS[name])
        elif part := _PART.fullmatch(name):
            kind, which = part.groups()
            chosen = range(answers.classes) if which == "each" else [int(which)]
            values |= {f"{kind}.{number}": answers.of(number, _OF_CLASS[kind]) for number in chosen}
    return {name: value for name, value in values.items() if value is not None}


def to_probabilities(loss: str, predictions: Array) -> Array:
    """Return a model's predictions as probabilities where there are classes; numbers as they are."""
    if not loss.endswith("_from_logits"):
        return predictions
    if loss.startswith("binary_"):
        return np.asarray(0.5 * (1 + np.tanh(0.5 * predictions.astype(np.float64))))
    shares = np.exp(predictions - predictions.max(axis=-1, keepdims=True))
    return np.asarray(shares / shares.sum(axis=-1, keepdims=True))


def truth_of(loss: str, labels: Array, outputs: int) -> Array:
    """Return the truth as a model with so many outputs would say it, `[n, outputs]`: a class as 0 and 1."""
    if loss.startswith("sparse_"):
        return np.asarray(labels.reshape(-1, 1).astype(np.int64) == np.arange(outputs), np.float64)
    return np.asarray(labels.reshape(-1, outputs), np.float64)


def squared_errors(loss: str, predictions: Array, labels: Array) -> Array:
    """Return how far off a model is on each example, squared: of probabilities where there are classes (Brier)."""
    said = to_probabilities(loss, predictions).reshape(len(labels), -1)
    return np.asarray(((said - truth_of(loss, labels, said.shape[1])) ** 2).sum(axis=1))


class Answers:
    """What is true and what the model chose: a class an example, or yes and no for each of several labels.

    Attributes:
        true: Class numbers `[n]`, or flags `[n, labels]`.
        chosen: Likewise.
        classes: How many there are.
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
        if self.classes == 2 and self.true.ndim == 1:
            return self.of(1, metric)
        known = [value for value in (self.of(number, metric) for number in range(self.classes)) if value is not None]
        return float(np.mean(known)) if known else None

    def of(self, number: int, metric: _Metric) -> float | None:
        """Return the metric of one class against all others; None if there is none, or the examples cannot tell."""
        if number >= self.classes:
            return None
        if self.true.ndim == 2:
            return metric(self.true[:, number], self.chosen[:, number], self._scores[:, number])
        return metric(self.true == number, self.chosen == number, self._certainty(number))

    def _certainty(self, number: int) -> Array:
        """How sure the model is of a class; comparable between examples, which a logit alone is not."""
        if not self._logits:
            return self._scores[:, number]
        others = np.delete(self._scores, number, axis=1).astype(np.float64)
        highest = others.max(axis=1, initial=-np.inf)
        rest = highest + np.log(np.exp(others - highest[:, np.newaxis]).sum(axis=1))
        return np.asarray(self._scores[:, number] - rest)


def _auc(true: Flags, _chosen: Flags, certainty: Array) -> float | None:
    of_class = int(np.count_nonzero(true))
    pairs = of_class * (len(true) - of_class)
    if not pairs:
        return None
    _, place, counts = np.unique(certainty, return_inverse=True, return_counts=True)
    ranks = (np.cumsum(counts) - (counts - 1) / 2)[place]  # equal ones share the mean of theirs
    return float((ranks[true].sum() - of_class * (of_class + 1) / 2) / pairs)


def _precision(true: Flags, chosen: Flags, _certainty: Array) -> float | None:
    return float((true & chosen).sum() / max(1, int(chosen.sum()))) if true.any() else None


def _recall(true: Flags, chosen: Flags, _certainty: Array) -> float | None:
    return float((true & chosen).sum() / true.sum()) if true.any() else None


def _f1(true: Flags, chosen: Flags, _certainty: Array) -> float | None:
    return float(2 * (true & chosen).sum() / (true.sum() + chosen.sum())) if true.any() else None


_Metric = Callable[[Flags, Flags, Array], float | None]
_OF_CLASS: Mapping[str, _Metric] = {"auc": _auc, "f1": _f1, "precision": _precision, "recall": _recall}
_PART = re.compile(rf"({'|'.join(_OF_CLASS)})\.([0-9]{{1,6}}|each)")
