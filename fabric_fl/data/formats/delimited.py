"""Read CSV and other delimited text files with Python's `csv`, after detecting the encoding."""

from __future__ import annotations

import csv
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from io import StringIO
from itertools import chain, islice, takewhile
from pathlib import Path
from typing import TYPE_CHECKING, TextIO

from fabric_fl._util.text import format_bytes
from fabric_fl.data.clarifications import QUOTED_ROWS
from fabric_fl.data.errors import TableError
from fabric_fl.data.formats.source import HEAD_ROWS, ROWS_OF_PART, CellLayout, Multiline, Row
from fabric_fl.data.parsing.header import header_row
from fl_device.textfile import (
    BLANKS,
    CODE_PAGES,
    blanks_to_separator,
    encoding_of,
    encoding_warning,
    repair_torn_lines,
)

if TYPE_CHECKING:
    from _csv import Reader

MAX_BYTES = 2 << 30
MAX_LINE = 1 << 20  # characters
PACK_REMEDY = (
    "Pack it once, which needs little memory: `fabric-fl data pack FILE --task TASK --out FOLDER`. "
    "Then name the folder instead of the file."
)

_BLOCK = 1 << 16  # characters
_SEPARATORS = {"commas": ",", "semicolons": ";", "tabs": "\t", "vertical bars": "|", "blanks": BLANKS}
_MANY_ZEROS = re.compile("\0{5,}")
_SEPARATED = re.compile(r"[;|,]$")  # If cells end like this, spaces are not the separator.


def text_layouts(
    path: Path, encoding: str | None = None, *, any_size: bool = False, by_line: bool = False
) -> list[CellLayout]:
    """Return the candidate ways (layouts) to split a text file into cells, one for each likely separator.

    Args:
        path: The file.
        encoding: The file's encoding; None to detect it.
        any_size: Whether the file may exceed `MAX_BYTES`, the limit for reading into memory.
        by_line: Whether every line is one row, so that an unclosed quotation mark is an ordinary character.

    Raises:
        TableError: The file is too large, or is not text.
    """
    size = path.stat().st_size
    if size > MAX_BYTES and not any_size:
        raise TableError(
            f"{path.name} has {format_bytes(size)}, and up to {format_bytes(MAX_BYTES)} are read",
            code="FL-DATA-SIZE",
            remedy=PACK_REMEDY,
        )
    chosen = encoding or _detect_encoding(path)
    guess = chosen if encoding is None and chosen in CODE_PAGES else None
    note = encoding_warning(guess)
    damage = _zero_bytes_warnings(_Text(path, chosen, ",", by_line))
    notes = damage if note is None else (note, *damage)
    layouts: list[CellLayout] = []
    errors: list[TableError] = []
    for name, separator in _SEPARATORS.items():
        text = _Text(path, chosen, separator, by_line)
        rows: Callable[[], Iterator[Row]] = text.rows
        head: list[Row] = []
        try:
            head.extend(islice(rows(), HEAD_ROWS))
        except TableError as error:  # Quotation marks may be valid with another separator.
            errors.append(error)
        if separator == BLANKS and any(_SEPARATED.search(str(cell)) for row in head for cell in row):
            continue
        if head:  # If this layout is chosen, reading all its rows raises the error again.
            if _has_row_names(head):
                head, rows = [["", *head[0]], *head[1:]], partial(_with_row_name_header, rows)
            exact = separator == BLANKS
            layouts.append(
                CellLayout(
                    f"a text with {name}",
                    head,
                    rows,
                    exact=exact,
                    notes=notes,
                    text=None if exact else text,
                    damage=damage,
                    guessed_encoding=guess,
                )
            )
    if errors and not layouts:
        raise errors[0]
    return _drop_false_space_layout(layouts)


