"""Read the personal identifiers (ID number, name, date) by which records are matched across organisations.

They are never sent in the clear.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.data.clarifications import ORDER
from fabric_fl.data.errors import TableError
from fabric_fl.data.formats.source import Row
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.packed import is_folder
from fabric_fl.data.parsing.dates import ORDERS, days_of
from fabric_fl.data.reader import numbered_rows
from fabric_fl.data.subject_ids import ROUNDED, GroupCells, id_header_rank, is_identity, is_rounded, likeliest_id_column
from fabric_fl.data.table import Table
from fabric_fl.data.values import Integers, missing_in
from fabric_fl.data.words import heading, word_of


def read_identifiers(
    data: Any, table: Table, headers: Mapping[str, str], dates: Sequence[str], options: ReadingOptions | None = None
) -> dict[str, list[str]]:
    """Return each record's identifiers, by identifier name; "" for an empty cell.

    Args:
        data: The table's file, or DataFrame.
        table: The table that was read from `data`.
        headers: The header of each identifier's column, by identifier name.
        dates: Names of the identifiers that are dates. They are returned in the form 1980-12-31.
        options: The table's reading options.

    Raises:
        TableError: A header is missing, or the order of day and month is ambiguous.
    """
    if is_folder(data):
        raise TableError(
            "a packed table no longer has the columns that identify people",
            code="FL-DATA-FILE",
            remedy="Name the file from which it was made.",
        )
    _, header, rows = numbered_rows(data, table.schema, options)
    places = {word: _column_index(header, name) for word, name in headers.items()}
    wanted = frozenset(table.rows.tolist())
    cells = {row: [line[place] for place in places.values()] for row, line in rows if row in wanted}
    if len(cells) < len(wanted):
        raise TableError(
            "this table can be read only once, but a linked analysis reads it twice",
            code="FL-DATA-FILE",
            remedy="Give a file or a DataFrame instead of a query's cursor.",
        )
    people: dict[str, list[str]] = {}
    for number, word in enumerate(places):
        column = [cells[row][number] for row in table.rows.tolist()]
        if (row := next((row for row in cells if is_rounded(cells[row][number])), None)) is not None:
            raise TableError(f"row {row}, {headers[word]}: {ROUNDED}", remedy="Then run the command again.")
        people[word] = _parse_dates(headers[word], column, options) if word in dates else list(_cells_as_text(column))
    return people


def patient_numbers(data: Any, table: Table, options: ReadingOptions | None = None) -> tuple[int, Integers] | None:
    """Return (rank of the ID column's header, distinct hashed patient IDs) for a table; None if it has no IDs.

    The rank, from `id_header_rank`, says how surely the header names a patient ID: 0 is surest. The IDs come from the
    schema's ID column (`group`), or else from a column of the file whose header suggests IDs.

    Args:
        data: The table's file or DataFrame. A database cursor or a folder from `data pack` is not searched for IDs.
        table: The table that was read from `data`.
        options: The table's reading options.
    """
    if table.groups is not None and table.schema.group is not None:
        kind, fingerprints = id_header_rank(table.schema.group.name), table.groups
    elif (isinstance(data, str | Path) and not is_folder(data)) or hasattr(data, "columns"):
        _, header, rows = numbered_rows(data, table.schema, options)
        place = likeliest_id_column({place: str(cell) for place, cell in enumerate(header) if is_identity(str(cell))})
        if place is None:
            return None
        cells = GroupCells(frozenset())
        kind, fingerprints = (
            id_header_rank(str(header[place])),
            cells.read([cells.glance([row[place] for _, row in rows])]).values,
        )
    else:
        return None
    known = np.unique(fingerprints[fingerprints != missing_in(fingerprints)])
    return (kind or 0, known) if len(known) else None


def _column_index(header: Row, name: str) -> int:
    places = [place for place, cell in enumerate(header) if heading(str(cell)) == heading(name)]
    if len(places) != 1:
        known = ", ".join(str(cell) for cell in header if word_of(cell))
        raise TableError(
            f"{len(places) or 'no'} columns are called {name!r}, which identifies people",
            code="FL-DATA-HEADER",
            remedy=f"The table has {known[:400]}. What `people` names is in the creator's schema.",
        )
    return places[0]


def _cells_as_text(column: Sequence[object]) -> Iterator[str]:
    for cell in column:
        yield cell if isinstance(cell, str) else word_of(cell)


def _parse_dates(name: str, column: Sequence[object], options: ReadingOptions | None) -> list[str]:
    """Return ISO dates, parsed in the order of day and month under which most cells are valid."""
    chosen_order, answers = (options.dates, options.answers) if options is not None else (None, {})
    is_swapped = answers.get(f"{name}:{ORDER}") == "swapped"
    orders = (chosen_order,) if chosen_order else ORDERS
    read = {
        order: days_of(column, order, answers, is_swapped=is_swapped, is_order_given=bool(chosen_order))
        for order in orders
    }
    counts = {order: sum(map(bool, days)) for order, days in read.items()}
    best = [order for order, count in counts.items() if count == max(counts.values())]
    if any(read[order] != read[best[0]] for order in best):
        raise TableError(
            f"{name}: is the day or the month first? Both are plausible",
            code="FL-DATA-AMBIGUOUS",
            remedy=f"Say which: --dates {' or '.join(ORDERS)}.",
        )
    return read[best[0]]
