"""Report the rows of a table that were excluded, or that seem to be split into the wrong cells."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence

import numpy as np
import numpy.typing as npt

from fabric_fl.data.clarifications import QUOTED_ROWS, UNEVEN_ROWS, Clarification
from fabric_fl.data.formats.source import Labels, Multiline, Row, RowBlock, TypedCells
from fabric_fl.data.read_report import TableFindings
from fabric_fl.data.values import Mask
from fabric_fl.data.words import word_of
from fl_device.rows import EMPTY, HEADERS, NOTES, RecordShape, ShiftedRows

TOTALS, MERGED, TITLES = "rows of totals", "rows that only continue merged cells", "rows above the header"
_SINGULAR = {
    EMPTY: "empty row",
    HEADERS: "repeated header",
    NOTES: "note",
    TOTALS: "row of totals",
    MERGED: "row that only continues merged cells",
    TITLES: "row above the header",
}
_MAX_LISTED = 5  # A message lists this many rows of one kind.
_SAMPLED = 100  # From each block, this many whole records and as many that end early are compared.


class _Rows:
    """A count of rows to report, such as empty or too short ones, with the row numbers of the first few."""

    def __init__(self) -> None:
        self.count = 0
        self.first: list[int] = []

    def add(self, number: int) -> None:
        """Count one more row, and keep its row number if it is among the first few."""
        self.count += 1
        if len(self.first) < _MAX_LISTED:
            self.first.append(number)

    def __str__(self) -> str:
        more = ", …" if self.count > len(self.first) else ""
        return f"{'row' if self.count == 1 else 'rows'} {', '.join(map(str, self.first))}{more}"


class RowAccount:
    """Tracks a table's skipped or malformed rows while it is read, to report their row numbers to its owner.

    Args:
        above: The rows up to the header, which is the last of them.
        first: The row number of the first row in `above`.
        records: The first rows below the header.
        answers: The answers of the table's owner to questions about the file, by key.
    """

    def __init__(self, above: Sequence[Row], first: int, records: Sequence[Row], answers: Mapping[str, str]) -> None:
        *titles, header = above
        self._shape, self._width, self._answers = RecordShape(header, records), len(header), answers
        self._shifted = ShiftedRows(header)
        self._excluded: dict[str, _Rows] = defaultdict(_Rows)
        self._widths: dict[int, _Rows] = defaultdict(_Rows)  # Of the records that are not as wide as the header.
        # Rows as wide as the header; rows that stray quotes have joined; rows above the header that look like records.
        self._regular, self._joined, self._lost = _Rows(), _Rows(), _Rows()
        self._pending: dict[int, int] = {}  # The width of each irregular row that is not known to be a record yet.
        self._swallowed = 0  # How many lines that look like records are inside the joined rows.
        self.check_quotes(range(first, first + len(above)), above)
        for number, row in enumerate(titles, first):
            if isinstance(row, Labels):
                self.exclude(row.kind, number)
            elif any(map(word_of, row)):
                self.exclude(TITLES, number)
                if self._shape.has_numbers and self._shape.is_like_record(row):
                    self._lost.add(number)

    def exclude(self, kind: str, number: int) -> None:
        """Record that a row is excluded. `kind` names such rows in the report; if it is "", they are not reported."""
        if kind:
            self._excluded[kind].add(number)

    def check_quotes(self, numbers: Iterable[int], rows: Sequence[Row]) -> None:
        """Note the CSV rows in which stray quotation marks seem to have joined several lines into one cell.

        The table's owner is asked about them later, because the records in those lines would be lost.
        """
        for number, row in zip(numbers, rows, strict=True):
            if isinstance(row, Multiline) and (count := self._shape.count_joined_records(row, row.separator)):
                self._joined.add(int(number))
                self._swallowed += count

    def note_width(self, number: int, width: int) -> None:
        """Record that a row in the current block has `width` cells, which differs from the header's number."""
        self._pending[number] = width

    def add_records(self, numbers: npt.NDArray[np.int64]) -> None:
        """Tally the rows just read by their number of cells, so that too short or too long rows can be reported.

        `numbers` are the row numbers of those that hold records. A row is taken to be as wide as the header unless
        `note_width` has said otherwise.
        """
        regular = numbers
        if self._pending:
            is_irregular = np.isin(numbers, [*self._pending])
            for number in numbers[is_irregular].tolist():
                self._widths[self._pending[number]].add(number)
            regular = numbers[~is_irregular]
            self._pending.clear()
        self._regular.first += regular[: _MAX_LISTED - len(self._regular.first)].tolist()
        self._regular.count += len(regular)

    def sample(self, rows: RowBlock, is_record: Mask, numbers: npt.NDArray[np.int64]) -> None:
        """Keep some of a block's records, to find rows that lack a column. `numbers` are the records' row numbers."""
        last = rows.column(self._shifted.width - 1)
        is_empty = last.are_in([""]) if isinstance(last, TypedCells) else np.array([cell == "" for cell in last])
        indices = np.flatnonzero(is_record)
        for ends_early in (True, False) if self._shifted.needs_whole_rows else (True,):
            chosen = np.flatnonzero(is_empty[indices] == ends_early)
            for at in chosen[:: len(chosen) // _SAMPLED + 1].tolist():
                self._shifted.add(int(numbers[at]), rows.row(int(indices[at])))

    def report(self, findings: TableFindings) -> None:
        """Add notes and questions to `findings` about rows that were skipped, joined, misplaced or of another width."""
        if self._joined.count and QUOTED_ROWS not in self._answers:
            text = (
                f"In {self._joined}, quotation marks join {self._swallowed:,} lines that look like records. This "
                "happens when one cell begins with a quotation mark and a later one ends with one. Are they rows?"
            )
            findings.ask(Clarification.of(QUOTED_ROWS, text))
        for kind, rows in sorted(self._excluded.items()):
            called = kind if rows.count > 1 else _SINGULAR.get(kind, kind.removesuffix("s"))
            findings.notes.append(f"{rows.count} {called} passed over" + (f" ({rows})" if kind != EMPTY else ""))
        if self._lost.count:
            findings.doubts.append(f"the header is below {self._lost}: if these are records, move it to the top")
        if UNEVEN_ROWS not in self._answers:
            self._report_widths(findings)

    def _report_widths(self, findings: TableFindings) -> None:
        """Report to the table's owner the rows that have more or fewer cells than most rows."""
        widths = {**self._widths, self._width: self._regular}
        counts = +Counter({width: rows.count for width, rows in widths.items()})
        wide, short = self._shape.odd_widths(counts)
        if wide:
            usual = max(counts.keys() - {*wide, *short}, key=counts.__getitem__)
            where = " and ".join(f"{width} in {widths[width]}" for width in wide[:_MAX_LISTED])
            text = (
                f"Most rows have {usual} cells, but there are {where}. A separator within a number or a text moves the "
                "later values into other columns: correct such rows in your file. Are all values in their columns?"
            )
            findings.ask(Clarification.of(UNEVEN_ROWS, text, assumed="correct"))
        elif not short and (number := self._shifted.first_row()):
            text = (
                f"Row {number} and others end early, and their values resemble those of later columns. If a part of "
                "your file lacks a column, add empty cells there. Are all values in their columns?"
            )
            findings.ask(Clarification.of(UNEVEN_ROWS, text, assumed="correct"))
        if short:
            where = " and ".join(str(widths[width]) for width in short[:_MAX_LISTED])
            findings.doubts.append(
                f"there are fewer cells than the header has in {where}: the last ones count as empty, which is wrong "
                "if a separator is missing"
            )