def _zero_bytes_warnings(text: _Text) -> tuple[str, ...]:
    """Return a warning with the number and place of a file's zero bytes, if it has any. The reader skips them."""
    with text.opened() as file:
        count = sum(block.count("\0") for block in iter(partial(file.read, _BLOCK), "") if "\0" in block)
        if not count:
            return ()
        file.seek(0)
        before = takewhile(lambda part: "\0" not in part, iter(partial(file.readline, MAX_LINE), ""))
        line = 1 + sum(part.endswith(("\n", "\r")) for part in before)
    return (
        f"the file has zero bytes in place of text ({count:,}, the first in line {line:,}), as after an interrupted "
        "copy. Records may be lost: copy or export it again",
    )


def _drop_false_space_layout(layouts: list[CellLayout]) -> list[CellLayout]:
    """Remove "split at spaces" from the candidate ways to split a text file, if another separator is more likely.

    That is so if splitting at tabs gives a header row, or if another separator does and splitting at spaces gives rows
    of unequal length. The spaces are then between words, not between cells.
    """
    separated = [layout for layout in layouts if not layout.exact and header_row(layout) is not None]
    if any(layout.name == "a text with tabs" for layout in separated):
        return [layout for layout in layouts if not layout.exact]
    return [layout for layout in layouts if not (layout.exact and separated) or _rows_match_header_width(layout)]


def _rows_match_header_width(layout: CellLayout) -> bool:
    number = header_row(layout)
    if number is None:
        return False
    widths = [len(row) for row in layout.head[number + 1 :] if row]
    return widths.count(len(layout.head[number])) * 2 > len(widths)


def _has_row_names(head: list[Row]) -> bool:
    """Return whether the rows begin with a name or number that has no header cell, as R's `write.table` writes them."""
    header, *rows = [row for row in head if row]
    if not rows or any(len(row) != len(header) + 1 for row in rows):
        return False
    names = [str(row[0]) for row in rows]
    numbered = all(name.isdigit() and int(name) == number for number, name in enumerate(names, 1))
    return numbered or (len({*names}) == len(names) > 1 and not any(re.match(r"[-+.,\d]|$", name) for name in names))


def _with_row_name_header(rows: Callable[[], Iterator[Row]]) -> Iterator[Row]:
    lines = rows()
    yield ["", *next(lines)]
    yield from lines


def _detect_encoding(path: Path) -> str:
    """Return Python's name of a text file's encoding.

    Raises:
        TableError: The file is empty, or is not text.
    """
    if not path.stat().st_size:
        raise TableError(f"{path.name} is empty", remedy="Export it again.")
    encoding = encoding_of(path)
    if encoding is None:
        raise TableError(f"{path.name} is neither text nor a workbook", remedy="Save it as CSV or as .xlsx.")
    return encoding


