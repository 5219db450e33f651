"""The distinct values of an integer column, found by counting, which is several times faster than sorting."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from fabric_fl.data.values import Integers, missing_in

_COUNTERS_PER_ROW = 4  # Values that are spread more widely than this are sorted, so that memory grows with the rows.


class Distinct(NamedTuple):
    """The different values of a column.

    Attributes:
        values: The values in ascending order.
        rows: For each value, a row that has it.
        counts: For each value, how many rows have it.
        places: For each row, the index of its value.
    """

    values: Integers
    rows: npt.NDArray[np.intp]
    counts: npt.NDArray[np.intp]
    places: npt.NDArray[np.intp]


def distinct(column: Integers) -> Distinct:
    """Return the distinct values of a column. The sentinel for a missing value sorts first."""
    given = column[column != missing_in(column)]
    if not len(given) or int(given.max()) - int(given.min()) > _COUNTERS_PER_ROW * len(column):
        values, rows, places, counts = np.unique(column, return_index=True, return_inverse=True, return_counts=True)
        return Distinct(values, rows, counts, places)
    floor = int(given.min()) - 1  # Missing values get the counter below the lowest value.
    counter = np.maximum(column, floor, dtype=np.int64) - floor
    counts = np.bincount(counter)
    used = np.flatnonzero(counts)
    places = (np.cumsum(counts > 0) - 1)[counter]
    rows = np.empty(len(used), np.intp)
    rows[places] = np.arange(len(column))
    return Distinct(column[rows], rows, counts[used], places)
