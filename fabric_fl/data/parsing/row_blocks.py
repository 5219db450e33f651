"""Split the rows below a table's header into blocks of columns, with polars if the file is large."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from importlib.util import find_spec
from itertools import chain, islice, tee
from typing import TYPE_CHECKING

import numpy as np
import numpy.typing as npt

from fabric_fl.data.errors import Problem
from fabric_fl.data.formats.source import (
    ROWS_OF_PART,
    CellLayout,
    Columns,
    Multiline,
    Row,
    RowBlock,
    Skipped,
    columns_of,
)
from fabric_fl.data.parsing.column_parser import ColumnParser
from fabric_fl.data.quality.row_account import MERGED, RowAccount
from fabric_fl.data.read_report import TableFindings
from fabric_fl.data.words import word_of
from fl_device.rows import EMPTY
from hlf.osutil import portability

if TYPE_CHECKING:
    from fabric_fl.data.formats.polars_reader import TypedReader

_FIRST_BLOCK, _BLOCK = 2, 10  # The size of a block, in batches of `ROWS_OF_PART` rows.
_LARGE_BLOCK = 200_000  # Cells at a time in a large text file: each block has a cost, whatever its size.
_TYPED_BYTES = 4 << 20  # A smaller file is read in less time than importing polars takes.
_TYPED_MEMORY = 2 << 30  # With less memory, polars is not used: it would end the process when memory runs out.

Numbers = npt.NDArray[np.int64]


@dataclass
class RowSplitter:
    """Yields the unread rows of a table in blocks, and reports rows that have another width than the header.

    Attributes:
        rows: The unread rows, of which the first has the number `next_number`.
        width: The number of cells in the header.
        positions: The indices of the columns that are read.
        parsers: The columns' parsers. Each makes a quick first pass (`glance`) over a batch while it is in the cache.
        account: Counts the rows that are skipped, padded or cut, for the table's owner.
        each_by_itself: Whether a row of a wrong width only marks its own record as invalid, instead of the table.
    """

    layout: CellLayout
    rows: Iterator[Row]
    next_number: int
    width: int
    positions: set[int]
    parsers: Sequence[ColumnParser]
    account: RowAccount
    findings: TableFindings
    each_by_itself: bool

    def __post_init__(self) -> None:
        self.typed = _typed_reader(self.layout, self.width)
        self._continued = _merged_continuation_rows(self.layout, self.positions)
        self._wide = self._uneven = 0  # The first row with surplus cells, and the first uneven space-separated one.

    def blocks(self) -> Iterator[tuple[Numbers, RowBlock]]:
        """Yield (row numbers, block of rows) for the whole table, with polars where possible for a large file."""
        yield from islice(self._blocks_of_rows(_FIRST_BLOCK), 1)
        size = max(_BLOCK, _LARGE_BLOCK // (self.width * ROWS_OF_PART)) if _is_large_text_file(self.layout) else _BLOCK
        if self.typed is not None:
            for rows in self.typed.blocks(self.next_number - self.layout.first, size * ROWS_OF_PART):
                columns = [rows.column(position) for position in range(self.width)]
                for parser in self.parsers:
                    parser.glance(columns)
                self.next_number += len(columns[0])
                self.rows = self.typed.rest()  # Keeps `peek` correct while the caller handles this block.
                yield np.arange(self.next_number - len(columns[0]), self.next_number), rows
            self.rows = self.typed.rest()
        yield from self._blocks_of_rows(size)

    def peek(self) -> Iterator[Row]:
        """Return an iterator over the rows that have not been read yet, without consuming them."""
        self.rows, later = tee(self.rows)
        return later

    def report_widths(self) -> None:
        """Report the first row that has more or fewer cells than the header."""
        if self._wide and self.each_by_itself:
            self.findings.notes.append(f"row {self._wide} has another number of cells than the header")
        elif self._wide:
            text = f"row {self._wide} has more cells than the header: is a comma within a number taken for a separator?"
            self.findings.problems.append(Problem(text))
        if self._uneven:
            text = (
                f"row {self._uneven} has more or fewer cells than the header, and its cells are separated only by "
                "spaces"
            )
            self.findings.problems.append(Problem(f"{text}: save the table as CSV"))

    def _blocks_of_rows(self, size: int) -> Iterator[tuple[Numbers, RowBlock]]:
        """Yield (row numbers, block of `size` batches of rows) for the rest of the table, without using polars."""
        while parts := list(islice(self._row_batches(), size)):
            yield np.concatenate([numbers for numbers, _ in parts]), RowBlock([columns for _, columns in parts])

    def _row_batches(self) -> Iterator[tuple[Numbers, Columns]]:
        """Yield the remaining rows in small batches, each as its row numbers and its cells by column."""
        while rows := list(islice(self.rows, ROWS_OF_PART)):
            numbers = np.arange(self.next_number, self.next_number + len(rows))
            self.next_number += len(rows)
            if self._continued:
                rows = [
                    Skipped(MERGED) if at in self._continued else row for at, row in zip(numbers, rows, strict=True)
                ]
            if Multiline in set(map(type, rows)):
                self.account.check_quotes(numbers, rows)
            if set(map(len, rows)) != {self.width}:
                numbers, rows = self._fit_rows_to_header(numbers, rows)
            if rows:
                columns = columns_of(rows)
                for parser in self.parsers:
                    parser.glance(columns)
                yield numbers, columns

    def _fit_rows_to_header(self, numbers: Numbers, rows: list[Row]) -> tuple[Numbers, list[Row]]:
        """Pad or cut each row to the header's length, and drop empty rows. Programs omit or add trailing cells."""
        kept: list[tuple[int, Row]] = []
        for number, row in zip(numbers.tolist(), rows, strict=True):
            if not row:
                self.account.exclude(row.kind if isinstance(row, Skipped) else EMPTY, number)
                continue
            is_uneven = self.layout.exact and len(row) != self.width
            is_wide = len(row) > self.width and any(map(word_of, row[self.width :]))
            if (is_uneven or is_wide) and self.each_by_itself:
                self.findings.unfit.add(number)
                self._wide = self._wide or number
            elif is_uneven:
                self._uneven = self._uneven or number
                continue
            elif is_wide:
                self._wide = self._wide or number
                continue
            elif len(row) != self.width:
                self.account.note_width(number, len(row))
            kept.append((number, [*row[: self.width], *[""] * (self.width - len(row))]))
        return np.array([number for number, _ in kept], np.int64), [row for _, row in kept]


def _is_large_text_file(layout: CellLayout) -> bool:
    return layout.text is not None and layout.text.size >= _TYPED_BYTES


def _typed_reader(layout: CellLayout, width: int) -> TypedReader | None:
    """Return a polars-based reader for a large text file; None if polars is not installed, or would not help.

    Small files, files with one column and computers with little memory use Python's `csv` module instead.
    """
    if layout.text is None or not _is_large_text_file(layout) or width < 2:
        return None
    if find_spec("polars") is None or portability.memory() < _TYPED_MEMORY:
        return None
    from fabric_fl.data.formats.polars_reader import TypedReader

    return TypedReader(layout.text, width)


def _merged_continuation_rows(layout: CellLayout, positions: set[int]) -> set[int]:
    """Return the numbers of the spreadsheet rows that only continue cells merged with the row above.

    Only the columns at `positions` are considered. Such rows are not separate records.
    """
    if not all(layout.merged.get(position) for position in positions):
        return set()
    return set.intersection(*({*chain(*layout.merged[position])} for position in positions))
