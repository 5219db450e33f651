"""A fast reader for large text files, which splits and converts a column at a time with polars.

polars decides nothing. It gets only lines that Python's `csv` would split in the same way, and its cells go through
the same checks in blocks of the same size. So values, messages and questions do not depend on it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from functools import cached_property, partial
from itertools import chain, islice
from typing import Any

import numpy as np
import numpy.typing as npt
import polars as pl

from fabric_fl.data.distinct import distinct
from fabric_fl.data.formats.source import Row, RowBlock, Text, TypedCells
from fabric_fl.data.values import Mask

_CELLS = 500_000  # Cells that are converted at once, unless one block has more.
_MOST_BLOCKS = 10
_MAX_LINE = 1 << 16  # Characters of a line. Python's csv rejects a cell of twice as many.

Floats = npt.NDArray[np.float64]


class TypedReader:
    """A fast reader that uses polars to split a large delimited text file into blocks of rows.

    It stops at the first group of lines in which a line is not one row of `width` cells. The method `rest` then reads
    the remaining rows with Python's `csv`.

    Args:
        text: The file, with its encoding and separator.
        width: The number of cells in its header; at least two.
    """

    def __init__(self, text: Text, width: int) -> None:
        self._text, self._width = text, width
        self._schema = {str(position): pl.String for position in range(width)}
        self._position = self._number = 0
        self._unread = pl.DataFrame()  # Rows that were parsed, but not yet returned in a block.

    def blocks(self, skipped: int, size: int) -> Iterator[RowBlock]:
        """Yield blocks of `size` rows, after the first `skipped` rows of the file."""
        count = size * min(max(_CELLS // (size * self._width), 1), _MOST_BLOCKS)
        with self._text.opened(skipped) as file:
            lines = iter(partial(file.readline, min(2048 + 64 * self._width, _MAX_LINE)), "")
            self._position, self._number = file.tell(), skipped
            while (frame := self._parse_lines(list(islice(lines, count)))) is not None:
                self._position, self._number = file.tell(), self._number + frame.height
                whole = _Frame(frame)
                for start in range(0, frame.height, size):
                    self._unread = frame.slice(start + size)
                    yield _Block(whole, slice(start, min(start + size, frame.height)))

    def rest(self) -> Iterator[Row]:
        """Return the file's remaining rows, after the last block that `blocks` yielded."""
        return chain(self._unread.iter_rows(), self._text.rows(self._position, self._number))

    def hashes(self, rows: RowBlock) -> npt.NDArray[np.int64]:
        """Return a hash of each row. Equal rows hash equally, whether polars or Python's `csv` parsed them."""
        if isinstance(rows, _Block):
            return rows.frame.hashes[rows.rows_of_frame]
        return _Frame(
            pl.DataFrame([list(rows.column(at)) for at in range(self._width)], self._schema, orient="col")
        ).hashes

    def _parse_lines(self, lines: list[str]) -> pl.DataFrame | None:
        """Parse lines into a polars DataFrame of strings; None if there are none, or they need Python's `csv`."""
        separator = self._text.separator
        data = _unquoted_lines("".join(lines).encode(), separator.encode(), len(lines), self._width) if lines else None
        if data is None:
            return None
        header = f"{separator.join(self._schema)}\n".encode()  # Without it, polars would look for a BOM or for gzip.
        return pl.read_csv(header + data, separator=separator, quote_char=None, schema=self._schema).fill_null("")


def _unquoted_lines(data: bytes, separator: bytes, count: int, width: int) -> bytes | None:
    """Strip quotation marks and leading spaces from the cells of `count` CSV lines, so that polars can split them.

    Return None unless every line has exactly `width` cells, and no quoted cell contains a separator, a quotation mark
    or a line break. Python's `csv` then parses the lines instead.
    """
    if b"\r" in data:
        data = data.replace(b"\r\n", b"\n")
    # Keep only separators, quotes, line breaks and NULs: without pairs of quotes, every line must then look the same.
    structure = data.translate(None, bytes(set(range(256)) - set(b'\n\r\0"' + separator)))
    if structure.replace(b'""', b"") != (separator * (width - 1) + b"\n") * count:
        return None
    if b" " in data:
        data = re.sub(b"([\n%b]) +" % re.escape(separator), rb"\1", data.lstrip(b" "))
    if quotes := structure.count(b'"'):
        opening = data.count(separator + b'"') + data.count(b'\n"') + data.startswith(b'"')
        closing = data.count(b'"' + separator) + data.count(b'"\n')
        return data.replace(b'"', b"") if quotes == 2 * opening == 2 * closing else None
    return data


