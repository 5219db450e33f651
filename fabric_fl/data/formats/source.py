"""A common view (`CellLayout`) of a workbook's sheet, a text file, a DataFrame or a database cursor as rows of cells.

Rows are read a block (`RowBlock`) at a time, and transposed into columns.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import cached_property
from itertools import chain
from typing import TYPE_CHECKING, Any, Protocol, TextIO

from fabric_fl.data.sources import is_cursor, is_frame
from fabric_fl.data.words import decoded_bytes

if TYPE_CHECKING:
    import numpy as np
    import numpy.typing as npt

Row = Sequence[object]
Columns = Sequence[Sequence[object]]

HEAD_ROWS = 50
"""The number of leading rows that are searched for the header."""
ROWS_OF_PART = 200
"""Rows that are transposed together: few enough to stay in the CPU cache, and out of the garbage collector's scans."""
_ROWS_PER_FETCH = 5000


class Skipped(list[object]):
    """An empty placeholder for a row that is not read, such as a hidden one, so that later rows keep their numbers.

    Args:
        kind: The plural noun by which the table's owner is told of such rows; "" if they are not reported.
    """

    def __init__(self, kind: str) -> None:
        self.kind = kind


class Labels(Skipped):
    """An empty stand-in for a descriptive row below the header, such as the wording of a survey's questions.

    The row is not read as a record. Its texts are kept in the attribute `cells`.
    """

    def __init__(self, cells: Row) -> None:
        super().__init__("further header rows")
        self.cells = cells


class Multiline(list[object]):
    """A row of a text file that takes several lines, because a quoted cell has line breaks."""

    def __init__(self, cells: Row, separator: str) -> None:
        super().__init__(cells)
        self.separator = separator


class Text(Protocol):
    """A text file with a separator, which can be read from any row on."""

    @property
    def separator(self) -> str:
        """The character that separates the cells of a row."""

    @property
    def size(self) -> int:
        """The file's size in bytes."""

    def opened(self, skipped: int) -> AbstractContextManager[TextIO]:
        """Open the file, positioned after its first `skipped` rows."""

    def rows(self, position: int, number: int) -> Iterator[Row]:
        """Yield the file's rows from `position`, an offset that `tell` returned. `number` rows precede that offset."""


@dataclass(frozen=True)
class CellLayout:
    """One way to read a file, a sheet, a DataFrame or a cursor as rows of cells, such as splitting a text at commas.

    The rows can be read repeatedly, except those of a cursor.

    Attributes:
        name: A description for messages, such as "a text with commas".
        head: The first rows.
        rows: A function that returns an iterator over all rows.
        first: The row number of the first row, as messages give it.
        explicit: Whether the first row is always the header.
        exact: Whether every row must have as many cells as the header, as in a text that is split at spaces.
        uncalculated: Indices of the columns that have formulas without a result.
        notes: Messages for the owner about how the source was opened.
        sheet: The name of the sheet, if it is one sheet of a workbook.
        marked_rows: The numbers of the hidden rows and of the struck-out rows that are read, under the keys
            `HIDDEN_ROWS` and `STRUCK_ROWS`.
        hidden_columns: Indices of the columns that a spreadsheet hides.
        merged: By column index, the numbers of the rows whose cell continues a merged cell above it.
        text: The file, if it is a text with one separator between cells.
        damage: The `notes` that warn of lost records.
        formats: A function that reads a workbook's number formats, by row number and column index.
        unread: By header, the note about each column that the rows lack, because it cannot be read.
        guessed_encoding: The code page in which a text file is read, if that is a guess.
    """

    name: str
    head: Sequence[Row] = field(repr=False)
    rows: Callable[[], Iterator[Row]] = field(repr=False)
    first: int = 1
    explicit: bool = False
    exact: bool = False
    uncalculated: frozenset[int] = frozenset()
    notes: tuple[str, ...] = ()
    sheet: str = ""
    marked_rows: Mapping[str, Sequence[int]] = field(default_factory=dict, repr=False)
    hidden_columns: frozenset[int] = frozenset()
    merged: Mapping[int, Sequence[range]] = field(default_factory=dict, repr=False)
    text: Text | None = None
    damage: tuple[str, ...] = ()
    formats: Callable[[], Mapping[tuple[int, int], str]] = field(default=dict, repr=False)
    unread: Mapping[str, str] = field(default_factory=dict)
    guessed_encoding: str | None = None

    @property
    def is_text(self) -> bool:
        """Whether the source is a text file, with any separator."""
        return self.text is not None or self.exact

    @property
    def has_commas(self) -> bool:
        """Return whether decimal commas are likely, because the file is separated by semicolons."""
        return self.name == "a text with semicolons"


