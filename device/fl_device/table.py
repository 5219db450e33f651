"""Read a machine's CSV table, and convert it to training examples with the task's column descriptions.

The service sends the schema as plain column descriptions. Whatever this module reads, it reads as the SDK does. What
the SDK would infer from the whole file, such as a unit within a cell, is rejected here with its row number.
"""

from __future__ import annotations

import csv
import re
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from fractions import Fraction
from io import StringIO
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from fl_device.errors import DeviceError
from fl_device.garbling import NO_LEVEL, ListedWords
from fl_device.rows import RecordShape, ShiftedRows, classify_row
from fl_device.textfile import (
    BLANKS,
    CODE_PAGES,
    blanks_to_separator,
    declared_encoding,
    encoding_of,
    encoding_warning,
    repair_torn_lines,
)
from fl_device.totals import Totals
from fl_device.words import folded, heading, minus_first, without_zeros

Float64 = npt.NDArray[np.float64]
Places = dict[str, tuple[int, Any]]

_HEAD_ROWS = 20  # the first rows, which are searched for the header
_SEPARATORS = ",;\t|"
_MARKS = {"point": ".", "comma": ","}
_PLAIN = re.compile(r"[+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:e[+-]?[0-9]{1,3})?")
_GROUPED = re.compile(r"[+-]?[1-9][0-9]{0,2}[.,][0-9]{3}")
"""A number whose separator may mark thousands or three decimals, such as 1,234."""
_MARKED = re.compile(r"[+-]?[0-9]*[.,][0-9.,]*(?:[eE][+-]?[0-9]+)?")
_NOT_UTF_8 = re.compile("[\udc80-\udcff]")  # what `surrogateescape` leaves of such bytes
_LONGEST_PART_OF_LETTER = 3  # bytes
_MISFIT = np.inf  # marks a cell that does not fit the schema
MAX_SKIPPED_SHARE = 0.05
"""Up to this share of the records may be skipped for an invalid cell. More suggest that the file is misread."""
_MAX_IMPLAUSIBLE_SHARE = 0.05  # Up to this share of a column's numbers may be out of range, and count as missing.


