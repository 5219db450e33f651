"""Detect summary rows in a table, such as a last row labelled "Total", so that they are not taken for records.

This extends `fl_device.totals` to all cell types that the SDK reads.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

import numpy as np

from fabric_fl.data.formats.source import Row, TypedCells
from fabric_fl.data.parsing.numbers import POINT, is_number
from fl_device import totals


class Totals(totals.Totals):
    """Finds a table's summary rows, such as one labelled "Total". It adds fast paths for cells that polars has read.

    Args:
        records: The first rows below the header, all of one width.
        values: The normalised levels of the schema's categories, which are not taken for labels of totals.
    """

    def __init__(self, records: Sequence[Row], values: Collection[str] = ()) -> None:
        super().__init__(records, is_number, values)

    def texts_of(self, cells: Sequence[object]) -> set[str]:
        """Return a column's distinct texts, to search for labels such as "Total". With polars, numbers are omitted."""
        if isinstance(cells, TypedCells):
            return set(cells.words(~np.isfinite(cells.numbers(POINT)))[0])
        return super().texts_of(cells)

    def is_filled(self, cells: Sequence[object]) -> bool:
        """Return whether every one of a column's `cells` is non-empty."""
        return not cells.are_in([""]).any() if isinstance(cells, TypedCells) else super().is_filled(cells)