def frame_layout(data: Any) -> CellLayout | None:
    """Wrap a pandas or polars DataFrame, or a database cursor, as rows of cells; return None for other data."""
    if is_frame(data):
        header: Row = [str(name) for name in data.columns]
        return _layout_with_header("a DataFrame", header, data)
    if is_cursor(data):
        return _layout_with_header("a query", [str(column[0]) for column in data.description], data)
    return None


def _layout_with_header(name: str, header: Row, data: Any) -> CellLayout:

    def rows() -> Iterator[Row]:
        return chain([header], map(_native_row, _iter_frame_or_cursor_rows(data)))

    return CellLayout(name, [header], rows, first=0, explicit=True)


def _iter_frame_or_cursor_rows(data: Any) -> Iterator[Any]:
    if hasattr(data, "itertuples"):
        rows: Iterable[Any] = data.itertuples(index=False, name=None)
    elif hasattr(data, "iter_rows"):
        rows = data.iter_rows()
    else:
        rows = chain.from_iterable(iter(lambda: data.fetchmany(_ROWS_PER_FETCH), []))
    return iter(rows)


def _native_row(row: Any) -> Row:
    """Return a row of a DataFrame or a database with built-in Python values."""
    return [_CONVERTERS[type(cell)](cell) for cell in row]


class _Converters(dict[type, Callable[[Any], object]]):
    """A cache that maps a cell's type, such as NumPy's, to a function that converts it to a built-in Python value."""

    def __missing__(self, kind: type) -> Callable[[Any], object]:
        if kind.__name__ in ("NAType", "NaTType"):  # These are pandas' missing values.
            conversion: Callable[[Any], object] = _missing_cell_to_none
        elif kind is bytes:  # pandas.read_sas returns bytes if it has no encoding.
            conversion = decoded_bytes
        elif kind.__name__ == "datetime64":  # Python's datetime has no nanoseconds.
            conversion = _datetime64_to_datetime
        else:
            conversion = _numpy_scalar_to_python if hasattr(kind, "item") else _unchanged_cell
        self[kind] = conversion
        return conversion


def _missing_cell_to_none(_: Any) -> None:
    # This is the converter for pandas' missing values, NA and NaT.
    return None


def _unchanged_cell(cell: Any) -> object:
    return cell


def _numpy_scalar_to_python(cell: Any) -> object:
    return cell.item()


def _datetime64_to_datetime(cell: Any) -> object:
    return cell.astype("datetime64[us]").item()


_CONVERTERS = _Converters()


def columns_of(rows: Iterable[Row]) -> Columns:
    """Transpose rows of equal length into columns."""
    return list(zip(*rows, strict=True))


class _Cells(Sequence[object]):
    """A column's cells, joined into one list only when one is indexed. Most numeric columns never need that."""

    def __init__(self, parts: Sequence[Sequence[object]]) -> None:
        self._parts = parts

    @cached_property
    def _whole(self) -> list[object]:
        """The column's cells from all batches of rows, concatenated into one list."""
        return list(chain.from_iterable(self._parts))

    def __len__(self) -> int:
        return sum(map(len, self._parts))

    def __iter__(self) -> Iterator[object]:
        return chain.from_iterable(self._parts)

    def __getitem__(self, index: Any) -> Any:
        return self._whole[index]


class TypedCells(Sequence[object]):
    """A column's text cells with vectorised parsing and look-up, which is much faster than a Python loop over them."""

    @abstractmethod
    def numbers(self, mark: str) -> npt.NDArray[np.float64]:
        """Return the cells as floats, parsed with the decimal mark `mark`; any other cell gives a non-finite value."""

    @abstractmethod
    def has_mark(self) -> bool:
        """Return whether a cell contains a point or a comma."""

    @abstractmethod
    def words(self, among: npt.NDArray[np.bool_] | None = None) -> tuple[list[str], npt.NDArray[np.intp]]:
        """Return the distinct texts of the cells in the mask `among` (None for all), and each cell's index in them."""

    @abstractmethod
    def different(self) -> list[str]:
        """Return the distinct texts of the cells."""

    @abstractmethod
    def are_in(self, texts: Sequence[object]) -> npt.NDArray[np.bool_]:
        """Return a mask of the cells that equal one of `texts`."""


class RowBlock:
    """Consecutive rows of a table that can be read by row or by column. They are stored in small batches, by column."""

    def __init__(self, parts: Sequence[Columns]) -> None:
        self._parts = parts

    def column(self, position: int) -> Sequence[object]:
        """Return the cells of the column at this index."""
        return _Cells([part[position] for part in self._parts])

    def rows(self) -> Iterator[tuple[object, ...]]:
        """Return an iterator over the block's rows, each a tuple of cells."""
        return chain.from_iterable(zip(*part, strict=True) for part in self._parts)

    def row(self, index: int) -> list[object]:
        """Return the cells of the row at `index` in the block."""
        for part in self._parts:
            if index < len(part[0]):
                return [column[index] for column in part]
            index -= len(part[0])
        raise IndexError(index)