class Table:
    """A device's CSV table, parsed into numeric columns.

    Rows that are not records, or that lack a value which the task requires, are excluded. So are a few rows with
    an invalid cell, which `note` reports.

    Args:
        path: A text file with a table.
        columns: The column descriptions from the organisation's device service, with the target last.
        decimal: The decimal mark: "point", "comma", or None to detect it.
        encoding: Python's name of the file's encoding; None to detect it.

    Attributes:
        note: A warning about the file's encoding or its rows; None if there is none.

    Raises:
        DeviceError: The file's content does not match the column descriptions. The message gives the position, and
            quotes no value.
    """

    def __init__(
        self, path: Path, columns: list[dict[str, Any]], decimal: str | None = None, encoding: str | None = None
    ) -> None:
        text, self._guess = _read_text_file(path, encoding)
        self.note = encoding_warning(self._guess)
        if not text.strip():
            raise DeviceError("FL-DATA-EMPTY", f"{path.name} is empty")
        try:
            self._parse_records(path, text, columns, decimal)
        except DeviceError:
            finished, line_end, unfinished = text.rpartition("\n")
            if not line_end or not unfinished:
                raise
            self._parse_records(path, finished, columns, decimal)  # The last line may still be being written.

    def _parse_records(self, path: Path, text: str, columns: list[dict[str, Any]], decimal: str | None) -> None:
        """Parse a CSV text into numeric columns, keeping only the rows that are usable records."""
        records = _parse_table(path, text, columns)
        mark = _decimal_mark(records, columns, decimal)
        self._columns = columns
        read: list[Float64] = []  # per column: fixed-point numbers or category codes; NaN if missing
        for column in columns:
            position, unit = records.places[column["name"]]
            cells = records.column(position)
            read.append(
                _parse_number_column(column, cells, unit, mark)
                if column["kind"] == "number"
                else _parse_category_column(column, cells)
            )
        keep = _are_records(records, read, columns)
        for column, values in zip(columns, read):
            if column["kind"] != "number":
                _reject_garbled_words(records, column, values, keep, self._guess)
        uneven = _uneven_rows_warning(records, keep)
        misfits = np.isinf(read) & keep
        skipped = _skipped_rows_warning(records, columns, misfits, int(keep.sum()))
        keep &= ~misfits.any(axis=0)
        self._values: list[Float64] = []
        for column, values in zip(columns, read):
            self._values.append(
                _drop_implausible_numbers(column, values, keep) if column["kind"] == "number" else values
            )
        for column, values in zip(columns, self._values):
            if column is columns[-1] or not (column["flagged"] or column["kind"] == "category"):
                keep &= ~np.isnan(values)
        if not keep.any():
            raise DeviceError("FL-DATA-EMPTY", f"{path.name} has no complete records")
        self._values = [values[keep] for values in self._values]
        self.note = "; ".join(filter(None, (self.note, uneven, skipped))) or None

    def __len__(self) -> int:
        return len(self._values[0])

    def examples(self) -> tuple[npt.NDArray[np.float32], npt.NDArray[Any]]:
        """Return features `[n, inputs]` and labels `[n]`, as the task's model takes them."""
        parts: list[npt.NDArray[Any]] = []
        for column, values in zip(self._columns[:-1], self._values):
            missing = np.isnan(values)
            if column["kind"] == "category":
                parts += [values == level for level in range(column["levels"])]
                continue
            parts.append(np.where(missing, 0.0, _standardise_column(column, values)))
            if column["flagged"]:
                parts.append(missing)
        target, labels = self._columns[-1], _standardise_column(self._columns[-1], self._values[-1])
        inputs = np.stack(parts, axis=1).astype(np.float32)
        return inputs, labels if target["kind"] == "number" else labels.astype(np.int64)

    def counts(self) -> npt.NDArray[np.int32]:
        """Return each column's histogram: its number of missing values, then its count in each bin or category."""
        parts: list[Any] = []
        for column, values in zip(self._columns, self._values):
            given = values[~np.isnan(values)].astype(np.int64)
            if column["kind"] == "number":
                low, cells = column["low"], column["cells"]
                given = np.minimum(cells - 1, (given - low) * cells // (column["high"] - low))
            else:
                cells = column["levels"]
            parts += [[len(values) - len(given)], np.bincount(given, minlength=cells)]
        return np.asarray(np.concatenate(parts), np.int32)


def _standardise_column(column: dict[str, Any], values: Float64) -> Float64:
    if column["kind"] != "number":
        return values
    return np.asarray((values / 10.0 ** column["decimals"] - float(column["center"])) / float(column["scale"]))


class _ParsedTable(NamedTuple):
    """A table split into cells, with its header located.

    Attributes:
        rows: The rows below the header, padded or cut to its width.
        first: The number of the first of these rows, counted from 1 as in a spreadsheet.
        places: The position in a row, and the unit, of each column that the task needs.
        above: The header, and the row of units where there is one.
        widths: How many cells each row has in the file.
        shape: The usual number of cells in a record, and which cells hold numbers or dates.
    """

    rows: list[list[str]]
    first: int
    places: Places
    above: list[list[str]]
    widths: list[int]
    shape: RecordShape

    def column(self, position: int) -> list[str]:
        """Return the cells of one column, from all data rows."""
        return [row[position] for row in self.rows]

    def row(self, index: int) -> list[str]:
        """Return the cells of one data row."""
        return self.rows[index]


def _parse_table(path: Path, text: str, columns: list[dict[str, Any]]) -> _ParsedTable:
    """Split a text table into cells, choosing the separator and header row that name the most expected columns."""
    best: tuple[int, str, int, dict[str, list[tuple[int, Any]]]] = (0, ",", 0, {})
    for separator in (*_SEPARATORS, BLANKS):
        for number, row in enumerate(_split_into_rows(path, text, separator, _HEAD_ROWS)):
            named = _header_positions(row, columns)
            # Blanks also separate words, so they count only if the line has no other separator.
            if len(named) > best[0] and not (separator == BLANKS and _line_has_separator(text, number)):
                best = (len(named), separator, number, named)
    _, separator, number, named = best
    twice = [name for name, positions in named.items() if len(positions) > 1]
    if twice:
        raise DeviceError("FL-DATA-INVALID", f"two headers stand for {twice[0]}")
    lacking = [column["name"] for column in columns if column["name"] not in named]
    if lacking:
        raise DeviceError("FL-DATA-HEADER", f"{path.name} has no column for {', '.join(lacking)}")
    rows = list(_split_into_rows(path, text, separator))
    width, first = len(rows[number]), number + 1
    places = {name: positions[0] for name, positions in named.items()}
    above = [rows[number]]
    if first < len(rows) and (units := _parse_units_row(rows[first], columns, places)):
        above.append(rows[first])
        places, first = {**places, **units}, first + 1
    shape = RecordShape(rows[number], rows[first : first + _HEAD_ROWS])
    for index, row in enumerate(rows[number:], number + 1) if '"' in text else ():
        if count := shape.count_joined_records(row, separator):
            raise DeviceError(
                "FL-DATA-INVALID",
                f"row {index} of {path.name} has quotation marks that join {count} records into one",
                "Remove the quotation mark that begins a cell in that row.",
            )
    records: list[list[str]] = []
    for index, row in enumerate(rows[first:], first + 1):
        if len(row) > width and any(cell.strip() for cell in row[width:]):
            raise DeviceError("FL-DATA-INVALID", f"row {index} of {path.name} has more cells than the header")
        if separator == BLANKS and 0 < len(row) < width:  # It is unknown which cell is missing.
            raise DeviceError("FL-DATA-INVALID", f"row {index} of {path.name} has fewer cells than the header")
        records.append(row[:width] + [""] * (width - len(row)))
    return _ParsedTable(records, first + 1, places, above, [len(row) for row in rows[first:]], shape)


def _line_has_separator(text: str, number: int) -> bool:
    line = next(islice(StringIO(text, newline=""), number, None), "")
    return any(separator in line for separator in _SEPARATORS)


def _read_text_file(path: Path, encoding: str | None) -> tuple[str, str | None]:
    """Return a file's text, and its code page if that is a guess."""
    try:
        encoding = encoding or declared_encoding(path)
        if encoding is None and sys.version_info < (3, 10):  # chardet needs that version.
            return _read_utf_8(path), None
        chosen = encoding or encoding_of(path)
        if chosen is None:
            raise DeviceError("FL-DATA-FILE", f"{path.name} is not a text file")
        with path.open(encoding=chosen, errors="replace", newline="") as file:
            return repair_torn_lines(file.read()), chosen if encoding is None and chosen in CODE_PAGES else None
    except LookupError as error:
        raise DeviceError("FL-DATA-FILE", f"there is no encoding {encoding!r}", "Name one such as cp1250.") from error
    except OSError as error:
        raise DeviceError("FL-DATA-FILE", f"{path} cannot be read: {error.strerror}") from error


def _read_utf_8(path: Path) -> str:
    with path.open(encoding="utf-8-sig", errors="surrogateescape", newline="") as file:
        text = repair_torn_lines(file.read())
    if _NOT_UTF_8.search(text, 0, len(text) - _LONGEST_PART_OF_LETTER):  # The last letter may still be being written.
        raise DeviceError(
            "FL-DATA-FILE",
            f"{path.name} is not in UTF-8, and Python 3.9 cannot find its encoding",
            "Name it, as in --encoding cp1252 or --encoding utf-16, or use Python 3.10 or newer.",
        )
    return _NOT_UTF_8.sub("\ufffd", text)


def _split_into_rows(path: Path, text: str, separator: str, limit: int | None = None) -> Iterator[list[str]]:
    lines: Iterable[str] = islice(StringIO(text, newline=""), limit)
    if separator == BLANKS:
        lines = map(blanks_to_separator, lines)
    try:
        yield from csv.reader(lines, delimiter=separator, skipinitialspace=True)
    except csv.Error as error:
        raise DeviceError("FL-DATA-INVALID", f"{path.name} is not a table in a text file: {error}") from error


def _header_positions(row: list[str], columns: list[dict[str, Any]]) -> dict[str, list[tuple[int, Any]]]:
    """Find the schema's columns in a table's header row; return {column name: [(cell index, unit in that header)]}.

    A column has several items if more than one header matches it, and is absent if none does.
    """
    named: dict[str, list[tuple[int, Any]]] = {}
    for position, cell in enumerate(row):
        name = heading(cell)
        for column in columns:
            if name and name in column["headings"]:
                named.setdefault(column["name"], []).append((position, column["headings"][name]))
    return named


def _parse_units_row(row: list[str], columns: list[dict[str, Any]], places: Places) -> Places | None:
    """Return each column's position with its unit from the row below the header; None if that row has no units."""
    units: Places = {}
    for column in columns:
        position, _ = places[column["name"]]
        cell = heading(row[position]) if column["kind"] == "number" and position < len(row) else ""
        if not cell:
            continue
        unit = column["headings"].get(f"{heading(column['name'])} {cell}")
        if unit is None:
            return None
        units[column["name"]] = (position, unit)
    return units or None


def _are_records(found: _ParsedTable, read: list[Float64], columns: list[dict[str, Any]]) -> npt.NDArray[np.bool_]:
    """Return a Boolean mask of the table rows that are records, not totals, notes, blanks or repeated headers."""
    is_sparse = np.sum([~np.isfinite(values) for values in read], axis=0) * 2 >= len(read)
    keep = np.ones(len(found.rows), np.bool_)
    above = [[heading(cell) for cell in row] for row in found.above]
    words: dict[int, list[str]] = {}
    for index, row in enumerate(found.rows):
        if is_sparse[index] or row[0] == found.above[0][0]:
            words[index] = [heading(cell) for cell in row]
            keep[index] = classify_row(words[index], above) is None
    places = [index for index, width in enumerate(found.widths) if width]  # The SDK also skips empty lines.
    if places:
        levels = {heading(word) for column in columns if column["kind"] == "category" for word in column["words"]}
        filled = found._replace(rows=[found.rows[index] for index in places])
        totals = Totals(filled.rows[:_HEAD_ROWS], _is_number, levels)
        sparse = {order: words[index] for order, index in enumerate(places) if is_sparse[index]}
        keep[[places[index] for index in totals.among(filled, len(places), sparse)]] = False
    return keep


def _is_number(word: str) -> bool:
    return _PLAIN.fullmatch(minus_first(word).replace(",", ".")) is not None


def _uneven_rows_warning(found: _ParsedTable, keep: npt.NDArray[np.bool_]) -> str | None:
    widths = {found.first + index: found.widths[index] for index in np.flatnonzero(keep).tolist()}
    odd = [width for some in found.shape.odd_widths(Counter(widths.values())) for width in some]
    shifted = ShiftedRows(found.above[0])
    for number in widths:
        shifted.add(number, found.rows[number - found.first])
    row = next((row for row, width in widths.items() if width in odd), None) or shifted.first_row()
    return None if row is None else f"row {row} has another number of cells than most: check that none has moved"


def _skipped_rows_warning(
    found: _ParsedTable, columns: list[dict[str, Any]], misfits: npt.NDArray[np.bool_], records: int
) -> str | None:
    """Return a warning about the invalid cells in the mask `[columns, rows]`; raise an error if there are too many."""
    rows = np.flatnonzero(misfits.any(axis=0))
    if not len(rows):
        return None

    def fault(place: int) -> str:
        what = "is not a number" if columns[place]["kind"] == "number" else "has a word that the schema does not know"
        return f"row {found.first + misfits[place].argmax()}, {columns[place]['name']}: {what}"

    if columns[-1]["kind"] != "number":
        # A word that recurs may be the name of a rare outcome, all of whose records would be lost.
        cells = found.column(found.places[columns[-1]["name"]][0])
        if len({cells[row] for row in np.flatnonzero(misfits[-1])}) < misfits[-1].sum():
            raise DeviceError("FL-DATA-INVALID", fault(-1))
    if len(rows) > MAX_SKIPPED_SHARE * records:
        raise DeviceError("FL-DATA-INVALID", fault(int(misfits.sum(axis=1).argmax())))
    faults = "; ".join(map(fault, np.flatnonzero(misfits.any(axis=1))))
    return f"rows skipped for an invalid cell: {len(rows)} ({faults})"


def _decimal_mark(found: _ParsedTable, columns: list[dict[str, Any]], decimal: str | None) -> str:
    """Return a table's decimal mark, "." or ",", inferring it from the numeric cells unless `decimal` names it.

    `decimal` is "point", "comma" or None.

    Raises:
        DeviceError: The mark in a column's numbers could also separate thousands, as in "1,234", and at least one
            number would then be within the column's range.
    """
    if decimal is not None:
        return _MARKS[decimal]
    marks = set()
    for column in columns:
        if column["kind"] != "number":
            continue
        position, unit = found.places[column["name"]]
        marked = [cell for row in found.rows if _MARKED.fullmatch(cell := row[position].strip())]
        if any(not _GROUPED.fullmatch(cell) for cell in marked):
            marks |= {"," if "," in cell else "." for cell in marked if not _GROUPED.fullmatch(cell)}
        elif any(_is_in_range(column, _to_fixed_point(column, re.sub("[.,]", "", cell), unit)) for cell in marked):
            message = f"{column['name']}: is the decimal mark a point or a comma? Both are plausible"
            raise DeviceError("FL-DATA-AMBIGUOUS", message)
        else:
            marks |= {"," if "," in cell else "." for cell in marked}
    return "," if marks == {","} else "."


def _has_decimal_commas(cells: list[str]) -> bool:
    """Return whether a column's only decimal mark is the comma, and no number is ambiguous, as "1,234" is."""
    marked = [cell for cell in map(str.strip, set(cells)) if _MARKED.fullmatch(cell) and cell.strip(".,")]
    return {re.sub("[^.,]", "", cell) for cell in marked} == {","} and not any(map(_GROUPED.fullmatch, marked))


def _parse_number_column(column: dict[str, Any], cells: list[str], unit: Any, mark: str) -> Float64:
    """Parse cells as numbers, scaled by 10^decimals and rounded; NaN if missing, infinity if not a number.

    `mark` is the file's decimal mark. The column's own is tried only for a cell that is no number with the file's.
    """
    has_own_mark = mark == "." and _has_decimal_commas(cells)
    known: dict[str, float] = {}
    steps = np.empty(len(cells))
    for index, cell in enumerate(cells):
        if cell not in known:
            known[cell] = _parse_number_cell(column, folded(cell).replace(mark, "."), unit)
            if has_own_mark and known[cell] == _MISFIT:
                known[cell] = _parse_number_cell(column, folded(cell).replace(",", "."), unit)
        steps[index] = known[cell]
    return steps


def _drop_implausible_numbers(column: dict[str, Any], steps: Float64, keep: npt.NDArray[np.bool_]) -> Float64:
    """Replace numbers outside the schema's range with NaN, and raise an error if there are too many."""
    given = keep & np.isfinite(steps)
    outside = given & ((steps < column["low"]) | (steps > column["high"]))
    if outside.sum() > _MAX_IMPLAUSIBLE_SHARE * given.sum():
        raise DeviceError(
            "FL-DATA-INVALID",
            f"{column['name']}: {outside.sum()} of {given.sum()} values are not plausible; are they in another unit?",
        )
    return np.where(outside, np.nan, steps)


def _parse_number_cell(column: dict[str, Any], word: str, unit: Any) -> float:
    """Parse a cell as a number scaled by 10^decimals; NaN if it is missing, infinity if it is not a number."""
    if not word or word in column["missing"]:
        return np.nan
    if column["low"] < 0:  # If a column cannot be negative, "(12)" or "12-" may mean something else.
        word = minus_first(word)
    if not _PLAIN.fullmatch(word):
        return _MISFIT
    steps = _to_fixed_point(column, word, unit)
    same = any(_PLAIN.fullmatch(code) and float(code) == float(word) for code in column["missing"])
    return np.nan if same and not _is_in_range(column, steps) else float(steps)


def _to_fixed_point(column: dict[str, Any], word: str, unit: Any) -> int:
    """Convert a number's text to the schema's unit, and to an integer scaled by 10^decimals (halves to even)."""
    zero, factor = map(Fraction, unit)
    steps: int = round((Fraction(word) - zero) * factor * 10 ** column["decimals"])
    return steps


def _is_in_range(column: dict[str, Any], steps: int) -> bool:
    return bool(column["low"] <= steps <= column["high"])


def _parse_category_column(column: dict[str, Any], cells: list[str]) -> Float64:
    known: dict[str, float] = {}
    codes = np.empty(len(cells))
    for index, cell in enumerate(cells):
        if cell not in known:
            known[cell] = _parse_category_cell(column, folded(cell))
        codes[index] = known[cell]
    return codes


def _reject_garbled_words(
    found: _ParsedTable, column: dict[str, Any], codes: Float64, keep: npt.NDArray[np.bool_], guess: str | None
) -> None:
    """Raise an error if a wrong encoding seems to have garbled a column's words in the records `keep`."""
    listed, cells = ListedWords(column.get("listed", ()), guess), found.column(found.places[column["name"]][0])
    is_unknown = codes == column["words"].get("*", _MISFIT)
    rows = {cells[row]: row for row in np.flatnonzero(is_unknown & keep)[::-1]}
    rows = {cell: row for cell, row in rows.items() if cell and folded(cell) not in column["words"]}
    remedy = "Pass --encoding to fl-device, and a word's meaning to your organisation's `participant run`."
    option = column.get("option", f"--level {column['name']}=WORD=LEVEL")
    # Unless a level takes all other words, a damaged cell that resembles no listed word is invalid like any other.
    is_garbled = listed.is_garbled if "*" in column["words"] else listed.original_of
    for cell, row in sorted(rows.items(), key=lambda pair: pair[1]):
        if is_garbled(cell):
            message = f"row {found.first + row}, {column['name']}: {listed.fault(cell, option, is_text=True)}"
            raise DeviceError("FL-DATA-INVALID", message, remedy)
    has_level = (keep & ~is_unknown & ~np.isnan(codes)).any()
    if listed.may_hide_garbling and not has_level and not all(map(str.isascii, rows)):
        raise DeviceError("FL-DATA-INVALID", f"{column['name']}: {NO_LEVEL}", remedy)


def _parse_category_cell(column: dict[str, Any], word: str) -> float:
    """Return the numeric code of a cell's category; NaN if it is missing, infinity if it is unknown."""
    if not word:
        return np.nan
    for spelled in (word, without_zeros(word), word.rstrip(".")):
        if spelled in column["words"] and spelled != "*":
            return float(column["words"][spelled])
        if spelled in column["missing"]:
            return np.nan
    return float(column["words"].get("*", _MISFIT))
