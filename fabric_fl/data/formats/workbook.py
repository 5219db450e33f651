"""Read tables from workbooks (.xlsx, .xls and .ods) with python-calamine, as a spreadsheet displays them."""

from __future__ import annotations

import zipfile
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any
from xml.parsers import expat

from fabric_fl.data.clarifications import ALL_SHEETS, HIDDEN_ROWS, STRUCK_ROWS
from fabric_fl.data.errors import TableError
from fabric_fl.data.formats.source import HEAD_ROWS, CellLayout, Row, Skipped
from fabric_fl.data.formats.workbook_styles import Appearance, TooLargeError, appearances
from fabric_fl.data.parsing.header import header_row
from fabric_fl.data.parsing.units import Quantity, is_common_unit

if TYPE_CHECKING:
    import python_calamine as calamine

MAX_CELLS = 20_000_000
MAX_BYTES = 512 << 20
_OLE = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
_ROW_LABELS = {HIDDEN_ROWS: "hidden rows", STRUCK_ROWS: "struck-out rows"}
_CACHE_SIZE = 20_000


def is_workbook(start: bytes) -> bool:
    """Return whether a file that begins with these bytes is a ZIP or OLE container, as workbooks are."""
    return start.startswith((b"PK\x03\x04", _OLE))


def sheet_layouts(path: Path, wanted: str | None = None, *, excluded: Collection[str] = ()) -> list[CellLayout]:
    """Open a workbook, and return a `CellLayout` (rows of cells) for each visible sheet, or for each sheet in `wanted`.

    Args:
        path: The workbook.
        wanted: A sheet's name, or several names separated by "/".
        excluded: Which marked rows are not read: `HIDDEN_ROWS`, `STRUCK_ROWS` or both.

    Raises:
        TableError: The workbook is too large, protected by a password or damaged, or lacks a wanted sheet.
    """
    import python_calamine as calamine

    if path.stat().st_size > MAX_BYTES:
        raise _too_many_cells_error(path)
    try:
        # Open a file that is no ZIP archive with calamine first, because it detects password protection.
        book = None if zipfile.is_zipfile(path) else calamine.load_workbook(path)
        styles = appearances(path, MAX_CELLS)
        book = book or calamine.load_workbook(path)
        sheets = [sheet for sheet in book.sheets_metadata if sheet.typ == calamine.SheetTypeEnum.WorkSheet]
        names = [sheet.name for sheet in sheets if sheet.visible == calamine.SheetVisibleEnum.Visible]
        if wanted not in (None, ALL_SHEETS):
            names = list(dict.fromkeys(str(wanted).split("/")))
        if not names or not {*names} <= {sheet.name for sheet in sheets}:
            raise TableError(
                f"{path.name} has no such sheet", remedy="Name one of its sheets as it is written on its tab."
            )
        chosen = [(name, book.get_sheet_by_name(name, load_merged_cells=False)) for name in names]
    except TooLargeError:
        raise _too_many_cells_error(path) from None
    except calamine.PasswordError as error:
        raise TableError(f"{path.name} is protected by a password", remedy="Save it without a password.") from error
    except (calamine.CalamineError, zipfile.BadZipFile, expat.ExpatError, OSError, ValueError) as error:
        raise TableError(
            f"{path.name} cannot be read as a workbook: it is damaged or of another kind",
            code="FL-DATA-FILE",
            remedy="Open it in a spreadsheet and save it as .xlsx.",
        ) from error
    return [_Sheet(sheet, styles.get(name, Appearance()), excluded).layout(path, name) for name, sheet in chosen]


