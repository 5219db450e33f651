"""What becomes of the cells of one column in one stretch of rows."""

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
    """Values as integers: numbers in steps of their last decimal, yes and no as 1 and 0, levels by their index.

    Attributes:
        values: One a row; `missing_in` their type where there is none.
        misfits: Where a cell is not what the schema says; None for nowhere.
        outside: Where a number is not plausible, which counts as missing; None for nowhere.
        unclear: Where another decimal mark would give another plausible number; None for nowhere.
        rounded: The values that rounding changes, as they are before; None where it changes none.
    """

    values: Integers
    misfits: Mask | None = None
    outside: Mask | None = None
    unclear: Mask | None = None
    rounded: npt.NDArray[np.float64] | None = None

    @cached_property
    def absent(self) -> Mask | None:
        """Where there is no value; None for nowhere."""
        are_missing = self.values == missing_in(self.values)
        return are_missing if are_missing.any() else None

    def without(self, rows: list[int]) -> Block:
        """Return it without these rows."""
        misfits, outside, unclear = (
            None if part is None else np.delete(part, rows) for part in (self.misfits, self.outside, self.unclear)
        )
        return Block(np.delete(self.values, rows), misfits, outside, unclear, self.rounded)


def missing_in(values: Integers) -> int:
    """Return what stands for no value in an array of this type."""
    return _lowest(values.dtype)


@cache
def _lowest(kind: np.dtype[Any]) -> int:
    return int(np.iinfo(kind).min)


def smallest_type(low: int, high: int) -> np.dtype[np.signedinteger[Any]]:
    """Return the smallest type for these values and for none."""
    for kind in (np.int8, np.int16, np.int32):
        if np.iinfo(kind).min < low and high <= np.iinfo(kind).max:
            return np.dtype(kind)
    return np.dtype(np.int64)
