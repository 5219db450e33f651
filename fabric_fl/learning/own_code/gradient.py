"""The gradient of the held-out loss for a user's own code, with which scoring needs a few passes for any k updates.

The user's `evaluate` returns only a number. So the gradient comes from another function: the user's `loss`, or else the
loss that such a model most likely has. It is used only in a round in which both give the same value.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable
from contextlib import nullcontext
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.library_lookup import CONTAINERS
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.autodiff import Autodiff, BatchLoss, autodiff_of
from fabric_fl.learning.own_code.examples import each_batch
from fabric_fl.learning.own_code.roles import Role
from fabric_fl.learning.own_code.weights import Weights
from fabric_fl.learning.quiet import quiet_libraries
from fabric_fl.learning.seeding import seeded
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

_TOLERANCE, _TOLERANCE_IN_16_BITS = 1e-3, 1e-2


class _UnusableError(Exception):
    """The gradient that was found is not that of the user's `evaluate`."""


class HoldoutGradient:
    """Finds the gradient of the loss that a user's `evaluate` returns, if that is possible.

    Args:
        organisation: The name of the organisation, for the log.
        holdout: The held-out data, as the user gave them.
        count: Their number of examples; None if it is unknown.
        loss: The user's function for the mean loss of a batch, if there is one.
    """

    def __init__(self, organisation: str, holdout: Any, count: int | None, loss: BatchLoss | None) -> None:
        self._organisation, self._holdout, self._count, self._loss = organisation, holdout, count, loss
        self._are_batches_equal = False  # Many loops take the mean of the batches' means, however small the last is.
        self._has_agreed = self._has_failed = False

    def at(self, weights: Weights, evaluate: Callable[[], float]) -> list[Array] | None:
        """Return the gradient by each array that is sent; None if the scores must come from differences.

        A loss that has never agreed with `evaluate` is tried only once.

        Args:
            weights: The user's model.
            evaluate: Loads the weights at which the gradient is wanted, and returns the loss of the user's `evaluate`.
        """
        if self._has_failed and not self._has_agreed:
            return None
        if (loss := self._loss_of(weights)) is None:
            self._note_failure("no gradient of this model is known")
            return None
        if not math.isfinite(expected := evaluate()):
            return None
        try:
            with seeded(0), quiet_libraries() if self._loss is None else nullcontext():
                slopes = self._agreeing_gradient(weights, loss, expected)
            _require_complete(weights, slopes)
        except Exception as error:  # noqa: BLE001 - Whatever the model's library raises, differences still work.
            self._note_failure(str(error) if isinstance(error, _UnusableError) else f"the gradient fails: {error!r}")
            return None
        self._has_agreed = True
        return slopes

    def _loss_of(self, weights: Weights) -> BatchLoss | None:
        autodiff = autodiff_of(weights)
        return None if autodiff is None else self._loss or autodiff.usual_loss

    def _agreeing_gradient(self, weights: Weights, loss: BatchLoss, expected: float) -> list[Array]:
        autodiff = autodiff_of(weights)
        assert autodiff is not None
        rows = min(max(2**24 // sum(math.prod(part.shape) for part in weights.sent), 8), 512)  # to limit the memory
        losses, sizes, slopes = self._over_batches(autodiff, loss, rows)
        tensors = (losses[0], *(part.value for part in weights.sent))
        is_narrow = any("float16" in str(getattr(tensor, "dtype", "")) for tensor in tensors)
        tolerance = _TOLERANCE_IN_16_BITS if is_narrow else _TOLERANCE
        values = [as_array(value).item() for value in losses]
        means = {False: np.average(values, weights=sizes), True: np.mean(values)}
        if math.isclose(means[self._are_batches_equal], expected, rel_tol=tolerance):
            return slopes
        if not math.isclose(means[not self._are_batches_equal], expected, rel_tol=tolerance):
            whose = "the model's usual loss" if self._loss is None else "`loss`"
            raise _UnusableError(f"{whose} is {means[False]:g}, where `evaluate` returns {expected:g}")
        self._are_batches_equal = not self._are_batches_equal
        del slopes  # This frees one copy of a large model.
        return self._over_batches(autodiff, loss, rows)[2]

    def _over_batches(self, autodiff: Autodiff, loss: BatchLoss, rows: int) -> tuple[list[Any], list[int], list[Array]]:
        """Return each batch's loss and number of examples, and the gradient of the mean loss."""
        losses, sizes, total = [], [], 0
        sums: list[Array] = []
        for batch in each_batch(self._holdout, self._count, rows):
            value, slopes = autodiff.gradient(loss, batch)
            losses.append(value.detach() if hasattr(value, "detach") else value)
            sizes.append(CONTAINERS.count(batch) or 1)
            weight = 1 if self._are_batches_equal else sizes[-1]
            total, sums = total + weight, sums or [np.zeros(slope.shape, np.float32) for slope in slopes]
            while slopes:  # Popping frees this batch's gradient before the next one is computed.
                sums[len(slopes) - 1] += weight * slopes.pop().astype(np.float32, copy=False)
        return losses, sizes, [np.divide(each, total, out=each) for each in sums]

    def _note_failure(self, reason: str) -> None:
        if not self._has_failed:
            text = f"{self._organisation} scores by many calls of `evaluate`, because {reason}"
            if self._loss is None:
                logger.info("%s", text)
            else:
                warn(logger, "FL-WARN-SLOW", text)
        self._has_failed = True


def _require_complete(weights: Weights, slopes: list[Array]) -> None:
    for part, slope in zip(weights.sent, slopes, strict=True):
        # A layer may compute with a copy of its statistics, so that they matter and yet have no gradient.
        if not np.isfinite(slope).all() or (part.role is Role.STATISTIC and not slope.any()):
            raise _UnusableError(f"{part.plain_name} has no usable gradient")
    if not any(slope.any() for slope in slopes):
        raise _UnusableError("the gradient is zero")
