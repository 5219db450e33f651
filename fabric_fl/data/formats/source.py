"""One way to see a source as rows of cells: a sheet of a workbook, a text with one separator, a program's table.

A program's table is a DataFrame, or a database cursor after its query. Rows are read a stretch at a time, as columns.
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
from fl_device.textfile import OR_WINDOWS

if TYPE_CHECKING:
    import numpy as np
    import numpy.typing as npt

Row = Sequence[object]
Columns = Sequence[Sequence[object]]

HEAD = 50
"""Rows among which the header is looked for."""
ROWS_OF_PART = 200
"""Rows that are turned together: few enough to stay in the processor's cache, and not to be searched for garbage."""
_FETCHED = 5000  # rows at a time


class Skipped(list[object]):
    """An empty row in the place of one that is not read, so that the other rows keep their numbers.

    Args:
        kind: What such rows are called in a note, in the plural; "" if they need no note.
    """

    def __init__(self, kind: str) -> None:
        self.kind = kind


class Labels(Skipped):
    """A further row of the header, such as the wording of a survey's questions. `cells` has its texts."""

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
    def separator(self) -> str: ...

    @property
    def size(self) -> int:
        """Bytes of the file."""

    def opened(self, skipped: int) -> AbstractContextManager[TextIO]:
        """Open the file, and read past so many rows."""

    def rows(self, position: int, number: int) -> Iterator[Row]:
        """Yield the rows from a position that `tell` has returned, before which there are `number` rows."""


@dataclass(frozen=True)
class Layout:
    """Rows that can be read from the start; those of a cursor only once.

    Attributes:
        name: What a person would call it.
        head: The first rows.
        rows: Starts reading all of them.
        first: The number that a person sees beside the first row.
        explicit: Whether the first row is the header, whatever stands in it.
        exact: Whether a row with more or fewer cells than the header is not a row of this table.
        uncalculated: Positions of cells in a row that are formulas without a result.
        notes: What its owner should know of how it was opened.
        sheet: The name of the sheet, if it is one sheet of a workbook.
        marked_rows: By the key of their question, the numbers of hidden and of struck-out rows that are read.
        hidden_columns: Positions of the cells in a row that a spreadsheet hides.
        merged: By position, the numbers of the rows whose cell continues a merged cell above it.
        text: The file, if it is a text with one separator between cells.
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

    @property
    def has_commas(self) -> bool:
        """Return whether a spreadsheet wrote it that has commas before decimals: then it separates by semicolons."""
        return self.name == "a text with semicolons"


def frame_layout(data: Any) -> Layout | None:
    """Return the table that a DataFrame (of pandas or polars) or a cursor is; None where it is neither."""
    if is_frame(data):
        header: Row = [str(name) for name in data.columns]
        return _layout("a DataFrame", header, data)
    if is_cursor(data):
        return _layout("a query", [str(column[0]) for column in data.description], data)
    return None


def _layout(name: str, header: Row, data: Any) -> Layout:
    def rows() -> Iterator[Row]:
        return chain([header], map(_plain, _records(data)))

    return Layout(name, [header], rows, first=0, explicit=True)


def _records(data: Any) -> Iterator[Any]:
    if hasattr(data, "itertuples"):
        return iter(data.itertuples(index=False, name=None))
    if hasattr(data, "iter_rows"):
        return iter(data.iter_rows())
    return chain.from_iterable(iter(lambda: data.fetchmany(_FETCHED), []))


def _plain(row: Any) -> Row:
    """Return the row in Python's own types."""
    return [_KINDS[type(cell)](cell) for cell in row]


class _Kinds(dict[type, Callable[[Any], object]]):
    """How cells of each type become Python's own."""

    def __missing__(self, kind: type) -> Callable[[Any], object]:
        if kind.__name__ in ("NAType", "NaTType"):  # what libraries write for no value
            conversion: Callable[[Any], object] = _nothing
        elif kind is bytes:  # such as pandas.read_sas gives without an encoding
            conversion = _decoded
        elif kind.__name__ == "datetime64":  # whose nanoseconds Python's own do not have
            conversion = _moment
        else:
            conversion = _own if hasattr(kind, "item") else _same
        self[kind] = conversion
        return conversion


def _nothing(_: Any) -> None:
    return None


def _same(cell: Any) -> object:
    return cell


def _own(cell: Any) -> object:
    return cell.item()


def _moment(cell: Any) -> object:
    return cell.astype("datetime64[us]").item()


def _decoded(cell: bytes) -> str:
    return cell.decode("utf-8", OR_WINDOWS)


_KINDS = _Kinds()


def columns_of(rows: Iterable[Row]) -> Columns:
    """Return the columns of rows of one width."""
    return list(zip(*rows, strict=True))


class _Cells(Sequence[object]):
    """Cells that are put into one list only when one of them is asked for: most columns of numbers never need it."""

    def __init__(self, parts: Sequence[Sequence[object]]) -> None:
        self._parts = parts

    @cached_property
    def _whole(self) -> list[object]:
        return list(chain.from_iterable(self._parts))

    def __len__(self) -> int:
        return sum(map(len, self._parts))

    def __iter__(self) -> Iterator[object]:
        return chain.from_iterable(self._parts)

    def __getitem__(self, index: Any) -> Any:
        return self._whole[index]


class TypedCells(Sequence[object]):
    """Cells of text in one column, which answer common questions without a Python step for each cell."""

    @abstractmethod
    def numbers(self, mark: str) -> npt.NDArray[np.float64]:
        """Return the plain numbers with this decimal mark, and something not finite for every other cell."""

    @abstractmethod
    def has_mark(self) -> bool:
        """Return whether a cell contains a point or a comma."""

    @abstractmethod
    def words(self, among: npt.NDArray[np.bool_] | None = None) -> tuple[list[str], npt.NDArray[np.intp]]:
        """Return the different texts of all cells or of some, and the index of each cell's text."""

    @abstractmethod
    def different(self) -> list[str]:
        """Return the different texts."""

    @abstractmethod
    def are_in(self, texts: Sequence[object]) -> npt.NDArray[np.bool_]:
        """Return which cells are one of these texts."""


class Stretch:
    """Some rows, as the columns of a few of them and of the next ones."""

    def __init__(self, parts: Sequence[Columns]) -> None:
        self._parts = parts

    def column(self, position: int) -> Sequence[object]:
        """Return the cells at this place of each row."""
        return _Cells([part[position] for part in self._parts])

    def rows(self) -> Iterator[tuple[object, ...]]:
        """Return all rows."""
        return chain.from_iterable(zip(*part, strict=True) for part in self._parts)

    def row(self, index: int) -> list[object]:
        """Return one row."""
        for part in self._parts:
            if index < len(part[0]):
                return [column[index] for column in part]
            index -= len(part[0])
        raise IndexError(index)
