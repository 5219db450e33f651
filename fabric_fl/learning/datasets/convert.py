"""Convert arrays, lists and DataFrames of pandas or polars to numeric numpy arrays."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from decimal import Decimal
from numbers import Real
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.errors import DataError

Array = npt.NDArray[Any]

_MAX_COLUMNS_SHOWN = 5  # names of columns in a message


def array_of(values: Any, what: str) -> Array:
    """Convert an array, list or DataFrame to a numeric numpy array; true and false count as 1 and 0.

    Args:
        values: An array, or what numpy makes one of; or a DataFrame, whose columns may be of different types.
        what: Name of the values in error messages, such as "features".

    Raises:
        DataError: A column holds something that is not a number, or NaN or infinity. The message names the columns.
    """
    if _is_data_frame(values):
        return _stack_columns(
            {str(name): np.asarray(column) for name, column in _named_columns(values)}, len(values), what
        )
    array = np.asarray(values)
    if array.dtype != object:
        return array
    if array.ndim == 2:  # as `DataFrame.values` gives it where columns are of different types
        return _stack_columns({str(number): column for number, column in enumerate(array.T)}, len(array), what)
    flat = _as_numeric_column(array.reshape(-1))
    return array if flat is None else flat.reshape(array.shape)


def _stack_columns(columns: Mapping[str, Array], length: int, what: str) -> Array:
    converted = {name: _as_numeric_column(column) for name, column in columns.items()}
    _reject_columns(what, "no numbers", [name for name, column in converted.items() if column is None], "FL-DATA-TYPE")
    numbers = {name: column for name, column in converted.items() if column is not None}
    unfit = [name for name, column in numbers.items() if column.dtype.kind == "f" and not np.isfinite(column).all()]
    _reject_columns(what, "missing values or infinity", unfit, "FL-DATA-NOT-FINITE")
    return np.column_stack(list(numbers.values())) if numbers else np.zeros((length, 0))


def _is_data_frame(values: Any) -> bool:
    return hasattr(values, "columns") and hasattr(values, "dtypes")


def _named_columns(frame: Any) -> Iterable[tuple[Any, Any]]:
    return frame.items() if hasattr(frame, "items") else zip(frame.columns, frame.iter_columns(), strict=True)


def _as_numeric_column(values: Array) -> Array | None:
    """Return a column as a numeric array, with NaN for missing values; None if any other value is not a number."""
    if values.dtype.kind in "fiub":
        return values
    if values.dtype != object:
        return None
    numbers: list[Any] = []
    for cell in values:
        if cell is None or type(cell).__name__ == "NAType":  # of pandas, which need not be installed
            numbers.append(np.nan)
        elif isinstance(cell, Real | np.bool_ | Decimal):
            numbers.append(float(cell) if isinstance(cell, Decimal) else cell)
        else:
            return None
    column = np.array(numbers)
    return column if column.dtype.kind in "fiub" else column.astype(np.float64)  # for integers beyond 64 bits


def _reject_columns(what: str, why: str, columns: list[str], code: str) -> None:
    """Raise a DataError that names these columns and what is wrong with them; do nothing if the list is empty."""
    if columns:
        more = f" and {len(columns) - _MAX_COLUMNS_SHOWN} more" if len(columns) > _MAX_COLUMNS_SHOWN else ""
        noun = "column" if len(columns) == 1 else "columns"
        raise DataError(
            f"there are {why} in the {noun} {', '.join(columns[:_MAX_COLUMNS_SHOWN])}{more} of the {what}", code=code
        )
