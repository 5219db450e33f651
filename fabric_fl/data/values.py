"""The integer encoding of parsed cells: blocks of one column's values, and the sentinel for a missing value."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache, cached_property
from typing import Any

import numpy as np
import numpy.typing as npt

Integers = npt.NDArray[np.signedinteger[Any]]
Mask = npt.NDArray[np.bool_]


@dataclass(frozen=True)
class Block:
    """One column's parsed values for a block of rows, encoded as integers.

    Numbers count in steps of their last decimal, yes and no are 1 and 0, and levels are their index.

    Attributes:
        values: One value per row; `missing_in(values)` for a missing one.
        misfits: A mask of the cells that are invalid under the schema; None if there are none.
        outside: A mask of the implausible numbers, which count as missing; None if there are none.
        unclear: A mask of the cells that would be a different plausible number with the other decimal mark; None if
            there are none.
        rounded: The original values of the numbers that rounding changed; None if it changed none.
    """

    values: Integers
    misfits: Mask | None = None
    outside: Mask | None = None
    unclear: Mask | None = None
    rounded: npt.NDArray[np.float64] | None = None

    @cached_property
    def absent(self) -> Mask | None:
        """A mask of the missing values; None if there are none."""
        are_missing = self.values == missing_in(self.values)
        return are_missing if are_missing.any() else None

    def without(self, rows: list[int]) -> Block:
        """Return a copy of these parsed column values and their masks, without the rows at the indices `rows`."""
        misfits, outside, unclear = (
            None if part is None else np.delete(part, rows) for part in (self.misfits, self.outside, self.unclear)
        )
        return Block(np.delete(self.values, rows), misfits, outside, unclear, self.rounded)


def missing_in(values: Integers) -> int:
    """Return the sentinel for a missing value in this array: the lowest integer of its type."""
    return _min_of_integer_type(values.dtype)


@cache
def _min_of_integer_type(kind: np.dtype[Any]) -> int:
    return int(np.iinfo(kind).min)


def smallest_type(low: int, high: int) -> np.dtype[np.signedinteger[Any]]:
    """Return the smallest integer type that holds `low` to `high`, and the sentinel for a missing value below them."""
    for kind in (np.int8, np.int16, np.int32):
        if np.iinfo(kind).min < low and high <= np.iinfo(kind).max:
            return np.dtype(kind)
    return np.dtype(np.int64)
