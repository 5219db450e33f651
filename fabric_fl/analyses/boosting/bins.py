"""Define the input features of boosted trees, and assign their values to histogram bins."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from fractions import Fraction
from itertools import accumulate

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.regression.design_matrix import level_name
from fabric_fl.data.schema import CELLS, Column, Number
from fabric_fl.data.table import Table
from fabric_fl.data.values import missing_in

Integers = npt.NDArray[np.int64]

_BINS_PER_DOUBLING = 3  # in the cell next to zero; with fewer, its bins reach smaller values, but are wider


@dataclass(frozen=True)
class Feature:
    """A binned feature: a number, a yes-no column, or the indicator of one level. Bin 0 holds missing values.

    Attributes:
        level: For a category, the index of the indicated level.
        ends: For a numeric column, the last value of each bin but the last, as the column stores it: the value times
            10^decimals.
    """

    column: Column
    level: int | None = None
    ends: tuple[int, ...] = ()

    @property
    def name(self) -> str:
        """Return the feature's label: its column's name, followed by the level if it indicates one."""
        return self.column.name if self.level is None else f"{self.column.name}: {level_name(self.column, self.level)}"

    @property
    def is_number(self) -> bool:
        """Return whether the feature comes from a numeric column."""
        return isinstance(self.column, Number)

    def bins(self, table: Table) -> Integers:
        """Return the histogram bin of each record's value of this feature; 0 for a missing value."""
        values = table.values[self.column.name]
        wide = values.astype(np.int64)
        if isinstance(self.column, Number):
            places = np.searchsorted(np.array(self.ends, np.int64), wide, side="left")
        else:
            places = (wide == (1 if self.level is None else self.level)).astype(np.int64)
        return np.where(values == missing_in(values), 0, 1 + places)

    def limit(self, last: int) -> float:
        """Return the threshold, in the column's unit, of a tree split that sends histogram bins 0 to `last` left."""
        if not isinstance(self.column, Number):
            return last - 0.5
        # If only missing values go left, the threshold is below every value.
        end = self.ends[last - 1] if last else self.column.bounds[0] - 1
        return float((end + Fraction(1, 2)) / 10**self.column.decimals)


def cell_ends(column: Number, counts: Sequence[int], bins: int) -> Iterator[int]:
    """Merge the cells of the initial counts into quantile bins, and yield the last value of each bin but the last.

    One of the `bins` is reserved for missing values, so a bin ends where the running count reaches another multiple of
    1/(bins - 1) of the total. Tasks before version 3 have these bins.
    """
    total, running, reached = sum(counts), 0, 0
    for count, following in zip(counts[:-1], _cell_starts(column)[1:], strict=False):
        running += count
        shares = min(running * (bins - 1) // max(1, total), bins - 2)
        if shares > reached:
            yield following - 1
        reached = shares


def interpolated_ends(column: Number, counts: Sequence[int], bins: int) -> list[int]:
    """Return the last value of each quantile bin but the last. Unlike `cell_ends`, this divides a crowded cell.

    The initial counts do not say where in a cell its values are. Amounts crowd towards zero, so quantiles are
    interpolated on a logarithmic scale of the distance from zero, or from the bound next to it. Far from zero, that
    scale is almost linear. All steps are exact or IEEE arithmetic, so that all organisations get the same bins.
    """
    (low, high), starts = column.bounds, _cell_starts(column)
    counts = counts if any(counts) else (1,) * CELLS
    below, parts, zero = [0, *accumulate(counts)], bins - 1, min(max(0, low), high)
    crowd = max(counts[cell] for cell in range(CELLS) if starts[cell] <= zero <= starts[cell + 1])
    doublings = crowd * parts // (below[-1] * _BINS_PER_DOUBLING)
    unit = max(1, (high - low) // CELLS >> doublings)
    ends = []
    for part in range(1, parts):
        cell = bisect_left(below, -(-part * below[-1] // parts)) - 1
        start, end = (_logarithm((value - zero) / unit) for value in starts[cell : cell + 2])
        share = (part * below[-1] - parts * below[cell]) / (parts * counts[cell])
        ends.append(zero + round(_exponential(start + share * (end - start)) * unit) - 1)
    if doublings:  # Many amounts are exactly zero, which often means something else than a small amount.
        ends[min(range(len(ends)), key=lambda place: abs(ends[place] - zero))] = zero
    return sorted({end for end in ends if low <= end < high})


def _cell_starts(column: Number) -> list[int]:
    """Return the first value of each cell of the initial counts, and then the first value beyond the range."""
    low, high = column.bounds
    return [*(low - (-cell * max(1, high - low) // CELLS) for cell in range(CELLS)), high + 1]


def _logarithm(value: float) -> float:
    """Return ±log2(1 + |value|), interpolated linearly between powers of two: `math.log2` differs between machines."""
    fraction, exponent = math.frexp(1 + abs(value))
    return math.copysign(exponent + 2 * fraction - 2, value)


def _exponential(value: float) -> float:
    """Return the inverse of `_logarithm`."""
    fraction, exponent = math.modf(abs(value))
    return math.copysign(math.ldexp(1 + fraction, int(exponent)) - 1, value)
