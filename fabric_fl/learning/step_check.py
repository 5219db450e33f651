"""Check that a model, loss and optimizer rebuilt from a task take the same training steps as the user's originals.

The check compares weights after trial steps, so it needs no list of features. The steps are repeated with enlarged
weights and gradients, to trigger constraints and clipping. It misses whatever acts only later, such as a schedule.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.fingerprint import fixed_numbers

Step = Callable[[Sequence[Array]], Sequence[Array]]
"""Takes the trained weights, and returns them after training."""

MODEL = "the model or its loss"
OPTIMIZER = "the optimizer, or a limit on the weights,"

_MAX_NAMES_SHOWN = 4  # names of weights in a message
_ROUNDING = 4 * np.finfo(np.float32).eps


def require_same_steps(what: str, names: Sequence[str], start: Sequence[Array], own: Step, rebuilt: Step) -> None:
    """Raise ModelError if the user's model or optimizer trains differently from the one rebuilt from the task.

    Args:
        what: The error message's phrase for what is compared, the constant `MODEL` or `OPTIMIZER`.
        names: The names of the trained weights.
        start: Their values before training.
        own: Function that trains from given weights with the user's objects, and returns the new weights.
        rebuilt: The same function for the objects that were rebuilt from the task's settings.

    Raises:
        ModelError: Some weights differ, and the message names them (FL-MODEL-OPTION).
    """
    expected = own(start)
    differing = _differing_weight_names(names, start, expected, rebuilt(start))
    # A model with its own random generator differs even from itself, which does not show that anything was lost.
    if differing and not _differing_weight_names(names, start, expected, own(start)):
        more = f" and {len(differing) - _MAX_NAMES_SHOWN} more" if len(differing) > _MAX_NAMES_SHOWN else ""
        raise ModelError(
            f"{what} has something that this task would lose: a training step with your objects gives other weights "
            f"than the task's in {', '.join(differing[:_MAX_NAMES_SHOWN])}{more}",
            code="FL-MODEL-OPTION",
            remedy="Remove what acts on these weights. To train only some weights, freeze the others in the model.",
        )


def _differing_weight_names(
    names: Sequence[str], start: Sequence[Array], expected: Sequence[Array], actual: Sequence[Array]
) -> list[str]:
    with np.errstate(all="ignore"):  # Enlarged weights may overflow; what is not finite is not compared.
        moves = [_largest_finite_or_zero(abs(after - before)) for after, before in zip(expected, start, strict=True)]
        # Beyond float32 rounding, a weight may differ by 0.1% of its own step. The second term tolerates a gradient
        # that is 0 in theory: its step is only rounding noise, so it is compared with the largest step of any weight.
        return [
            name
            for name, before, mine, theirs, move in zip(names, start, expected, actual, moves, strict=True)
            if _largest_finite_or_zero(abs(mine - theirs) - _ROUNDING * abs(before)) > 1e-3 * move + 1e-5 * max(moves)
        ]


def enlarged(weights: Sequence[Array], factor: float) -> list[Array]:
    """Return start weights for a trial training step: `weights` plus a little fixed noise, all times `factor`.

    The noise avoids weights that are zero.
    """
    return [np.asarray(factor * (array + fixed_numbers(array.shape, n) / 20)) for n, array in enumerate(weights)]


def synthetic_gradient(shape: Sequence[int], step: int, factor: float) -> Array:
    """Return a made-up gradient for comparing optimizers: values from -`factor` to `factor`, fixed for each `step`."""
    return np.asarray(factor * fixed_numbers(tuple(shape), 7 + step))


def synthetic_labels(loss: str, shape: Sequence[int], class_axis: int) -> Array:
    """Return made-up labels in the format that the named loss expects for outputs of the given shape.

    Regression targets are large enough to reach the linear part of Huber's loss.
    """
    numbers = fixed_numbers(tuple(shape), 3)
    if loss.startswith("sparse_"):
        return np.asarray(numbers.argmax(class_axis))
    if loss.startswith("categorical_"):
        return np.asarray(numbers == numbers.max(class_axis, keepdims=True), np.float32)
    return np.asarray(numbers > 0 if loss.startswith("binary_") else 5 * numbers, np.float32)


def _largest_finite_or_zero(values: Array) -> float:
    return float(np.max(values, initial=0, where=np.isfinite(values)))
