"""PyTorch implementations of the losses that a task can name. Outputs have their classes in the second axis."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from fabric_fl.learning.errors import DataError
from fabric_fl.learning.torch.runtime import torch


@dataclass(frozen=True)
class Loss:
    """A mean loss, called with outputs and labels.

    Attributes:
        targets: Called with outputs and labels; validates the labels and converts them for `mean`.
        mean: Called with outputs and targets. It does not branch on values, so that `vmap` can apply it per example.
    """

    targets: Callable[[Any, Any], Any]
    mean: Callable[[Any, Any], Any]

    def __call__(self, outputs: Any, labels: Any, weights: Any = None) -> Any:
        """Return the mean loss. With `weights` `[n]`, each example's loss is multiplied first, as in Keras."""
        targets = self.targets(outputs, labels)
        if not targets.is_floating_point() and bool((targets == IGNORED).all()):
            return outputs.sum() * 0  # The mean over no labels would be NaN. This zero still supports `backward`.
        if weights is None:
            return self.mean(outputs, targets)
        each = torch.func.vmap(self.mean)(outputs[:, None], targets[:, None])
        return (each.nan_to_num(0.0, float("inf")) * weights).mean()  # NaN for an example without any label


IGNORED = -100
"""The label of a pixel or a token that counts neither in the loss nor in metrics, as in PyTorch."""

_MIN_PROBABILITY = 1e-7  # Probabilities are clamped to this, as in Keras.


def _in_output_shape(outputs: Any, labels: Any) -> Any:
    """Return labels in the outputs' shape. One label per example may be given as `[n]` or `[n, 1]`."""
    if outputs.numel() != labels.numel() or len(outputs) != len(labels):
        message = f"the model's outputs have the shape {list(outputs.shape)}, and labels have {list(labels.shape)}"
        raise DataError(message, code="FL-DATA-SHAPE")
    return labels.reshape(outputs.shape).to(outputs.dtype)


def _labels_as_class_indices(outputs: Any, labels: Any) -> Any:
    """Validate labels, and return them as integer class indices, `[n, …]` for outputs `[n, classes, …]`."""
    expected = (outputs.shape[0], *outputs.shape[2:])
    if labels.numel() != torch.Size(expected).numel():
        message = f"the model chooses classes in the shape {list(expected)}, and labels have {list(labels.shape)}"
        raise DataError(message, code="FL-DATA-SHAPE")
    numbers = labels.reshape(expected).long()
    if labels.is_floating_point() and bool((numbers != labels.reshape(expected)).any()):
        raise DataError(
            "the labels hold fractions, but the loss takes the number of a class",
            code="FL-DATA-LABELS",
            remedy="Round them, or create a task with a loss that takes shares, such as "
            "binary_crossentropy_from_logits.",
        )
    counted = numbers[numbers != IGNORED]
    low, high = (int(counted.min()), int(counted.max())) if len(counted) else (0, 0)
    if low < 0 or high >= outputs.shape[1]:
        raise DataError(
            f"the labels run from {low} to {high}, the model has {outputs.shape[1]} classes",
            code="FL-DATA-LABELS",
            remedy=f"Number the classes from 0. The loss ignores the label {IGNORED}: use it for examples without a "
            "class.",
        )
    return numbers


def _functional(name: str) -> Callable[[Any, Any], Any]:
    """Return a loss function that calls `torch.nn.functional.<name>`, importing PyTorch only when it is called."""

    def mean(outputs: Any, targets: Any) -> Any:
        return getattr(torch.nn.functional, name)(outputs, targets)

    return mean


def _sparse_from_probabilities(outputs: Any, targets: Any) -> Any:
    return torch.nn.functional.nll_loss(outputs.clamp(_MIN_PROBABILITY).log(), targets)


def _one_hot_from_probabilities(outputs: Any, targets: Any) -> Any:
    return -(targets * outputs.clamp(_MIN_PROBABILITY).log()).sum(dim=1).mean()


def _binary_from_probabilities(outputs: Any, targets: Any) -> Any:
    return torch.nn.functional.binary_cross_entropy(outputs.clamp(_MIN_PROBABILITY, 1 - _MIN_PROBABILITY), targets)


LOSSES: Mapping[str, Loss] = {
    "binary_crossentropy": Loss(_in_output_shape, _binary_from_probabilities),
    "binary_crossentropy_from_logits": Loss(_in_output_shape, _functional("binary_cross_entropy_with_logits")),
    "categorical_crossentropy": Loss(_in_output_shape, _one_hot_from_probabilities),
    "categorical_crossentropy_from_logits": Loss(_in_output_shape, _functional("cross_entropy")),
    "sparse_categorical_crossentropy": Loss(_labels_as_class_indices, _sparse_from_probabilities),
    "sparse_categorical_crossentropy_from_logits": Loss(_labels_as_class_indices, _functional("cross_entropy")),
    "mean_squared_error": Loss(_in_output_shape, _functional("mse_loss")),
    "mean_absolute_error": Loss(_in_output_shape, _functional("l1_loss")),
    "huber": Loss(_in_output_shape, _functional("huber_loss")),
}
"""The losses by their names in tasks."""
