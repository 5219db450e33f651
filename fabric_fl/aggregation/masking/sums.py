"""The validators' side of secure aggregation: sum a group's masked updates and convert the sum to a mean update."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fabric_fl.aggregation import quantisation
from fabric_fl.aggregation.quantisation import Int32

_SUM_BITS = 30
"""Bits available for the magnitude of a group's sum. The remaining bit of int32 absorbs rounding errors."""


def scale_shift(num_examples: int, bound: int) -> int:
    """Return the bits by which a masking group scales its updates down, so that their weighted sum fits int32."""
    return max(0, (num_examples * bound).bit_length() - _SUM_BITS)


class Group:
    """Compute the mean update of one masking group from its members' masked updates.

    Args:
        num_examples: The weight of each member.
        bound: The largest magnitude of a quantised update.
    """

    def __init__(self, num_examples: Sequence[int], bound: int) -> None:
        self.num_examples = sum(num_examples)
        self._bound = bound
        self._shift = scale_shift(self.num_examples, bound)
        # |S| * 2^(shift + 1) <= 2 * Q * N + members * 2^shift is the most that honest members reach, with rounding.
        most = 2 * bound * self.num_examples + (len(num_examples) << self._shift)
        self._most = most >> (self._shift + 1)

    def mean(self, rows: Int32, update: Int32) -> bool:
        """Write a masking group's mean update into `update`, summing the members' values so that their masks cancel.

        `rows` has the shape `[members, elements]`. The mean is rounded, and clipped to the task's bound on quantised
        values.

        Returns:
            Whether the sum is small enough to come from valid updates. If not, the content of `update` is meaningless.
        """
        np.copyto(update, rows[0])
        for row in rows[1:]:
            np.add(update, row, out=update)  # wraps around: the masks cancel modulo 2^32
        if quantisation.max_magnitude(update) > self._most:
            return False
        mean = update.astype(np.float64)
        np.divide(mean, np.float64(self.num_examples) * np.float64(2.0**-self._shift), out=mean)
        np.rint(mean, out=mean)
        np.copyto(update, np.clip(mean, -self._bound, self._bound, out=mean), casting="unsafe")
        return True
