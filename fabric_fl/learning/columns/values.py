"""Read an array or a data frame as columns of numbers, and add up their values and squares exactly."""

from __future__ import annotations

from dataclasses import dataclass
from decimal import Decimal
from numbers import Real
from typing import Any, Self

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.errors import DataError
from fabric_fl.learning.nested_arrays.convert import as_array

Float64 = npt.NDArray[np.float64]

FRACTION_BITS = 105
"""A value counts as a multiple of 2^-105, about 2e-32."""
_WHOLE_BITS, _LIMB_BITS = 63, 21
_CELLS = 2**20  # So many products of two limbs add up within int64.
_FORM = "Pass an array with a row for each record, or a DataFrame of pandas or polars."


@dataclass(frozen=True)
class Columns:
    """An organisation's records as numbers.

    Attributes:
        names: The columns' names. Those of an array are "0", "1" and so on.
        values: `[records, columns]`, with NaN for a missing value.
    """

    names: tuple[str, ...]
    values: Float64

    @classmethod
    def of(cls, data: Any) -> Self:
        """Read an array, or a DataFrame of pandas or polars. True and false count as 1 and 0.

        Raises:
            DataError: The data have another form, or a value is not a finite number.
        """
        if isinstance(data, tuple):
            raise DataError(
                "the data are a tuple, not one table", code="FL-DATA-TYPE", remedy="Of a pair (x, y), pass only x."
            )
        if hasattr(data, "columns") and hasattr(data, "to_numpy"):
            names = tuple(map(str, data.columns))
            if repeated := [name for name in names if names.count(name) > 1] if len(set(names)) < len(names) else []:
                raise DataError(f"two columns are called {repeated[0]!r}", code="FL-DATA-SHAPE", remedy="Rename one.")
            columns = [data[name].to_numpy() for name in data.columns]
        else:
            columns = list(_matrix(data).T)
            names = tuple(map(str, range(len(columns))))
        if not names:
            raise DataError("the data have no columns", code="FL-DATA-EMPTY", remedy=_FORM)
        return cls(names, np.column_stack([_numbers(*named) for named in zip(names, columns, strict=True)]))


def exact_totals(values: Float64) -> list[tuple[int, int, int]]:
    """Return each column's number of values, their sum in units of 2^-`FRACTION_BITS`, and the sum of their squares.

    Nothing is rounded after a single value. So the totals of all organisations depend only on the pooled records, and
    no rounding error shows how these are divided. Nor does a large mean cost the deviation any digits.
    """
    sums, squares = (np.zeros(values.shape[1], object) for _ in range(2))
    rows = max(1, _CELLS // values.shape[1])
    for start in range(0, len(values), rows):
        rest, limbs = np.nan_to_num(values[start : start + rows]), {}
        for place in range(_WHOLE_BITS - _LIMB_BITS, -FRACTION_BITS - 1, -_LIMB_BITS):
            if (limb := np.trunc(rest * 2.0**-place)).any():
                rest -= limb * 2.0**place
                limbs[place + FRACTION_BITS] = limb.astype(np.int64)
        for shift, digits in limbs.items():
            sums += digits.sum(axis=0).astype(object) << shift
            for other_shift, other in limbs.items():
                squares += np.einsum("ij,ij->j", digits, other).astype(object) << (shift + other_shift)
    counts = np.count_nonzero(~np.isnan(values), axis=0).tolist()
    return list(zip(counts, sums.tolist(), squares.tolist(), strict=True))


def uncommon_counts(values: Float64) -> list[int]:
    """Return how many of each column's values differ from its commonest one. Of a yes-no column, that is the rarer."""
    counts = (np.unique(column[~np.isnan(column)], return_counts=True)[1] for column in values.T)
    return [int(each.sum() - each.max(initial=0)) for each in counts]


def _matrix(data: Any) -> npt.NDArray[Any]:
    try:
        array = np.where(data.mask, np.nan, data.data) if isinstance(data, np.ma.MaskedArray) else as_array(data)
    except (TypeError, ValueError) as error:
        raise DataError(f"the data are not an array: {error}", code="FL-DATA-TYPE", remedy=_FORM) from None
    if array.ndim not in (1, 2):
        what = f"have the shape {list(array.shape)}" if array.ndim else f"are a {type(data).__name__}"
        raise DataError(f"the data {what}, not rows and columns", code="FL-DATA-SHAPE", remedy=_FORM)
    return np.asarray(array[:, np.newaxis] if array.ndim == 1 else array)


def _numbers(name: str, column: npt.NDArray[Any]) -> Float64:
    """Return a column as floats. Messages quote no value, because they may be logged."""
    if column.dtype == object:
        cells = [np.nan if cell is None or type(cell).__name__ == "NAType" else cell for cell in column.tolist()]
        if all(isinstance(cell, Real | Decimal | np.bool_) for cell in cells):
            column = np.array(cells, np.float64)
    if column.dtype.kind not in "biuf":
        raise DataError(
            f"the column {name!r} holds something other than numbers",
            code="FL-DATA-TYPE",
            remedy="Leave it out, or turn it into numbers, with one column of 0 and 1 for each category.",
        )
    numbers = column.astype(np.float64)
    if (np.abs(numbers) >= 2.0**_WHOLE_BITS).any():
        raise DataError(
            f"the column {name!r} has a value that is infinite, or beyond {2.0**_WHOLE_BITS:.0e}",
            code="FL-DATA-NOT-FINITE",
            remedy="Use a larger unit, or write NaN if the value is missing.",
        )
    return numbers
