"""Compute the exact weighted sum of quantised (integer) model updates."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fabric_fl.aggregation.quantisation import Int32, Int64, Quantised, Sums, max_magnitude

INT32_LIMIT = 1 << 31
"""Sums below this limit fit int32."""

FLOAT64_EXACT_LIMIT = 1 << 53
"""Integers below this limit are exact in float64."""

_SHIFT_LIMIT = 1 << 51
_SHIFT = np.float64(3 * 2**51)
"""Adding this to an integer within ±`_SHIFT_LIMIT` gives a float from 2^52 to 2^53, where floats are 1 apart.

That float's bits, read as int64, minus `_SHIFT_BITS` are then the integer, which is faster than a conversion.
"""

_SHIFT_BITS = _SHIFT.view(np.int64)

SLICE = 1 << 13
"""Elements that are converted at a time, so that they stay within a core's cache."""

_BUFFER_ELEMENTS = 1 << 17
"""Elements converted at a time across all updates. With many updates, slices shrink to fit."""


def combined(factors: Sequence[int], q: Quantised) -> Sums:
    """Return the exact sum of the rows of `q`, each times its factor. With int32, the sum must fit int64.

    The result holds Python's integers, which are far slower, only if it could exceed int64.
    """
    if q.dtype == np.int64 and sum(map(abs, factors)) * max_magnitude(q) > np.iinfo(np.int64).max:
        return np.asarray(np.array(factors, object) @ q.astype(object))
    return np.asarray(np.einsum("i,ij->j", np.array(factors, np.int64), q))


class Adder:
    """Compute exact weighted sums of blocks of `count` updates.

    The method depends on the largest possible sum: the total weight times the block's largest magnitude. If that fits
    int32, no conversion is needed. Below 2^53, every partial sum is exact in float64, whatever order and fused
    operations the linear algebra library uses, and summing in float64 takes two thirds of the time of int64. Larger
    sums use int64.
    """

    def __init__(self, count: int) -> None:
        self._count = count
        self._length = max(256, min(SLICE, _BUFFER_ELEMENTS // count))
        self._values = np.empty((count + 1, self._length), np.float64)
        self._values[count] = _SHIFT  # an extra summand, so that the dot product also adds the shift
        self._sum = np.empty(self._length, np.float64)

    def add(self, q: Int32, weights: Sequence[int], total: Int64, largest: int) -> None:
        """Write the exact weighted sum of quantised updates, the sum over i of `weights[i] * q[i]`, into `total`.

        `q` has one row per update. `largest` is an upper bound on its absolute values, which is used to choose the
        fastest number type that stays exact.
        """
        max_sum = sum(weights) * max(1, largest)
        if max_sum < INT32_LIMIT:
            np.copyto(total, np.einsum("i,ij->j", np.array(weights, np.int32), q))  # multiplies and adds in one pass
        elif max_sum < FLOAT64_EXACT_LIMIT:
            self._add_in_float64(q, weights, total, shifted=max_sum < _SHIFT_LIMIT)
        else:
            np.einsum("i,ij->j", np.array(weights, np.int64), q, out=total)

    def _add_in_float64(self, q: Int32, weights: Sequence[int], total: Int64, *, shifted: bool) -> None:
        """Write the weighted sum of the rows of `q` into `total`, using float64, which is exact below 2^53."""
        count, length = self._count, self._length
        factors = np.array((*weights, 1) if shifted else weights, np.float64)
        rows = self._values[: len(factors)]
        for start in range(0, len(total), length):
            part = total[start : start + length]
            values, product = rows[:, : len(part)], self._sum[: len(part)]
            np.copyto(values[:count], q[:, start : start + length])
            np.dot(factors, values, out=product)
            if shifted:
                np.subtract(product.view(np.int64), _SHIFT_BITS, out=part)
            else:
                np.copyto(part, product, casting="unsafe")
