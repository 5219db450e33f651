"""Which cells of a row name the schema's columns, and the units that people write there in brackets."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from fabric_fl.data.clarifications import UNIT
from fabric_fl.data.errors import TableError
from fabric_fl.data.formats.source import Layout, Row
from fabric_fl.data.options import ReadingOptions, meanings
from fabric_fl.data.parsing.dates import is_date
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


@dataclass(frozen=True)
class Place:
    """Where a column's cells stand.

    Attributes:
        positions: Of its cells in a row, by what they hold: the value, or the dates since and until.
        unit: The unit that the header names, if the column can be converted from it.
        other_unit: The unit that the header names, if it cannot.
        unit_position: Of the cells that hold the unit of each value; None if no column does.
    """

    positions: Mapping[str, int]
    unit: str | None = None
    other_unit: str | None = None
    unit_position: int | None = None


@dataclass(frozen=True)
class Header:
    """A row that names columns.

    Attributes:
        places: Of the columns that it names.
        twice: Columns that it names more than once, and for each of these cells the option that says it is meant.
        unused: Positions of the cells that name none.
    """

    places: Mapping[str, Place]
    twice: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    unused: tuple[int, ...] = field(default=(), repr=False)


class HeaderFinder:
    """Compare rows with the names that a schema knows.

    Raises:
        TableError: The options name a column that the schema does not have.
    """

    def __init__(self, schema: Schema, options: ReadingOptions) -> None:
        self._schema = schema
        self._options = options
        self._other_units: dict[str, str] = {}
        self._names: dict[str, dict[tuple[str, str], str | None]] = {}  # a date may begin one span and end another
        for column in schema.of_files:
            for name in (column.name, *column.aliases):
                self._know(name, column.name, VALUE)
            if isinstance(column, Number):
                for alias in column.aliases:
                    self._know(alias, column.name, VALUE, self._unit_of(alias, column)[0])
                for name in (column.name, *column.aliases):
                    for unit in units_of(column):
                        self._know(f"{name} {unit}", column.name, VALUE, unit)
                for role, headers in ((SINCE, column.since), (UNTIL, column.until)):
                    for name in headers if isinstance(headers, tuple) else ():
                        self._know(name, column.name, role)
        for header, said in options.columns.items():
            for wanted in meanings(said):
                self._assign(header, wanted)
        chosen = {wanted for said in options.columns.values() for wanted in meanings(said)}
        for column in schema.of_files:
            if {f"{column.name}.{SINCE}", f"{column.name}.{UNTIL}"} <= chosen and column.name not in chosen:
                for known in self._names.values():  # the owner's two dates count, not a header with the column's name
                    known.pop((column.name, VALUE), None)

    def _know(self, header: str, column: str, role: str, unit: str | None = None) -> None:
        self._names.setdefault(heading(header), {})[column, role] = unit

    def read(self, row: Row) -> Header:
        """Return what a row names; perhaps nothing."""
        positions_of: dict[str, dict[str, list[int]]] = {}
        units: dict[str, str | None] = {}
        unused = []
        names = distinct_names(row)
        for position, cell in enumerate(row):
            name = heading(cell) if isinstance(cell, str) else ""
            if name and (numbered := heading(names[position])) in self._names:
                name = numbered  # its owner has said which of them is meant
            if name not in self._names:
                unused += [position] if name else []
                continue
            for (column, role), unit in self._names[name].items():
                positions_of.setdefault(column, {}).setdefault(role, []).append(position)
                units[column] = unit or units.get(column)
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
            places[name] = Place(first, units[name], self._other_units.get(name))
        return Header(places, twice, tuple(unused))

    def _with_units(self, row: Row, unused: Sequence[int], settled: set[str]) -> Iterator[tuple[int, str, str]]:
        """Yield position, column and unit of headers that add a unit in any spelling to a name, as "Age (mois)"."""
        for position in unused:
            name, written = split_ending(str(row[position]))
            for column_name, role in self._names.get(heading(name), ()) if written else ():
                column = self._schema.column(column_name)
                is_open = role == VALUE and column_name not in settled
                if is_open and isinstance(column, Number) and (unit := find_unit(str(written), conversions(column))):
                    yield position, column_name, unit

    def _has_both_ends(self, name: str, roles: Mapping[str, list[int]]) -> bool:
        column = self._schema.column(name)
        ends = ((SINCE, column.since), (UNTIL, column.until)) if isinstance(column, Number) else ()
        return all(role in roles or isinstance(fixed, str) for role, fixed in ends)

    def _assign(self, header: str, wanted: str) -> None:
        name, _, role = wanted.rpartition(".")
        if role not in (SINCE, UNTIL):
            name, role = wanted, VALUE
        if self._schema.leaves_out(name):
            return
        if all(column.name != name for column in self._schema.of_files):
            raise TableError(
                f"the schema has no column {name!r}",
                code="FL-DATA-OPTION",
                remedy=f"Name one of {', '.join(column.name for column in self._schema.of_files)}.",
            )
        for known in self._names.values():
            known.pop((name, role), None)  # nothing else stands for it any more
        column = self._schema.column(name)
        unit, other = self._unit_of(header, column) if isinstance(column, Number) and role == VALUE else (None, None)
        self._know(header, name, role, unit)
        if other is not None:
            self._other_units[name] = other

    def _unit_of(self, header: str, column: Number) -> tuple[str | None, str | None]:
        """Return the unit that a header names, as `unit_in` does, unless the table's owner has said otherwise."""
        if column.name in self._options.units or UNIT in self._options.answers_about(column.name):
            return unit_in(header, units_of(column))[0], None
        return unit_in(header, conversions(column))