class _Column:
    """A polars column of text cells. It caches results, such as parsed numbers, for all blocks that share it."""

    def __init__(self, series: pl.Series) -> None:
        self.series = series
        self._equal: dict[object, Mask] = {}

    def equals(self, text: object) -> Mask:
        """Return a mask of the cells that equal `text`. The result is cached.

        Comparing with one text at a time is far faster than polars' `is_in`, which plans a query on each call.
        """
        if text not in self._equal:
            self._equal[text] = (self.series == text).to_numpy()
        return self._equal[text]

    @cached_property
    def with_point(self) -> Floats:
        """The cells as floats, parsed with a decimal point; NaN for a cell that is not such a number."""
        return self.series.cast(pl.Float64, strict=False).to_numpy()

    @cached_property
    def with_comma(self) -> Floats:
        """The cells as floats, parsed with a decimal comma; NaN for a cell that is not such a number."""
        swapped = self.series.str.replace_many([",", "."], [".", ","])
        return swapped.cast(pl.Float64, strict=False).to_numpy()

    @cached_property
    def has_mark(self) -> Mask:
        """A mask of the cells that contain a point or a comma."""
        return self.series.str.contains_any([".", ","]).to_numpy()

    @cached_property
    def words(self) -> tuple[list[str], npt.NDArray[np.integer[Any]]]:
        """The column's distinct texts, and for each row the index of its text among them."""
        different = self.series.unique()
        return different.to_list(), self.series.cast(pl.Enum(different)).to_physical().to_numpy()


class _Frame:
    """A polars DataFrame of text cells that several blocks of rows share."""

    def __init__(self, frame: pl.DataFrame) -> None:
        self.frame = frame
        self.columns = [_Column(series) for series in frame.get_columns()]

    @cached_property
    def hashes(self) -> npt.NDArray[np.int64]:
        """A 64-bit hash of each row of the DataFrame."""
        return self.frame.hash_rows().to_numpy().view(np.int64)


class _Cells(TypedCells):
    """The cells of one column in one block of rows, backed by a polars series."""

    def __init__(self, column: _Column, rows: slice) -> None:
        self._column, self._rows = column, rows

    @cached_property
    def _texts(self) -> list[str]:
        return self._column.series[self._rows].to_list()

    def __len__(self) -> int:
        return int(self._rows.stop - self._rows.start)

    def __iter__(self) -> Iterator[object]:
        return iter(self._texts)

    def __getitem__(self, index: Any) -> Any:
        return self._texts[index]

    def numbers(self, mark: str) -> Floats:
        """Return the cells as floats, parsed with the decimal mark `mark`; NaN for a cell that is not a number."""
        return (self._column.with_point if mark == "." else self._column.with_comma)[self._rows]

    def has_mark(self) -> bool:
        """Return whether any cell contains a point or a comma."""
        numbers = self.numbers(".")
        # Try a likely cell first.
        first = self._column.series[self._rows.start + int(np.argmax(numbers != np.rint(numbers)))]
        return "." in first or "," in first or bool(self._column.has_mark[self._rows].any())

    def words(self, among: Mask | None = None) -> tuple[list[str], npt.NDArray[np.intp]]:
        """Return the distinct texts of the cells that the mask `among` selects, and each cell's index among them."""
        if among is not None and not among.any():
            return [], np.zeros(0, np.intp)
        words, codes = self._column.words
        used = distinct(codes[self._rows][slice(None) if among is None else among].astype(np.int64))
        return [words[code] for code in used.values.tolist()], used.places

    def different(self) -> list[str]:
        """Return the distinct texts of the cells."""
        cells = self._column.series[self._rows]
        return [cells[0]] if (cells == cells[0]).all() else cells.unique().to_list()

    def are_in(self, texts: Sequence[object]) -> Mask:
        """Return a mask of the cells that equal one of `texts`."""
        matches = np.zeros(len(self), np.bool_)
        for text in texts:
            matches |= self._column.equals(text)[self._rows]
        return matches


class _Block(RowBlock):
    """A block of rows that is a slice of a polars DataFrame."""

    def __init__(self, frame: _Frame, rows: slice) -> None:
        self.frame, self.rows_of_frame = frame, rows
        self._columns = [_Cells(column, rows) for column in frame.columns]
        super().__init__([self._columns])

    def column(self, position: int) -> Sequence[object]:
        """Return the cells of the column at index `position` in this block of rows."""
        return self._columns[position]

    def row(self, index: int) -> list[object]:
        """Return the cells of the row at `index` in this block of rows."""
        return list(self.frame.frame.row(self.rows_of_frame.start + index))
