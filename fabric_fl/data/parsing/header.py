"""Find a table's header, match its cells to the schema's columns, and read the units that it names."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from fabric_fl.data.clarifications import UNIT
from fabric_fl.data.errors import TableError
from fabric_fl.data.formats.source import CellLayout, Labels, Row
from fabric_fl.data.options import ReadingOptions, mapping_targets
from fabric_fl.data.parsing.dates import is_date
from fabric_fl.data.parsing.header_units import OtherUnit, is_unit, unit_of_header
from fabric_fl.data.parsing.numbers import is_number
from fabric_fl.data.parsing.units import (
    conversions,
    find_unit,
    is_common_unit,
    is_unit_header,
    split_ending,
    unit_in,
    without_unit_word,
)
from fabric_fl.data.schema import Number, Schema
from fabric_fl.data.schemafile import units_of
from fabric_fl.data.words import NOTHING, heading, word_of

VALUE, SINCE, UNTIL = "value", "since", "until"
_METADATA = re.compile(r'\{"\w+":.*\}')  # Qualtrics writes {"ImportId":"QID1"} below each question.


@dataclass(frozen=True)
class Place:
    """Where a file has one of the schema's columns, and in which unit.

    Attributes:
        positions: The index of the file's column, under the key "value". A duration that is computed from dates has the
            keys "since" and "until" instead, for the columns of its start and end dates.
        unit: The unit that the header names, if it can be converted to the schema's unit.
        other_unit: The unit, or scale such as "000s", that the header names, if it cannot be converted.
        unit_position: The index of the column that holds each value's unit; None if there is none.
    """

    positions: Mapping[str, int]
    unit: str | None = None
    other_unit: OtherUnit | None = None
    unit_position: int | None = None


@dataclass(frozen=True)
class Header:
    """Where each of a schema's columns was found in a candidate header row of a file.

    Attributes:
        places: The position of each matched column, by name.
        twice: For each schema column that several headers match, one HEADER=COLUMN text per header. The user chooses a
            header by passing its text to `--column`.
        unused: Indices of the non-empty cells that match no column.
    """

    places: Mapping[str, Place]
    twice: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    unused: tuple[int, ...] = field(default=(), repr=False)


class HeaderFinder:
    """Matches a row's cells to the names and aliases of a schema's columns.

    Raises:
        TableError: The options name a column that the schema does not have.
    """

    def __init__(self, schema: Schema, options: ReadingOptions) -> None:
        self._schema = schema
        self._options = options
        self._other_units: dict[tuple[str, str], OtherUnit] = {}  # by header and column
        # By normalised header: the unit for each (column, role) that it supplies. One date may serve two durations.
        self._names: dict[str, dict[tuple[str, str], str | None]] = {}
        for column in schema.file_columns:
            for name in (column.name, *column.aliases):
                self._register_header(name, column.name, VALUE)
            if isinstance(column, Number):
                for alias in column.aliases:
                    self._register_numeric_header(alias, column, is_alias=True)
                for name in (column.name, *column.aliases):
                    for unit in units_of(column):
                        self._register_header(f"{name} {unit}", column.name, VALUE, unit)
                for role, headers in ((SINCE, column.since), (UNTIL, column.until)):
                    for name in headers if isinstance(headers, tuple) else ():
                        self._register_header(name, column.name, role)
        for header, said in options.columns.items():
            for wanted in mapping_targets(said):
                self._apply_column_mapping(header, wanted)
        chosen = {wanted for said in options.columns.values() for wanted in mapping_targets(said)}
        for column in schema.file_columns:
            if {f"{column.name}.{SINCE}", f"{column.name}.{UNTIL}"} <= chosen and column.name not in chosen:
                for known in self._names.values():  # The owner's two dates override a header with the column's name.
                    known.pop((column.name, VALUE), None)

    def _register_header(self, header: str, column: str, role: str, unit: str | None = None) -> None:
        """Record that a header supplies `column` in `unit`. `role` is `VALUE`, or a duration's `SINCE` or `UNTIL`."""
        self._names.setdefault(heading(header), {})[column, role] = unit

    def is_name(self, word: str) -> bool:
        """Return whether a cell's text, normalised by `heading`, is a header of one of the schema's columns."""
        return word in self._names

    def read(self, row: Row) -> Header:
        """Match a candidate header row to the schema, and return the positions of the columns that it names."""
        positions_of: dict[str, dict[str, list[int]]] = {}
        units: dict[str, str | None] = {}
        others: dict[str, OtherUnit | None] = {}
        unused = []
        names = distinct_names(row)
        for position, cell in enumerate(row):
            name = heading(cell) if isinstance(cell, str) else ""
            if name and (numbered := heading(names[position])) in self._names:
                name = numbered  # The owner has chosen one of several equal headers.
            if name not in self._names:
                unused += [position] if name else []
                continue
            for (column, role), unit in self._names[name].items():
                positions_of.setdefault(column, {}).setdefault(role, []).append(position)
                units[column] = unit or units.get(column)
                others[column] = self._other_units.get((name, column))
        matched = {name for name, roles in positions_of.items() if VALUE in roles or self._has_both_ends(name, roles)}
        for position, column, unit in [*self._with_units(row, unused, {*matched, *self._options.absent})]:
            positions_of.setdefault(column, {}).setdefault(VALUE, []).append(position)
            units[column] = unit
            unused.remove(position)
        places, twice = {}, {}
        for name, roles in positions_of.items():
            chosen = {VALUE: roles[VALUE]} if VALUE in roles else roles
            if VALUE not in roles and not self._has_both_ends(name, roles):
                continue
            if any(len(positions) > 1 for positions in chosen.values()):
                twice[name] = tuple(
                    f"{names[position]}={name if role == VALUE else f'{name}.{role}'}"
                    for role, positions in chosen.items()
                    if len(positions) > 1
                    for position in positions
                )
            first = {role: positions[0] for role, positions in chosen.items()}
            places[name] = Place(first, units[name], others.get(name))
        return Header(places, twice, tuple(unused))

    def _with_units(self, row: Row, unused: Sequence[int], settled: set[str]) -> Iterator[tuple[int, str, str]]:
        """Yield (position, schema column name, unit) for each unmatched header that is a column's name plus a unit.

        The unit may be in any known language, as in "Age (mois)". Columns named in `settled` are skipped.
        """
        for position in unused:
            name, written = split_ending(str(row[position]))
            for column_name, role in self._names.get(heading(name), ()) if written else ():
                column = self._schema.column(column_name)
                is_open = role == VALUE and column_name not in settled
                if is_open and isinstance(column, Number) and (unit := find_unit(str(written), conversions(column))):
                    yield position, column_name, unit

    def _has_both_ends(self, name: str, roles: Mapping[str, list[int]]) -> bool:
        """Return whether both dates of a duration are available, each from the file or fixed by the schema."""
        column = self._schema.column(name)
        ends = ((SINCE, column.since), (UNTIL, column.until)) if isinstance(column, Number) else ()
        return all(role in roles or isinstance(fixed, str) for role, fixed in ends)

    def _apply_column_mapping(self, header: str, wanted: str) -> None:
        """Apply a user's `--column HEADER=COLUMN` mapping, in place of the schema's own names for that column."""
        name, _, role = wanted.rpartition(".")
        if role not in (SINCE, UNTIL):
            name, role = wanted, VALUE
        if self._schema.leaves_out(name):
            return
        if all(column.name != name for column in self._schema.file_columns):
            raise TableError(
                f"the schema has no column {name!r}",
                code="FL-DATA-OPTION",
                remedy=f"Name one of {', '.join(column.name for column in self._schema.file_columns)}.",
            )
        for known in self._names.values():
            known.pop((name, role), None)  # The owner's choice replaces every other header of this column.
        column = self._schema.column(name)
        if isinstance(column, Number) and role == VALUE:
            self._register_numeric_header(header, column, is_alias=False)
        else:
            self._register_header(header, name, role)

    def _register_numeric_header(self, header: str, column: Number, *, is_alias: bool) -> None:
        """Register a header for a numeric column, with the unit that the header names.

        An unconvertible unit is recorded too, unless the owner has already specified or confirmed the column's unit.
        """
        if column.name in self._options.units or UNIT in self._options.answers_about(column.name):
            unit, other = unit_in(header, units_of(column))[0], None
        else:
            unit, other = unit_of_header(header, column)
        self._register_header(header, column.name, VALUE, unit)
        if other is not None:  # The unit in an alias is uncertain: the schema's author may intend no conversion.
            self._other_units[heading(header), column.name] = other._replace(is_certain=False) if is_alias else other


