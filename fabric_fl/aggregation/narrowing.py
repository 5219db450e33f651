"""A trainer's side of updates with 8 or 16 bits: round the quantised values at random to multiples of a power of two.

A value is rounded up with the probability of its fraction, so the errors of many weights and rounds cancel. The result
is an ordinary update with fewer significant bits: validators need not know how it was rounded. Running statistics are
rounded towards zero instead, because a variance that fell by more than it should could become negative.

References:
    Alistarh et al. 2017, QSGD: Communication-Efficient SGD via Gradient Quantization and Encoding.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from fractions import Fraction
from math import sqrt
from typing import TypeVar

import numpy as np

from fabric_fl.aggregation.codec import PACKED, UpdateBlob, UpdateHeader, stored_layout
from fabric_fl.aggregation.inner_products import Products
from fabric_fl.aggregation.quantisation import Float64, Int32, flat_slices
from fabric_fl.aggregation.tensors import Layout, Tensors
from fabric_fl.aggregation.values import MAX_PACKED_SHIFT, unpack
from fabric_fl.aggregation.wide import Wide, WideTensors
from fl_chaincode.canonical import H

_T = TypeVar("_T")

_LARGEST = 127  # of an int8. A block's values are stored divided by 2^shift, with the smallest shift at which they fit.
_MOST_BY_SHIFT = _LARGEST << np.arange(MAX_PACKED_SHIFT, dtype=np.int64)
_MARGINS = (2.0**-12, 2.0**-9, 2.0**-6, 2.0**-3, 1.0)
"""The extra fraction by which each attempt shrinks an update that exceeds the norm bound. The last gives zeros."""


def random_rounding(header: UpdateHeader) -> Callable[[Float64], Float64]:
    """Return a function that rounds arrays at random, in place, with a seed from the update's public metadata.

    The seed depends only on the base model and the participant, so rounding is the same after a restart, and in a
    repeated round or task.
    """
    generator = np.random.default_rng(int(H("fl/rounding/v1", header.base, header.participant), 16))

    def round_at_random(values: Float64) -> Float64:
        # The draws have 24 bits, so a whole number of up to 16 bits is never rounded up to the next one.
        values += generator.random(values.shape, np.float32)
        return np.floor(values, out=values)

    return round_at_random


def within_norm(rounded: Callable[[float], _T], values: Callable[[_T], Iterator[Int32]], limit: Fraction | None) -> _T:
    """Return an update that is rounded, and scaled down if rounding has taken it beyond the task's limit on L2 norms.

    Args:
        rounded: Returns the update multiplied by a factor, and then rounded.
        values: Yields the quantised values of such an update, in slices.
        limit: The largest sum of their squares; None if the task has no norm bound.
    """
    factor, update = 1.0, rounded(1.0)
    if limit is None:
        return update
    for margin in _MARGINS:
        products = Products(1, pairs=False)
        for part in values(update):
            products.add(part.reshape(1, -1))
        (square,) = products.squares()
        if square <= limit:
            break
        factor *= sqrt(limit / square) * (1 - margin)
        del update  # This frees its memory for the next attempt.
        update = rounded(factor)
    return update


def packed_update(
    header: UpdateHeader, q: Tensors, bound: int, limit: Fraction | None = None, statistics: Collection[int] = ()
) -> UpdateBlob:
    """Return an update with 8 bits for each weight, and a shift for each block of 64.

    Args:
        header: The update's metadata, with `bits` 8.
        q: The quantised update, int32, within ±bound.
        bound: The task's largest magnitude of a quantised value.
        limit: The largest sum of squares that the task's norm bound allows; None without one.
        statistics: Positions of the tensors that are running statistics.
    """
    stored, offsets = stored_layout(q.layout, header.bits), q.layout.offsets
    spans = [(offsets[place], offsets[place + 1]) for place in statistics if place < len(q)]

    def rounded(factor: float) -> UpdateBlob:
        blocks, round_at_random = np.empty(stored.shapes[0], np.int8), random_rounding(header)
        for start, part in flat_slices(q):
            x = np.pad(np.multiply(part, factor, dtype=np.float64), (0, -part.size % PACKED)).reshape(-1, PACKED)
            shifts = np.searchsorted(_MOST_BY_SHIFT, np.abs(x).max(axis=1))[:, np.newaxis]
            most = np.minimum(_LARGEST, bound >> shifts)
            rows = blocks[start // PACKED :][: len(x)]
            rows[:, :1] = shifts
            x *= 0.5**shifts
            for first, stop in spans:
                inside = x.reshape(-1)[max(first - start, 0) : max(stop - start, 0)]
                np.trunc(inside, out=inside)
            rows[:, 1:] = np.clip(round_at_random(x), -most, most)
        return UpdateBlob(header, stored.split(blocks.reshape(-1)))

    return within_norm(rounded, _unpacked_slices, limit)


def quantised_values(update: UpdateBlob, layout: Layout, wide: Wide = None) -> Tensors:
    """Return the integers with which an unmasked update enters the sum, in the model's layout."""
    parts, others = WideTensors(wide, layout), update.tensors
    if update.header.bits != 32:
        others = parts.others.split(unpack(np.asarray(others.arrays()[0], np.int8)))
    return parts.merged(others, update.wide)


def _unpacked_slices(update: UpdateBlob) -> Iterator[Int32]:
    """Yield the quantised values of an update with 8 bits, and the zeros that fill its last block."""
    blocks, step = np.asarray(update.tensors.arrays()[0], np.int8), 2048
    return (unpack(blocks[start : start + step]) for start in range(0, len(blocks), step))
