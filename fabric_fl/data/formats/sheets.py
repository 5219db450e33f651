"""Choose a workbook's sheets, join those with the same columns, and ask about hidden or struck-out rows."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import islice

from fabric_fl.data.clarifications import ALL_SHEETS, HIDDEN_ROWS, STRUCK_ROWS, Clarification
from fabric_fl.data.errors import TableError
from fabric_fl.data.formats.source import HEAD_ROWS, CellLayout, Row, Skipped
from fabric_fl.data.parsing.header import distinct_names, headed_layout, header_row
from fabric_fl.data.words import heading

_MARKS = {HIDDEN_ROWS: "hidden in the sheet, by hand or by a filter", STRUCK_ROWS: "struck out in the sheet"}
_ABOVE = Skipped("")  # Replaces a title or header row of a later sheet.


def sheet_question(names: Sequence[str], assumed: str = "") -> Clarification:
    """Build the question that asks a workbook's owner which of several sheets with the same columns to read."""
    choices = {ALL_SHEETS: "all of these sheets are read as one table"}
    choices |= {name: f"only the sheet {name} is read" for name in names}
    return Clarification(
        f"{len(names)} sheets have these columns. Which should be read?", "", choices, "sheet", assumed
    )


def marked_rows_question(key: str, marked: int, rows: int) -> Clarification:
    """Build the question that asks a workbook's owner whether to exclude a sheet's hidden or struck-out rows."""
    text = f"{marked:,} of {rows:,} rows are {_MARKS[key]}. Should they be excluded?"
    return Clarification.of(key, text, assumed="include")


def similar_sheets(layouts: Sequence[CellLayout]) -> list[CellLayout]:
    """Return a workbook's widest sheet and every sheet that shares more than half of its headers, one layout each."""
    widest = set(_header_positions(headed_layout(layouts)[0]))
    like = [
        layout for layout in layouts if layout.sheet and len(widest & {*_header_positions(layout)}) * 2 > len(widest)
    ]
    return [
        next(layout for layout in like if layout.sheet == name) for name in dict.fromkeys(each.sheet for each in like)
    ]


def joined_sheets(layouts: Sequence[CellLayout], *, is_chosen: bool) -> CellLayout:
    """Return one table of the sheets that have the same columns, in any order. Rows are numbered continuously.

    Args:
        layouts: The sheets.
        is_chosen: Whether the table's owner has named each of the sheets.

    Raises:
        TableError: One of the named sheets has other columns.
    """
    sheets = similar_sheets(layouts)
    others = sorted({layout.sheet for layout in layouts if layout.head} - {sheet.sheet for sheet in sheets})
    if others and is_chosen:
        raise TableError(f"the sheet {others[0]} has other columns", remedy="Name only sheets with the same columns.")
    header: dict[str, object] = {}
    for sheet in sheets:
        header |= {
            name: sheet.head[header_row(sheet) or 0][at]
            for name, at in _header_positions(sheet).items()
            if name not in header
        }
    places = [[_header_positions(sheet).get(name) for name in header] for sheet in sheets]

    def rows() -> Iterator[Row]:
        for index, (sheet, positions) in enumerate(zip(sheets, places, strict=True)):
            number = header_row(sheet) or 0
            yield from [_ABOVE] * number
            yield _ABOVE if index else list(header.values())
            for row in islice(sheet.rows(), number + 1, None):
                yield ["" if position is None else row[position] for position in positions] if row else row

    offsets: list[int] = []

    def formats() -> dict[tuple[int, int], str]:
        return {
            (offset + row, positions.index(position)): code
            for sheet, positions, offset in zip(sheets, places, offsets, strict=True)
            for (row, position), code in sheet.formats().items()
            if position in positions
        }

    start, starts, notes = 0, [], []
    marked: dict[str, list[int]] = defaultdict(list)
    merged: dict[int, list[range]] = defaultdict(list)
    uncalculated, hidden_columns = set[int](), set[int]()
    for sheet, positions in zip(sheets, places, strict=True):
        offsets.append(start)
        starts.append(f"{sheet.sheet} from row {start + 1}")
        for key, numbers in sheet.marked_rows.items():
            marked[key] += [start + row for row in numbers]
        for place, position in enumerate(positions):
            if position is None:
                notes.append(
                    f"the sheet {sheet.sheet} has no column {[*header.values()][place]}: its values count as missing"
                )
                continue
            merged[place] += [range(start + rows.start, start + rows.stop) for rows in sheet.merged.get(position, ())]
            uncalculated |= {place} if position in sheet.uncalculated else set()
            hidden_columns |= {place} if position in sheet.hidden_columns else set()
        start += sum(1 for _ in sheet.rows())
    notes.insert(0, f"{len(sheets)} sheets are read as one table: {', '.join(starts)}")
    notes += [f"the sheet {name} has other columns, and is not read" for name in others]
    return CellLayout(
        "several sheets",
        list(islice(rows(), HEAD_ROWS)),
        rows,
        uncalculated=frozenset(uncalculated),
        notes=tuple(notes),
        marked_rows=marked,
        hidden_columns=frozenset(hidden_columns),
        merged=merged,
        formats=formats,
    )


def _header_positions(layout: CellLayout) -> dict[str, int]:
    number = header_row(layout)
    names = [] if number is None else distinct_names(layout.head[number])
    return {heading(name): position for position, name in enumerate(names) if heading(name)}