def distinct_names(row: Row) -> list[str]:
    """Return a row's cells as unique names: two headers "age" become "age (1)" and "age (2)"."""
    words = [heading(cell) if isinstance(cell, str) else "" for cell in row]
    counts, seen = Counter(words), Counter[str]()
    names = []
    for cell, word in zip(row, words, strict=True):
        seen[word] += 1
        plain = " ".join(str(cell).split())
        names.append(f"{plain} ({seen[word]})" if word and counts[word] > 1 else plain)
    return names


def units_row(row: Row, header: Header, schema: Schema) -> dict[str, str] | None:
    """Return each numeric column's unit from a row below the header; None if that row does not hold units."""
    units = {}
    for name, place in header.places.items():
        column = schema.column(name)
        if not isinstance(column, Number) or VALUE not in place.positions:
            continue
        position = place.positions[VALUE]
        cell = str(row[position]) if position < len(row) and row[position] is not None else ""
        if not heading(cell):  # empty, or a dash where a number has no unit
            continue
        if is_number(word_of(cell)):  # "$ -" is 0.
            return None
        if unit := find_unit(cell, conversions(column)):
            units[name] = unit
        elif not is_unit(cell):
            return None
        elif column.unit:
            units[name] = cell.strip()
    return units or None


def units_below(head: Sequence[Row], number: int) -> dict[int, str]:
    """Return the common units in the row below a header, by position; none where it is not a row of units.

    Args:
        head: The first rows of a table.
        number: The index of the header row in `head`.
    """
    row, *records = head[number + 1 :] or [[]]
    units = {position: str(cell).strip() for position, cell in enumerate(row) if heading(word_of(cell))}
    for position, unit in units.items():
        below = (word_of(record[position]) for record in records if position < len(record))
        if not is_common_unit(unit) or not is_number(next(filter(None, below), "")):
            return {}
    return units


