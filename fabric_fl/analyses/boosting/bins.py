"""Define the input features of boosted trees, and assign their values to histogram bins."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from fractions import Fraction

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.regression.design_matrix import level_name
from fabric_fl.data.schema import CELLS, Column, Number
from fabric_fl.data.table import Table
from fabric_fl.data.values import missing_in

Integers = npt.NDArray[np.int64]


@dataclass(frozen=True)
class Feature:
    """A binned feature: a number, a yes-no column, or the indicator of one level. Bin 0 holds missing values.

    Attributes:
        level: For a category, the index of the indicated level.
        cells: For a numeric column, the cell at which each bin but the last ends. Cells are the 64 equally wide ranges
            in which the column was counted before the task. Columns store integers: the value times 10^decimals.
    """

    column: Column
    level: int | None = None
    cells: tuple[int, ...] = (0,)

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
            low, high = self.column.bounds
            places = np.searchsorted(np.array(self.cells), _cell_indices(wide, low, high), side="left")
        else:
            places = (wide == (1 if self.level is None else self.level)).astype(np.int64)
        return np.where(values == missing_in(values), 0, 1 + places)

    def limit(self, last: int) -> float:
        """Return the threshold, in the column's unit, of a tree split that sends histogram bins 0 to `last` left."""
        if not isinstance(self.column, Number):
            return last - 0.5
        low, high = self.column.bounds
        if last == 0:  # Only missing values go left, so the threshold is below every value.
            return float((Fraction(low) - Fraction(1, 2)) / 10**self.column.decimals)
        above = low - (-(self.cells[last - 1] + 1) * (high - low) // CELLS)  # the first value of the next cell
        return float((Fraction(above) - Fraction(1, 2)) / 10**self.column.decimals)


def last_cells(counts: Sequence[int], bins: int) -> Iterator[int]:
    """Merge a fine histogram's cells into quantile bins; yield the last cell's index for all but the last bin.

    One of the `bins` is reserved for missing values, so a bin ends where the running count reaches another multiple of
    1/(bins - 1) of the total.
    """
    total, running, reached = sum(counts), 0, 0
    for cell, count in enumerate(counts):
        running += count
        shares = min(running * (bins - 1) // max(1, total), bins - 2)
        if shares > reached:
            yield cell
        reached = shares


def _cell_indices(values: Integers, low: int, high: int) -> Integers:
    """Return the index of each value's bin in a histogram with 64 equally wide bins from `low` to `high`."""
    return np.asarray(np.clip((values - low) * CELLS // max(1, high - low), 0, CELLS - 1))
