"""Write a user's table again with further columns of numbers, such as predictions, in that table's own conventions."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from functools import cached_property
from itertools import islice
from pathlib import Path

from fabric_fl.data.formats.export import csv_line, write_workbook
from fabric_fl.data.formats.number_formats import Formatted, formatted_number, shown_text
from fabric_fl.data.formats.source import CellLayout, Labels
from fabric_fl.data.parsing.currencies import split_currency
from fabric_fl.data.parsing.numbers import COMMA, MARKS, POINT, number_in
from fabric_fl.data.parsing.units import Quantity
from fabric_fl.data.table import Table
from fabric_fl.data.words import word_of
from hlf.osutil.harmless_text import harmless

_SIGNIFICANT_DIGITS = 4
_SAMPLED_ROWS = 1000
_SMALLEST_LONG_ID = 10**15  # A spreadsheet keeps 15 digits.
_CODE = re.compile(r"0[0-9]|[0-9]{16}")


@dataclass(frozen=True)
class ExtendedTable:
    """A file's header and the rows below it, with further columns.

    Attributes:
        layout: The file's rows of cells.
        header: The index of its header row.
        table: The records that were read from it.
        columns: By header, one number for each record; NaN for an empty cell.
        decimals: The fewest decimals to which these numbers are rounded. They also keep four significant digits.
    """

    layout: CellLayout
    header: int
    table: Table
    columns: Mapping[str, Sequence[float]]
    decimals: int

    def write_text(self, file: Path) -> None:
        """Write a text file, with the table's separator and decimal mark."""
        text = self.layout.text
        separator = text.separator if text else " " if self.layout.exact else ";" if self._mark == COMMA else ","
        with file.open("w", encoding="utf-8-sig", newline="") as written:  # Excel needs the BOM to detect UTF-8.
            written.writelines(
                csv_line(*map(self._text_of, row), separator=separator, is_own=True) for row in self._rows()
            )

    def write_workbook(self, file: Path, sheet: str) -> None:
        """Write an .xlsx file, in which a text file's numbers are numbers, and its codes stay text."""
        write_workbook(file, {sheet: self._typed_rows() if self.layout.is_text else self._rows()}, is_own=True)

    @cached_property
    def _mark(self) -> str:
        """The decimal mark with which the records were read, or else the one that the other cells suggest."""
        if not self.layout.is_text:
            return self.table.decimal or POINT
        fits = Counter(dict.fromkeys((COMMA, POINT) if self.layout.has_commas else MARKS, 0))
        for row in islice(self.layout.rows(), self.header + 1, _SAMPLED_ROWS):
            amounts = [split_currency(word_of(cell))[0] for cell in row]
            fits.update(mark for amount in amounts for mark in MARKS if number_in(amount, mark) is not None)
        return self.table.decimal or fits.most_common(1)[0][0]

    def _rows(self) -> Iterator[list[object]]:
        """Yield the header, and each row below it that is not empty. Only records get further numbers."""
        names, formats = self.layout.head[self.header], self.layout.formats()
        yield [*names, *map(harmless, self.columns)]
        indices = {number: index for index, number in enumerate(self.table.rows.tolist())}
        for number, row in islice(enumerate(self.layout.rows(), self.layout.first), self.header + 1, None):
            given = row.cells if isinstance(row, Labels) else row
            cells = [_as_stored(cell, formats.get((number, position))) for position, cell in enumerate(given)]
            cells += [""] * (len(names) - len(cells))
            index = indices.get(number)
            added = ["" if index is None else self._rounded(values[index]) for values in self.columns.values()]
            beyond = cells[len(names) :]
            if index is not None or any(cell != "" for cell in cells):
                yield [*cells[: len(names)], *added, *(beyond if any(beyond) else ())]

    def _typed_rows(self) -> Iterator[list[object]]:
        """Yield the rows with numbers in place of their texts, except in columns with codes such as 0742."""
        cells = (pair for row in islice(self.layout.rows(), self.header + 1, None) for pair in enumerate(row))
        codes = {position for position, cell in cells if _CODE.match(str(cell))}
        other = COMMA if self._mark == POINT else POINT
        # In a column with the other decimal mark, a cell such as 3,125 would be taken for thousands.
        with_other = {
            position
            for row in islice(self.layout.rows(), self.header + 1, _SAMPLED_ROWS)
            for position, word in enumerate(map(word_of, row))
            if other in word and number_in(word, other) is not None and number_in(word, self._mark) is None
        }
        rows = self._rows()
        yield next(rows)
        for row in rows:
            yield [
                cell if at in codes or (at in with_other and other in str(cell)) else self._number_of(cell)
                for at, cell in enumerate(row)
            ]

    def _number_of(self, cell: object) -> object:
        if not isinstance(cell, str):
            return cell
        if number := formatted_number(cell, self._mark):
            return number
        # Programs write computed numbers with an exponent, or with more digits than a number format can show.
        is_computed = re.fullmatch(
            rf"-?[0-9]+([{self._mark}][0-9]{{9,}}|([{self._mark}][0-9]+)?[eE][-+][0-9]{{1,2}})", cell
        )
        return float(cell.replace(COMMA, POINT)) if is_computed else cell

    def _rounded(self, number: float) -> float | str:
        if not math.isfinite(number):
            return ""
        return round(number, max(self.decimals, _SIGNIFICANT_DIGITS - 1 - Decimal(number).adjusted()))

    def _text_of(self, cell: object) -> object:
        value, code = cell if isinstance(cell, Formatted) else (cell, "")
        if isinstance(value, bool):
            return str(value).upper()
        if isinstance(value, timedelta):
            minutes, seconds = divmod(round(abs(value.total_seconds())), 60)
            return f"{'-' * (value.days < 0)}{minutes // 60}:{minutes % 60:02}:{seconds:02}"
        return shown_text(value, code, self._mark) if isinstance(value, int | float) else value


def _as_stored(cell: object, code: str | None) -> object:
    """Return a cell with the value that its workbook stores, such as 0.46 for 46%, and with any number format.

    A number that a spreadsheet cannot hold, such as infinity or an ID of 64 bits, becomes text. NaN is an empty cell.
    """
    if isinstance(cell, float) and not math.isfinite(cell):
        return "" if math.isnan(cell) else str(cell)
    if isinstance(cell, int | Decimal) and not -_SMALLEST_LONG_ID < cell < _SMALLEST_LONG_ID:
        return str(cell)
    if isinstance(cell, Quantity) and cell.unit == "%":
        return Formatted(float(Decimal(str(cell.number)) / 100), code or "0%")
    if isinstance(cell, Quantity):
        return Formatted(cell.number, code) if code else str(cell)
    return cell if code is None or isinstance(cell, str) else Formatted(cell, code)