def with_units(header: Header, head: Sequence[Row], schema: Schema, below: Mapping[str, str]) -> Header:
    """Return `header` with the units of numeric columns filled in from the rows below it, or from columns of units.

    Args:
        header: Where each schema column was found in the file's header row.
        head: That row, and the first rows below it.
        schema: The columns to read.
        below: By column name, the unit in the row below the header, as `units_row` returns it.
    """
    places, unit_positions = dict(header.places), unit_columns(head[0], head[1:])
    labels = next((row.cells for row in head if isinstance(row, Labels)), ())
    for name, place in header.places.items():
        if not isinstance(column := schema.column(name), Number) or VALUE not in place.positions:
            continue
        position, unit, other = place.positions[VALUE], place.unit, place.other_unit
        if name in below and below[name] in conversions(column):
            unit = below[name]
        elif name in below:
            other = OtherUnit(f"the unit {below[name]}", is_certain=True)
        elif unit is None and other is None and position < len(labels):
            named, other = unit_of_header(str(labels[position]), column)
            unit = named if named != column.unit else None
        places[name] = replace(place, unit=unit, other_unit=other, unit_position=unit_positions.get(position))
    return replace(header, places=places)


def unit_columns(header: Row, records: Sequence[Row]) -> dict[int, int]:
    """Return the positions of columns that hold the unit of each value, by the position of these values.

    Args:
        header: The row with the columns' names.
        records: The first rows below it. They show whether "unit" means mg/dl or a hospital ward.
    """
    names = {heading(split_ending(str(cell))[0]): position for position, cell in enumerate(header)}
    matched = {}
    for position, cell in enumerate(header):
        if not position or not is_unit_header(str(cell)):
            continue
        words = [word for row in records if position < len(row) and (word := word_of(row[position])) not in NOTHING]
        units = [word for word in words if (is_common_unit(word) or "/" in word) and not is_date(word)]
        if len(units) * 2 > sum(map(bool, words)):
            # The units belong to the column that their header names, or else to the one on their left. No name is "\0".
            matched[names.get(without_unit_word(str(cell)) or "\0", position - 1)] = position
    return matched


def header_row(layout: CellLayout) -> int | None:
    """Return the index of the first row that looks like a header, without using a schema; None if none does."""
    most = max((len(_non_empty_cells(row)) for row in layout.head), default=0)
    for number, row in enumerate(layout.head[:1] if layout.explicit else layout.head):
        names = _non_empty_cells(row)
        if len(names) >= max(2, most * 0.7) and all(
            isinstance(name, str) and not is_number(word_of(name)) for name in names
        ):
            return number
    return None


def header_variants(layout: CellLayout) -> list[CellLayout]:
    """Return the table once for each plausible interpretation of its header rows, the likeliest first.

    The header may be one row, two rows that together give the names, or one row followed by rows of descriptions that
    are not data, as survey tools export them.
    """
    if layout.explicit or layout.exact:
        return [layout]
    if (joined := _with_two_header_rows(layout)) is not None:
        return [joined, layout]
    if (number := header_row(layout)) is None:
        return [layout]
    below = dict(enumerate(layout.head[number + 1 : number + 3], number + 1))
    metadata = [at for at, row in below.items() if row and all(_METADATA.fullmatch(str(cell)) for cell in row)]
    layout = _with_replaced_rows(layout, {at: Labels(()) for at in metadata}) if metadata else layout
    if number + 2 in metadata or (
        below and _are_labels(below[number + 1], layout.head[number], layout.head[number + 2 :])
    ):
        return [_with_replaced_rows(layout, {number + 1: Labels(below[number + 1])}), layout]
    return [layout]