@dataclass(frozen=True)
class _Text:
    """A delimited text file whose rows are read with Python's `csv`, in a known encoding and with a known separator.

    It implements `fabric_fl.data.formats.source.Text`.
    """

    path: Path
    encoding: str
    separator: str
    by_line: bool

    @property
    def size(self) -> int:
        """The file's size in bytes."""
        return self.path.stat().st_size

    @contextmanager
    def opened(self, skipped: int = 0) -> Iterator[TextIO]:
        """Open the text file as a context manager, positioned after its first `skipped` rows."""
        try:
            with self.path.open(encoding=self.encoding, errors="replace", newline="") as file:
                deque(islice(self._split_into_rows(file), skipped), 0)
                yield file
        except LookupError as error:
            raise TableError(
                f"there is no encoding {self.encoding!r}", remedy="Name one such as cp1250 or utf-16."
            ) from error
        except OSError as error:
            raise TableError(f"{self.path} cannot be read: {error.strerror}", code="FL-DATA-FILE") from None

    def rows(self, position: int = 0, number: int = 0) -> Iterator[Row]:
        """Yield the file's rows of cells, starting at the file offset `position`.

        `number` is how many rows precede that offset, so that an error message can name the correct row.
        """
        return chain.from_iterable(self._row_batches(position, number))

    def _row_batches(self, position: int, number: int) -> Iterator[Iterable[Row]]:
        """Yield the file's rows in small batches. A malformed row raises only after the rows before it are yielded."""
        batch: list[Row] = []
        try:
            with self.opened() as file:
                file.seek(position)
                if self.by_line:
                    yield self._split_into_rows(file)
                    return
                reader = self._csv_reader(
                    self._with_blanks_as_separators(chain.from_iterable(_line_blocks(file, self.path)))
                )
                while True:
                    line = reader.line_num
                    try:
                        batch.extend(islice(reader, ROWS_OF_PART))
                    except (csv.Error, TableError):
                        yield map(self._mark_if_multiline, batch)
                        raise
                    if not batch:
                        return
                    yield batch if reader.line_num - line == len(batch) else map(self._mark_if_multiline, batch)
                    number, batch = number + len(batch), []
        except csv.Error as error:
            raise TableError(
                f"{self.path.name}, row {number + len(batch) + 1}: a quotation mark is not closed, or is in the "
                f"middle of a cell ({error})",
                code="FL-DATA-QUOTES",
                remedy=f"Correct that row. If no cell has several lines, pass --answer {QUOTED_ROWS}=rows instead.",
            ) from None

    def _mark_if_multiline(self, row: Row) -> Row:
        text = "".join(map(str, row))
        return Multiline(row, self.separator) if "\n" in text or "\r" in text else row

    def _with_blanks_as_separators(self, lines: Iterator[str]) -> Iterator[str]:
        """Turn the gaps between cells into separators for `csv` if the file is space-separated; else change nothing."""
        return map(blanks_to_separator, lines) if self.separator == BLANKS else lines

    def _csv_reader(self, lines: Iterable[str]) -> Reader:
        return csv.reader(lines, delimiter=self.separator, skipinitialspace=True, strict=True)

    def _split_into_rows(self, file: TextIO) -> Iterator[Row]:
        """Return an iterator over an open file's rows. It never reads ahead, so `tell` gives the next row's offset."""
        lines = self._with_blanks_as_separators(_lines(file, self.path))
        return map(self._split_line, lines) if self.by_line else self._csv_reader(lines)

    def _split_line(self, line: str) -> Row:
        """Split one line into cells. If its quotes are unbalanced, split at every separator and unquote each cell."""
        try:
            return next(self._csv_reader([line]))
        except csv.Error:
            cells = (cell.lstrip(" ") for cell in line.rstrip("\r\n").split(self.separator))
            return [cell[1:-1] if len(cell) > 1 and cell[0] == cell[-1] == '"' else cell for cell in cells]


def _line_blocks(file: TextIO, path: Path) -> Iterator[Iterable[str]]:
    """Yield a text file's lines in large groups, which is faster than reading them singly.

    Once a NUL byte or a very long line is found, the rest of the file goes through the slower `_lines`, which removes
    NUL bytes.
    """
    position = file.tell()
    while text := file.read(_BLOCK):
        end = file.readline(_BLOCK)
        if len(end) == _BLOCK or "\0" in text or "\0" in end:
            file.seek(position)
            yield _lines(file, path)
            return
        yield StringIO(text + end, newline="")
        position = file.tell()


def _lines(file: TextIO, path: Path) -> Iterator[str]:
    """Yield the file's lines, without the NUL bytes that a power cut can leave."""
    line = ""
    while part := file.readline(MAX_LINE):
        line += part
        if len(part) == MAX_LINE:  # The line may be this long only because of NUL bytes.
            line = _MANY_ZEROS.sub("\0" * 4, line)
        if len(line) >= MAX_LINE:
            raise TableError(
                f"{path.name} has a line of more than {MAX_LINE} characters",
                code="FL-DATA-SIZE",
                remedy="This is not a table with a row on each line: export it again as CSV.",
            )
        if len(part) < MAX_LINE or part.endswith(("\n", "\r")):
            yield repair_torn_lines(line)
            line = ""
    if line:
        yield repair_torn_lines(line)
