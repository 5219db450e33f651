"""The validators' side of secure aggregation: sum a group's masked updates and convert the sum to a mean update.

Each member weights its quantised update by its examples, divides it by 2^shift so that the group's sum fits the integer
type, and adds masks that cancel in that sum. If they do not cancel, the sum is random, and is rejected if too large.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation import quantisation
from fabric_fl.aggregation.quantisation import Quantised
from fabric_fl.aggregation.tensors import Layout
from fabric_fl.aggregation.wide import bound_of

_SUM_BITS = 30
"""Bits available for the magnitude of a group's sum. The remaining bit of int32 absorbs rounding errors."""

NARROW_RANGE = 30_000
"""The largest magnitude of a group's sum with 16 bits. If masks do not cancel, about 1 value in 12 exceeds it."""

MAX_NARROW_SHIFT = 17
"""The largest shift (exponent of the scale 2^shift) with 16 bits. With it, the range covers any task's bound."""


def scale_shift(num_examples: int, bound: int) -> int:
    """Return the bits by which a masking group scales its updates down, so that their weighted sum fits int32."""
    return max(0, (num_examples * bound).bit_length() - _SUM_BITS)


class GroupMean:
    """Compute the mean update of one masking group from its members' masked updates.

    Args:
        num_examples: The weight of each member.
        bound: The largest magnitude of a quantised update.
    """

    def __init__(self, num_examples: Sequence[int], bound: int) -> None:
        self.num_examples = sum(num_examples)
        self._bound = bound
        self._shift = scale_shift(self.num_examples, bound)
        self._members = len(num_examples)

    def mean(self, rows: Quantised, update: Quantised, start: int = 0) -> bool:
        """Write a masking group's mean update into `update`, summing the members' values so that their masks cancel.

        `rows` has the shape `[members, elements]`, and is int64 for wide values. The mean is rounded, and clipped to
        the bound on such values. `start` is the offset of these elements in the model, which matters only with 16 bits.

        Returns:
            Whether the sum is small enough to come from valid updates. If not, the content of `update` is meaningless.
        """
        np.copyto(update, rows[0])
        for row in rows[1:]:
            np.add(update, row, out=update)  # wraps around: the masks cancel modulo 2^32 or 2^64
        bound = bound_of(rows, self._bound)
        # Honest members reach at most bound * examples / 2^shift, plus 1/2 each from rounding.
        most = (2 * bound * self.num_examples + (self._members << self._shift)) >> (self._shift + 1)
        if quantisation.max_magnitude(update) > most:
            return False
        mean = update.astype(np.float64)
        np.divide(mean, np.float64(self.num_examples) * np.float64(2.0**-self._shift), out=mean)
        np.rint(mean, out=mean)
        np.copyto(update, np.clip(mean, -bound, bound, out=mean), casting="unsafe")
        return True


class NarrowGroup:
    """Compute the mean update of one masking group from its members' masked updates with 16 bits.

    Args:
        shifts: The shift of each tensor, as each member states it. Honest members state the same.
        layout: Names and shapes of the model's tensors.
        bound: The largest magnitude of a quantised update.
        wide: Computes the mean of wide values, which keep all their bits.
    """

    def __init__(self, shifts: Sequence[npt.NDArray[np.int16]], layout: Layout, bound: int, wide: GroupMean) -> None:
        self._wide = wide
        self._shifts = np.clip(shifts[0], 0, MAX_NARROW_SHIFT).astype(np.int32)
        self._is_agreed = all(np.array_equal(own, self._shifts) for own in shifts)  # False if one is out of range
        self._most = np.minimum(NARROW_RANGE, bound >> self._shifts)
        self._edges = np.array(layout.offsets)

    def mean(self, rows: Quantised, update: Quantised, start: int = 0) -> bool:
        """Write the group's mean update into `update`, and return whether it is valid, as `GroupMean.mean` does."""
        if rows.dtype == np.int64:
            return self._is_agreed and self._wide.mean(rows, update)
        total = np.add.reduce(rows, axis=0, dtype=np.int32).astype(np.int16)  # the masks cancel modulo 2^16
        first = int(np.searchsorted(self._edges, start, side="right")) - 1
        last = int(np.searchsorted(self._edges, start + update.size))
        lengths = np.diff(np.clip(self._edges[first : last + 1], start, start + update.size))
        if not self._is_agreed or (np.abs(total, dtype=np.int32) > np.repeat(self._most[first:last], lengths)).any():
            return False
        np.left_shift(total, np.repeat(self._shifts[first:last], lengths), out=update)
        return True


def masked_group(
    num_examples: Sequence[int], shifts: Sequence[npt.NDArray[np.int16] | None], layout: Layout, bound: int
) -> GroupMean | NarrowGroup:
    """Return what computes a group's mean update, given its members' weights and the `shifts` of their readers."""
    stated = [own for own in shifts if own is not None]
    group = GroupMean(num_examples, bound)
    return NarrowGroup(stated, layout, bound, group) if stated else group