def _are_labels(row: Row, header: Row, records: Sequence[Row]) -> bool:
    """Return whether the row below a header holds descriptive column labels rather than the first record.

    It must have phrases above columns of numbers or dates, and no cell that looks like a data value.
    """
    words = [*map(word_of, row)]
    if len(row) != len(header) or not all(words) or any(map(is_number, words)) or words == [*map(word_of, header)]:
        return False
    rows = [[*map(word_of, record)] for record in records if len(record) == len(row)]
    above_numbers = []
    for word, cells in zip(words, zip(*rows, strict=True), strict=False):
        if word in cells or word in NOTHING or is_date(word):
            return False
        if sum(is_number(cell) or is_date(cell) for cell in cells) * 2 > len(cells):
            above_numbers.append(word)
    are_phrases = all(word[0].isalpha() and not is_unit(word) for word in above_numbers)
    return len(above_numbers) > 1 and are_phrases and len({*words}) == len(words) and " " in "".join(above_numbers)


def _with_two_header_rows(layout: CellLayout) -> CellLayout | None:
    """Return the table with a two-row header joined into names such as "Glucose month 6"; None if it has none."""
    single = header_row(layout)
    for number, (top, bottom) in enumerate(zip(layout.head, layout.head[1:], strict=False)):
        if single is not None and number > single:
            break
        if names := _joined_names(top, bottom, layout.head[number + 2 :]):
            return _with_replaced_rows(layout, {number: [], number + 1: names})
    return None


def _joined_names(top: Row, bottom: Row, records: Sequence[Row]) -> list[str] | None:
    """Merge a two-row header into one name per column; return None if the rows do not look like such a header.

    A name in the top row can span several columns: "Glucose" above "month 6" gives "Glucose month 6".
    """
    width = max(len(top), len(bottom))
    upper, lower = ([*map(_cell_as_header_name, row), *[""] * (width - len(row))] for row in (top, bottom))
    pairs = list(zip(upper, lower, strict=True))
    has_single = any(above and not below for above, below in pairs)
    has_span = any(all(pairs[place - 1]) and pairs[place][1] and not pairs[place][0] for place in range(1, width))
    if not has_single or not has_span or any(is_number(word_of(cell)) for cell in (*top, *bottom)):
        return None
    for place, name in enumerate(lower):
        if name and any(place < len(row) and _cell_as_header_name(row[place]) == name for row in records):
            return None  # it is the first record
    names, group = [], ""
    for above, below in pairs:
        group = above if above or not below else group
        names.append(f"{group} {below}".strip())
        group = group if below else ""
    return names if len(_non_empty_cells(names)) >= max(map(len, map(_non_empty_cells, records)), default=0) else None


def _cell_as_header_name(cell: object) -> str:
    return " ".join(str(cell).split()) if word_of(cell) else ""


def _with_replaced_rows(layout: CellLayout, changed: Mapping[int, Row]) -> CellLayout:
    """Return a copy of a table's `CellLayout` with some rows replaced. `changed` maps row indices to the new rows."""

    def rows() -> Iterator[Row]:
        source = layout.rows()
        yield from (changed.get(number, row) for number, row in zip(range(max(changed) + 1), source, strict=False))
        yield from source

    return replace(layout, head=[changed.get(number, row) for number, row in enumerate(layout.head)], rows=rows)


def headed_layout(layouts: Sequence[CellLayout]) -> tuple[CellLayout, int]:
    """Choose among the ways to split a file into cells (`layouts`); return the choice and its header's row index.

    The one whose header row has the most names is chosen. Splitting at spaces is the last resort.

    Raises:
        TableError: No row has a name above each column.
    """
    headed = [(layout, number) for layout in layouts if (number := header_row(layout)) is not None]
    if not headed:
        raise TableError(
            "no row with a name above each column was found",
            code="FL-DATA-HEADER",
            remedy="Write names above the columns.",
        )
    # Spaces count as the separator only if no other separator works.
    return max(headed, key=lambda pair: (not pair[0].exact, len(_non_empty_cells(pair[0].head[pair[1]]))))


def _non_empty_cells(row: Row) -> list[object]:
    return [cell for cell in row if word_of(cell)]
