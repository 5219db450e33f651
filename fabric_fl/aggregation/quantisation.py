"""Fixed-point quantisation of updates, so that they are summed exactly as 64-bit integers, in any order.

A trainer sends q = rint((initial - final weights) * 2^f), clipped to the task's `bound`. Validators weight each q by
its number of examples n, and compute the mean update as (float64(sum(n * q)) / float64(sum(n))) * 2^-f.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation import pipeline
from fabric_fl.aggregation.errors import AggregationError, NotFiniteError
from fabric_fl.aggregation.pipeline import Step
from fabric_fl.aggregation.tensors import Array, Tensors
from fabric_fl.aggregation.usual_range import USUAL_BOUND
from fabric_fl.notices import warn

Int32 = npt.NDArray[np.int32]
Int64 = npt.NDArray[np.int64]
Float64 = npt.NDArray[np.float64]
Quantised = npt.NDArray[np.signedinteger[Any]]
"""Quantised values: int32, or int64 in wide tensors."""
Sums = npt.NDArray[Any]
"""Exact sums of quantised values: int64, or Python's integers if they could exceed that."""

MAX_BOUND = (1 << 31) - 1
BLOCK = 1 << 17
"""Block length in elements, small enough to stay mostly in a core's cache from one step to the next.

With shorter blocks, threads wait longer for the GIL, which each needs briefly between two steps.
"""

Finish = Callable[[Quantised, Iterator[int]], None]
"""A callback that modifies, in place, the blocks of an array that start at the given offsets."""

_log = logging.getLogger(__name__)


def quantise(delta: Tensors, f: int, bound: int) -> Tensors:
    """Round `delta * 2^f` to integers, halves to even, within ±bound.

    Args:
        delta: float32 or float64, initial minus final weights.
        f: Fraction bits, 0 to 52.
        bound: The largest magnitude that the task allows, at most 2^31 - 1.

    Returns:
        The same names and shapes, int32.

    Raises:
        NotFiniteError: A value is NaN or infinite.
    """
    if not 0 <= f <= 52 or not 1 <= bound <= MAX_BOUND:
        raise ValueError(f"f is 0 to 52 and the bound 1 to {MAX_BOUND}, not {f} and {bound}")
    return delta.layout.split(fixed_point(delta, bound * 2.0**-f, 2.0**f))  # A power of two keeps the limit exact.


def fixed_point(
    delta: Tensors,
    limit: float,
    scale: float,
    threads: int = 1,
    finish: Finish | None = None,
    dtype: type[np.signedinteger[Any]] = np.int32,
) -> Quantised:
    """Return an update as flat integers: clipped to ±limit, multiplied by `scale`, and rounded, halves to even.

    Args:
        delta: The update.
        limit: The clipping bound. The caller must ensure that limit * scale fits `dtype`; see `quantise`.
        scale: The factor applied before rounding.
        threads: The number of threads, which round the values slice by slice.
        finish: Changes the integers in place afterwards, for example by masking them. Each thread calls it once, when
            no slice is left to round, with the flat array of integers and an iterator over the offsets of rounded
            slices. Each offset goes to one thread. Calling it after every slice would be slower, because processors
            lower their clock rate for a while after the wide vector instructions used for rounding.
        dtype: The type of the integers.
    """
    q = np.empty(delta.size, dtype)
    blocks = list(_blocks(delta))
    remaining = iter(blocks)  # shared: each free thread takes the next block, as some cores may be busy
    threads = min(threads, len(blocks))
    clipped = [0] * threads
    rounded: list[int] = []

    def work(thread: int) -> None:
        rounding = _BlockQuantiser(delta.dtype, limit, scale)
        for block in remaining:
            for name, start, values in block:
                clipped[thread] += rounding.block(name, values, q[start : start + values.size])
            rounded.append(block[0][1])
        if finish is not None:
            finish(q, _drain(rounded))

    pipeline.run([Step(work, ordered=False)], threads, threads)
    if any(clipped):
        advice = advice_for(max(float(np.abs(array).max(initial=0)) for array in delta.arrays()))
        warn(
            _log,
            "FL-WARN-CLIPPED",
            "%d of %d values of the update were clipped to ±%g. %s",
            sum(clipped),
            delta.size,
            limit,
            advice,
        )
    return q


def advice_for(largest: float, smallest: float | None = None, statistics: float = 0.0) -> str:
    """Return a remedy that names the result of `quantisation_for`."""
    if not (setting := quantisation_for(largest, smallest, statistics)):
        return "No `quantisation` of a task fits that, so scale the features and the target to about 1."
    return f"Scale the features and the target to about 1, or ask the creator for a new task with `{setting}`."


