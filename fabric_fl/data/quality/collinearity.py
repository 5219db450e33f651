"""Warn of many nearly collinear columns, such as those of a spectrum, on which gradient descent hardly converges."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from fabric_fl.data.parsing.numbers import POINT, number_in
from fabric_fl.data.schema import DEFAULT_MIN_COUNT
from fabric_fl.data.words import word_of

CORRELATION = 0.99
_MANY_COLUMNS = 20


def collinear_columns(cells: Mapping[str, Sequence[object]], mark: str) -> list[str]:
    """Return the columns that correlate with another by more than `CORRELATION`, if there are many; else none.

    Args:
        cells: By name, the cells of a numeric column, all from the same records.
        mark: The decimal mark of the cells that are texts.
    """
    if len(cells) < _MANY_COLUMNS:
        return []
    numbers = [
        [number_in(word_of(cell), mark if isinstance(cell, str) else POINT) for cell in column]
        for column in cells.values()
    ]
    values = np.array(numbers, np.float64)
    given = np.isfinite(values).astype(np.float64)
    values = np.where(given, values, 0)
    means = values.sum(axis=1, keepdims=True) / given.sum(axis=1, keepdims=True).clip(1)
    centred = (values - means) * given
    pairs = given @ given.T
    squares = centred**2 @ given.T  # Each pair of columns is compared on the records that have both.
    is_close = (np.abs(centred @ centred.T) > CORRELATION * np.sqrt(squares * squares.T)) & (pairs >= DEFAULT_MIN_COUNT)
    np.fill_diagonal(is_close, val=False)
    names = [name for name, row in zip(cells, is_close, strict=True) if row.any()]
    return names if len(names) >= _MANY_COLUMNS else []
