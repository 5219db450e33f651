"""What validators make of a whole group's masked updates: their sum, and the ordinary update that it is worth."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fabric_fl.aggregation import quantisation
from fabric_fl.aggregation.quantisation import Int32

_SUM_BITS = 30
"""How many bits the magnitude of a group's sum may have. int32 has one more, for what rounding adds."""


def scale_shift(num_examples: int, bound: int) -> int:
    """By how many bits the members of a group with so many examples scale their updates down."""
    return max(0, (num_examples * bound).bit_length() - _SUM_BITS)


class Group:
    """One group of a round.

    Args:
        num_examples: The weight of each member.
        bound: The largest magnitude of a quantised update.
    """

    def __init__(self, num_examples: Sequence[int], bound: int) -> None:
        self.num_examples = sum(num_examples)
        self._bound = bound
        self._shift = scale_shift(self.num_examples, bound)
        # |S| * 2^(shift + 1) <= 2 * Q * N + members * 2^shift: what honest members can reach, with all that they round
        most = 2 * bound * self.num_examples + (len(num_examples) << self._shift)
        self._most = most >> (self._shift + 1)

    def mean(self, rows: Int32, update: Int32) -> bool:
        """Add the members' values up, `[members, elements]`, and write the group's mean update, within ±bound.

        Returns:
            Whether honest members can have made this sum; otherwise `update` holds nothing of use.
        """
        np.copyto(update, rows[0])
        for row in rows[1:]:
            np.add(update, row, out=update)  # wraps: modulo 2^32 the masks are gone
        if quantisation.largest(update) > self._most:
            return False
        mean = update.astype(np.float64)
        np.divide(mean, np.float64(self.num_examples) * np.float64(2.0**-self._shift), out=mean)
        np.rint(mean, out=mean)
        np.copyto(update, np.clip(mean, -self._bound, self._bound, out=mean), casting="unsafe")
        return True
