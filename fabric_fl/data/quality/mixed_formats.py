"""Detect a workbook's column in which a number format changes the meaning of some numbers, but not of all."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt

from fabric_fl.data.clarifications import UNIT, Clarification
from fabric_fl.data.parsing.currencies import is_currency
from fabric_fl.data.parsing.numbers import NumberCells
from fabric_fl.data.parsing.units import Quantity


class MixedFormats:
    """Notes which of a numeric column's cells show a unit, such as % or SEK, and which are bare numbers.

    Args:
        name: The column's name in the schema.
        numbers: The parser of its cells.
        named: The unit that the header or the table's owner names, if any.
    """

    def __init__(self, name: str, numbers: NumberCells, named: str | None) -> None:
        self._name, self._numbers, self._named = name, numbers, named
        self._shown: set[str] = set()
        self._first_bare_row = 0

    def add(self, cells: Sequence[object], rows: npt.NDArray[np.int64]) -> None:
        """Note the formats of the next records' cells. `rows` has their row numbers."""
        self._shown.update(cell.unit for cell in cells if isinstance(cell, Quantity))
        if not self._first_bare_row:
            self._first_bare_row = next(
                (int(row) for cell, row in zip(cells, rows, strict=True) if self._is_bare(cell)), 0
            )

    def question(self) -> Clarification | None:
        """Return a question if bare numbers stand among converted ones, and nothing says which unit they have."""
        converted = self._converted_units()
        # A header with % does not settle it: a cell that has lost the format of 46% holds 0.46.
        if not self._first_bare_row or not converted or (self._named and "%" not in converted):
            return None
        text = (
            f"{self._name}: some cells have a format with {converted[0]}, but others have none, as in row "
            f"{self._first_bare_row}. If these mean the same, give all cells that format. Can the numbers without it "
            "be used as they are?"
        )
        return Clarification.of(f"{self._name}:{UNIT}", text, assumed="same")

    def doubt(self) -> str | None:
        """Return a warning if the only currency in the formats is not the named one; it may be a computer's default."""
        converted = self._converted_units()
        if not self._named or len(self._shown) != 1 or not any(map(is_currency, converted)):
            return None
        return (
            f"{self._name}: the cells' format shows {converted[0]}, so they are converted from that currency. "
            f"If they are in {self._named}, change the format"
        )

    def _is_bare(self, cell: object) -> bool:
        # Zero is the same on every scale.
        return type(cell) in (int, float) and cell != 0 and not self._numbers.is_missing(cell)

    def _converted_units(self) -> list[str]:
        return sorted(filter(self._numbers.is_changed_by_format, self._shown))