def distinct_names(row: Row) -> list[str]:
    """Return what the cells of a row are called: of those that say the same, the second one "age" is "age (2)"."""
    words = [heading(cell) if isinstance(cell, str) else "" for cell in row]
    counts, seen = Counter(words), Counter[str]()
    names = []
    for cell, word in zip(row, words, strict=True):
        seen[word] += 1
        plain = " ".join(str(cell).split())
        names.append(f"{plain} ({seen[word]})" if word and counts[word] > 1 else plain)
    return names


def units_row(row: Row, header: Header, schema: Schema) -> dict[str, str] | None:
    """Return the units that stand below the header, by column; None where the row is not a row of units."""
    units = {}
    for name, place in header.places.items():
        column = schema.column(name)
        if not isinstance(column, Number) or VALUE not in place.positions:
            continue
        position = place.positions[VALUE]
        cell = str(row[position]) if position < len(row) and row[position] is not None else ""
        if not heading(cell):  # empty, or a dash where a number has no unit
            continue
        if unit := find_unit(cell, conversions(column)):
            units[name] = unit
        elif column.unit or not is_common_unit(cell):
            return None
    return units or None


def units_below(head: Sequence[Row], number: int) -> dict[int, str]:
    """Return the common units in the row below a header, by position; none where it is not a row of units.

    Args:
        head: The first rows of a table.
        number: Which of them is the header.
    """
    row, *records = head[number + 1 :] or [[]]
    units = {position: str(cell).strip() for position, cell in enumerate(row) if heading(word_of(cell))}
    for position, unit in units.items():
        below = (word_of(record[position]) for record in records if position < len(record))
        if not is_common_unit(unit) or not is_number(next(filter(None, below), "")):
            return {}
    return units


def with_units(header: Header, head: Sequence[Row], schema: Schema, below: Mapping[str, str]) -> Header:
    """Return a header with the units that are not in it: those in the row below it, and those in other columns.

    Args:
        header: What the first row of `head` names.
        head: The row with the columns' names, and the first rows below it.
        schema: In whose terms.
        below: What `units_row` has found.
    """
    places, beside = dict(header.places), unit_columns(head[0], head[1:])
    for name, place in header.places.items():
        if isinstance(schema.column(name), Number) and VALUE in place.positions:
            position = beside.get(place.positions[VALUE])
            places[name] = replace(place, unit=below.get(name, place.unit), unit_position=position)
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
            matched[names.get(without_unit_word(str(cell)) or "\0", position - 1)] = position
    return matched


def header_row(layout: Layout) -> int | None:
    """Return the first row in which nearly every column has a name, whatever a schema knows; None where none has."""
    most = max((len(_filled(row)) for row in layout.head), default=0)
    for number, row in enumerate(layout.head[:1] if layout.explicit else layout.head):
        names = _filled(row)
        if len(names) >= max(2, most * 0.7) and all(
            isinstance(name, str) and not is_number(word_of(name)) for name in names
        ):
            return number
    return None


def with_two_header_rows(layout: Layout) -> Layout | None:
    """Return a table whose names take two rows with these joined, as "Glucose baseline" and "Glucose month 6".

    Returns:
        None if one row has all names.
    """
    if layout.explicit or layout.exact:
        return None
    single = header_row(layout)
    for number, (top, bottom) in enumerate(zip(layout.head, layout.head[1:], strict=False)):
        if single is not None and number > single:
            break
        if names := _joined_names(top, bottom, layout.head[number + 2 :]):
            return _with_rows(layout, {number: [], number + 1: names})
    return None


def _joined_names(top: Row, bottom: Row, records: Sequence[Row]) -> list[str] | None:
    """Return the names that two rows give together; None if they are not the two rows of a header."""
    width = max(len(top), len(bottom))
    upper, lower = ([*map(_name, row), *[""] * (width - len(row))] for row in (top, bottom))
    pairs = list(zip(upper, lower, strict=True))
    has_single = any(above and not below for above, below in pairs)
    has_span = any(all(pairs[place - 1]) and pairs[place][1] and not pairs[place][0] for place in range(1, width))
    if not has_single or not has_span or any(is_number(word_of(cell)) for cell in (*top, *bottom)):
        return None
    for place, name in enumerate(lower):
        if name and any(place < len(row) and _name(row[place]) == name for row in records):
            return None  # it is the first record
    names, group = [], ""
    for above, below in pairs:
        group = above if above or not below else group
        names.append(f"{group} {below}".strip())
        group = group if below else ""
    return names if len(_filled(names)) >= max(map(len, map(_filled, records)), default=0) else None


def _name(cell: object) -> str:
    return " ".join(str(cell).split()) if word_of(cell) else ""


def _with_rows(layout: Layout, changed: Mapping[int, Row]) -> Layout:
    """Return a layout with other rows at these indices."""

    def rows() -> Iterator[Row]:
        source = layout.rows()
        yield from (changed.get(number, row) for number, row in zip(range(max(changed) + 1), source, strict=False))
        yield from source

    return replace(layout, head=[changed.get(number, row) for number, row in enumerate(layout.head)], rows=rows)


def headed_layout(layouts: Sequence[Layout]) -> tuple[Layout, int]:
    """Return the layout that has most names in a row, whatever a schema knows, and the index of that row.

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
    # blanks separate columns only if nothing else does
    return max(headed, key=lambda pair: (not pair[0].exact, len(_filled(pair[0].head[pair[1]]))))


def _filled(row: Row) -> list[object]:
    return [cell for cell in row if word_of(cell)]