class _Sheet:
    """The rows of a sheet as they look: 46% for 0.46, and the value of a merged cell in each of its rows."""

    def __init__(self, sheet: calamine.CalamineSheet, seen: Appearance, excluded: Collection[str]) -> None:
        self._sheet, self._seen, self._excluded = sheet, seen, excluded
        self._left = sheet.start[1] if sheet.start is not None else 0  # empty columns before the table are not read
        head = list(islice(self._raw_rows(), HEAD_ROWS))
        first = (
            header_row(CellLayout("", head, self._raw_rows)) or 0
        ) + 1  # Merged and hidden cells are handled only below the header.
        end = sheet.end[0] + 1 if sheet.end is not None else 0
        hidden = {row for rows in seen.hidden_rows for row in range(max(rows.start, first), min(rows.stop, end))}
        self._marked = {
            HIDDEN_ROWS: sorted(hidden),
            STRUCK_ROWS: [row for row in self._struck_out_rows() if row >= first],
        }
        self._merged: dict[int, list[range]] = defaultdict(list)
        for rows, column in seen.merged:
            if first <= rows.start < rows.stop - 1 and 0 <= column - self._left < sheet.width:
                self._merged[column - self._left].append(range(rows.start + 1, min(rows.stop, end)))

    def layout(self, path: Path, name: str) -> CellLayout:
        """Return the sheet as a `CellLayout`, whose rows count from 1, while this class's indices count from 0."""
        return CellLayout(
            f"the sheet {name}",
            list(islice(self._displayed_rows(), HEAD_ROWS)),
            self._displayed_rows,
            uncalculated=frozenset(column - self._left for column in self._seen.uncalculated),
            sheet=name,
            formats=partial(self._number_formats, path, name),
            marked_rows={
                key: [row + 1 for row in rows]
                for key, rows in self._marked.items()
                if rows and key not in self._excluded
            },
            hidden_columns=frozenset(column - self._left for column in self._seen.hidden_columns),
            merged={
                position: [range(rows.start + 1, rows.stop + 1) for rows in merged]
                for position, merged in self._merged.items()
            },
        )

    def _number_formats(self, path: Path, name: str) -> dict[tuple[int, int], str]:
        """Read the sheet's number formats, by row number and column index. Only writing its cells again needs them."""
        codes = appearances(path, MAX_CELLS, keeps_codes=True).get(name, Appearance()).units
        formats = {(row + 1, column - self._left): code for (column, code), rows in codes.items() for row in rows}
        for position, merged in self._merged.items():
            for continued in merged:
                if first := formats.get((continued.start, position)):
                    formats |= {(row + 1, position): first for row in continued}
        return formats

    def _struck_out_rows(self) -> Iterator[int]:
        for index, row in enumerate(self._raw_rows()) if self._seen.struck else ():
            if columns := self._seen.struck.get(index):
                filled = {self._left + position for position, cell in enumerate(row) if cell != ""}
                if len(filled.intersection(columns)) * 2 > len(filled):
                    yield index

    def _raw_rows(self) -> Iterator[list[object]]:
        """Return an iterator over the sheet's rows of stored values, without number formats or merged cells applied."""
        return iter(self._sheet.iter_rows() if self._sheet.start is not None else ())  # type: ignore[arg-type]

    def _displayed_rows(self) -> Iterator[Row]:
        """Return the sheet's rows with units from number formats, merged cells filled and excluded rows emptied."""
        rows = self._raw_rows()
        counts = Counter(column for column, _ in self._seen.units)
        units = [
            (column - self._left, _Quantities(unit), frozenset(indices))
            for (column, unit), indices in self._seen.units.items()
            if 0 <= column - self._left < self._sheet.width
            # An unknown currency sign says something only beside another one.
            and (unit == "%" or is_common_unit(unit) or counts[column] > 1)
        ]
        if units:
            rows = _with_units(rows, units)
        if self._merged:
            rows = _fill_merged_cells(rows, self._merged)
        if skipped := {
            row: Skipped(_ROW_LABELS[key]) for key in _ROW_LABELS if key in self._excluded for row in self._marked[key]
        }:
            return (skipped.get(index, row) for index, row in enumerate(rows))
        return rows


class _Quantities(dict[float, Quantity]):
    """A cache that maps a spreadsheet's stored number to the number and unit that it displays, such as 0.46 to 46%."""

    def __init__(self, unit: str) -> None:
        self._unit = unit

    def __missing__(self, number: float) -> Quantity:
        shown = Quantity(float(f"{number * 100:.15g}") if self._unit == "%" else number, self._unit)
        if len(self) < _CACHE_SIZE:
            self[number] = shown
        return shown


def _with_units(
    rows: Iterator[list[Any]], units: Sequence[tuple[int, _Quantities, frozenset[int]]]
) -> Iterator[list[object]]:
    """Yield a sheet's rows, with the unit attached to each number that the spreadsheet displays with one, as in 70 kg.

    Each element of `units` describes one unit in one column: the column's index, a mapping from a bare number to its
    `Quantity` (number and unit), and the indices of the rows that display the unit.
    """
    for index, row in enumerate(rows):
        for position, quantities, indices in units:
            if index in indices and type(row[position]) in (int, float):
                row[position] = quantities[row[position]]
        yield row


def _fill_merged_cells(rows: Iterator[list[object]], merged: dict[int, list[range]]) -> Iterator[list[object]]:
    starts = defaultdict(list)
    for position, ranges in merged.items():
        for continued in ranges:
            starts[continued.start - 1].append((position, continued.stop))
    open_cells: dict[int, tuple[object, int]] = {}
    for index, row in enumerate(rows):
        open_cells = {position: cell for position, cell in open_cells.items() if index < cell[1]}
        for position, (value, _) in open_cells.items():
            row[position] = value
        open_cells |= {position: (row[position], end) for position, end in starts.get(index, ())}
        yield row


def _too_many_cells_error(path: Path) -> TableError:
    return TableError(
        f"{path.name} has more than {MAX_CELLS} cells, according to its own description",
        code="FL-DATA-SIZE",
        remedy="Delete the cells far outside the table, or save the sheet as CSV.",
    )
