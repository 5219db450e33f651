"""Robust weighted mean of devices' updates, in exact integer sums that do not depend on the order of arrival.

Updates are not stored, yet no single device may dominate the mean. So updates are sorted into buckets by their L2 norm,
one for each power of two, and each bucket has one sum. At the end, buckets more than one above the median bucket are
scaled down by powers of two, which approximates clipping to twice the median norm. A malicious device then moves the
mean by about its share of the weight.
"""

from __future__ import annotations

from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.quantisation import Quantised

_BLOCK = 1 << 16  # elements at a time, so that no copy is as large as a model


class ClippedSums:
    """Accumulates devices' integer update vectors, for a weighted mean in which unusually long vectors are clipped.

    It keeps one exact sum for each power-of-two range of L2 norms, so that the clipping limit can be chosen at the end.
    The sum of all weights times the largest magnitude of an int32 element must stay below 2^63. With a vector of int64,
    a sum becomes one of Python's integers.

    Args:
        size: Number of elements in a vector.

    Attributes:
        weight: The total weight of all vectors added so far.
    """

    def __init__(self, size: int) -> None:
        self._size = size
        self._totals: dict[int, npt.NDArray[Any]] = {}
        self._classes: list[int] = []
        self.weight = 0

    def add(self, values: Quantised, weight: int) -> None:
        """Add a vector, multiplied by its weight."""
        length = norm_class(values)
        total = self._totals.get(length)
        if total is None:
            total = self._totals[length] = np.zeros(self._size, np.int64)
        if values.dtype == np.int64:
            total = self._totals[length] = total.astype(object, copy=False)
        for start in range(0, self._size, _BLOCK):
            total[start : start + _BLOCK] += values[start : start + _BLOCK].astype(total.dtype) * weight
        self._classes.append(length)
        self.weight += weight

    def total(self) -> npt.NDArray[np.int64]:
        """Return the exact weighted sum of all added vectors, without clipping, as int64."""
        return np.asarray(sum(self._totals.values(), np.zeros(self._size, np.int64)))

    def mean(self) -> npt.NDArray[np.float64]:
        """Return the weighted mean of the devices' update vectors as float64, after scaling down unusually long ones.

        A vector whose L2 norm exceeds about twice the median norm is divided by a power of two, down to about that
        limit.
        """
        longest = sorted(self._classes)[(len(self._classes) - 1) // 2] + 1
        mean = np.empty(self._size)
        for start in range(0, self._size, _BLOCK):
            block = slice(start, start + _BLOCK)
            exact = np.zeros(len(mean[block]), np.int64)
            for length, total in self._totals.items():
                if length <= longest:
                    exact = exact + total[block]
            mean[block] = exact
            for length in sorted(self._totals):
                if length > longest:
                    mean[block] += self._totals[length][block].astype(np.float64) * 2.0 ** (longest - length)
        mean /= self.weight
        return mean


def norm_class(values: npt.NDArray[Any]) -> int:
    """Return the power-of-two bucket of an integer vector's L2 norm: the c with 2^(c-1) <= norm < 2^c; 0 for zero."""
    if values.dtype == np.int64:
        return (sum(value * value for value in values.tolist()).bit_length() + 1) // 2
    squares = 0
    for start in range(0, len(values), _BLOCK):
        part = values[start : start + _BLOCK].astype(np.int64)
        high, low = part >> 16, part & 0xFFFF  # With 16-bit halves, the sum of squares is exact in int64.
        squares += (int(high @ high) << 32) + (int(high @ low) << 17) + int(low @ low)
    return (squares.bit_length() + 1) // 2