def quantisation_for(largest: float, smallest: float | None = None, statistics: float = 0.0) -> str:
    """Return the argument `quantisation=…` for updates with this largest and smallest change; "" if none fits.

    It has room for 16 times the largest change, and its step is at most 1/16 of the smallest. Running statistics get
    their own scale if their largest change, `statistics`, needs that.
    """
    f, own = _fraction_bits(largest), _fraction_bits(max(largest, statistics))
    if own < 0 or (smallest is not None and smallest * 2.0**f < 16):
        return ""
    scale = f', "statistics": {own}' if own < f else ""
    return f'quantisation={{"f": {f}, "bound": {USUAL_BOUND}{scale}}}'


def _fraction_bits(largest: float) -> int:
    return min(52, math.floor(math.log2(USUAL_BOUND / 16) - math.log2(largest)))


def flat_slices(tensors: Tensors) -> Iterator[tuple[int, Array]]:
    """Yield the tensors' elements in flat order, in slices of `BLOCK` with their offsets; the last may be shorter."""
    for block in _blocks(tensors):
        yield block[0][1], np.concatenate([values for _, _, values in block])


def _blocks(delta: Tensors) -> Iterator[list[tuple[str, int, Array]]]:
    """Treat the tensors as one flat array, and yield it in slices of `BLOCK` elements; the last may be shorter.

    A slice can span several tensors, so it is a list of (tensor name, offset in the flat array, values).
    """
    block: list[tuple[str, int, Array]] = []
    start = 0
    for name, array in delta.items():
        values = array.reshape(-1)
        while values.size:
            part = values[: BLOCK - start % BLOCK]
            block.append((name, start, part))
            values, start = values[part.size :], start + part.size
            if start % BLOCK == 0:
                yield block
                block = []
    if block:
        yield block


def _drain(blocks: list[int]) -> Iterator[int]:
    """Pop and yield the offsets of array slices until the list is empty. Several threads may drain the same list."""
    while True:
        try:
            block = blocks.pop()
        except IndexError:  # a thread that is still rounding will finish its own block
            return
        yield block


class _BlockQuantiser:
    """Quantises an update's values, slice by slice. It has a scratch buffer, so threads cannot share it."""

    def __init__(self, dtype: np.dtype[Any], limit: float, scale: float) -> None:
        exact = math.frexp(scale)[0] == 0.5  # a power of two, by which float32 is multiplied without rounding
        self._scaled = np.empty(BLOCK, dtype if exact else np.float64)
        self._factor = self._scaled.dtype.type(scale)
        self._limit, self._scale = limit, np.float64(scale)

    def block(self, name: str, block: Array, q: Quantised) -> int:
        """Clip, scale and round a slice of tensor `name` into the array `q`; return how many were clipped."""
        low, high = float(np.minimum.reduce(block)), float(np.maximum.reduce(block))  # NaN, if there is one
        clipped = 0
        if -self._limit <= low and high <= self._limit:
            # Exact in float32 too: only what is rounded to 0 anyway can be subnormal. The type is named because numpy 1
            # multiplies a float32 array by a float64 number in float32.
            scaled = np.multiply(block, self._factor, out=self._scaled[: block.size], dtype=self._scaled.dtype)
        elif math.isfinite(low) and math.isfinite(high):
            inside = np.clip(block, -self._limit, self._limit, dtype=np.float64)
            clipped = int(np.count_nonzero(inside != block))
            scaled = np.multiply(inside, self._scale, out=inside)
        else:
            raise NotFiniteError(f"the update of {name} holds NaN or infinity")
        np.rint(scaled, out=q, casting="unsafe")
        return clipped


def check_capacity(num_examples: int, bound: int) -> None:
    """Check that a round's weighted sum cannot overflow int64.

    Raises:
        AggregationError: `num_examples * bound` reaches 2^63.
    """
    if num_examples * bound >= 1 << 63:
        raise AggregationError(
            f"{num_examples} examples with values up to {bound} could overflow a 64-bit sum",
            code="FL-AGGREGATE-CAPACITY",
        )


def max_magnitude(q: Quantised) -> int:
    """Return the largest absolute value among integers, also for the lowest one, where `abs` would overflow."""
    if q.size == 0:
        return 0
    return max(int(np.maximum.reduce(q, axis=None)), -int(np.minimum.reduce(q, axis=None)))


def dequantise(total: Sums, num_examples: int, f: int) -> Float64:
    """Convert the integer sum to the mean update, (total / num_examples) * 2^-f, in float64.

    Dividing once by num_examples * 2^f gives the same bits and saves a pass. Nothing underflows or overflows, because a
    non-zero sum gives at least 2^-63 * 2^-52, so the power of two changes only the exponent.
    """
    mean = total.astype(np.float64)
    return np.divide(mean, np.float64(num_examples) * np.float64(2.0**f), out=mean)
