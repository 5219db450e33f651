"""Columns that are not read, but change what a number means: its unit or currency, its sign, or a < before it."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal

from fabric_fl.data.clarifications import LIMITS, SIGNS, UNITS, Question
from fabric_fl.data.formats.source import Row, RowBlock, TypedCells
from fabric_fl.data.parsing.currencies import is_currency, split_currency
from fabric_fl.data.parsing.header import VALUE, Header, distinct_names, unit_columns
from fabric_fl.data.parsing.header_units import is_unit
from fabric_fl.data.parsing.numbers import is_number
from fabric_fl.data.parsing.units import Quantity, conversions, find_unit, without_unit
from fabric_fl.data.schema import Number, Schema
from fabric_fl.data.words import NOTHING, heading, word_of

_PAIRS = "debit credit, dr cr, dbit crdt, db cr, soll haben, débit crédit, af bij, 借 贷, d c, s h, - +"
_SIDES = [tuple(pair.split()) for pair in _PAIRS.split(",")]
"""The words for a debit and for a credit."""
_NEGATIVE = {"debit": {debit for debit, _ in _SIDES}, "credit": {credit for _, credit in _SIDES}}
_BOUNDS = frozenset(("<", ">", "<=", ">=", "≤", "≥"))
_SIGNS = _BOUNDS.union(*_SIDES)
_MAX_DISTINCT = 40  # A column with more distinct cells than this is no qualifier.


class Qualifiers:
    """Watch the unused columns of a table, and ask once about each that may qualify a column of numbers.

    Args:
        head: The row with the columns' names, and the first rows below it.
        header: The match of the header row to the schema.
        schema: The columns to read.
        answers: What the table's owner has answered.
    """

    def __init__(self, head: Sequence[Row], header: Header, schema: Schema, answers: Mapping[str, str]) -> None:
        row, *records = head
        self._names, self._answers = distinct_names(row), answers
        self._read = {
            place.positions[VALUE]: (column, place)
            for name, place in header.places.items()
            if isinstance(column := schema.column(name), Number) and VALUE in place.positions
        }
        self._numeric = {*self._read, *(position for position in header.unused if _has_numbers(records, position))}
        watched = {*header.unused} - self._numeric - {*unit_columns(row, records).values()} if self._read else ()
        self._measures = {  # These begin with a unit that is not a currency.
            position
            for position in watched
            for word in {word_of(record[position]) for record in records if position < len(record)}
            if len(word) > 1 and is_unit(word) and not is_currency(heading(word))
        }
        self._cells: dict[int, set[object]] = {position: set() for position in sorted(watched)}

    def applied(self, name: str) -> dict[str, tuple[int, str]]:
        """Return the position and the answer of each column that the owner has applied to this one, by its kind."""
        return {
            kind: (position, answer)
            for position in self._cells
            for kind in (UNITS, SIGNS, LIMITS)
            if (answer := self._answers.get(f"{self._names[position]}:{kind}", "ignore")) != "ignore"
            and any(self._read[subject][0].name == name for subject in self._subjects(position, kind))
        }

    def add(self, rows: RowBlock, excluded: Sequence[int]) -> None:
        """Scan the next rows, except those at `excluded`. Most columns are ruled out after the first block."""
        for position, seen in [*self._cells.items()]:
            cells = rows.column(position)
            if excluded:
                skipped = {*excluded}
                cells = [cell for index, cell in enumerate(cells) if index not in skipped]
            with suppress(TypeError):  # A DataFrame may hold lists.
                seen.update(cells.different() if isinstance(cells, TypedCells) else cells)
            if len(seen) > _MAX_DISTINCT or not self._may_qualify({*map(word_of, seen)} - NOTHING - {"", "="}):
                del self._cells[position]

    def _may_qualify(self, words: set[str]) -> bool:
        """Return whether a column with these words so far can still turn out to be a qualifier."""
        units = [unit for column, _ in self._read.values() for unit in conversions(column)]
        return not words or any(word in _SIGNS or is_unit(word) or find_unit(word, units) for word in words)

    def questions(self) -> Iterator[Question]:
        """Yield a question for each unused column that has units, currencies, signs or comparisons."""
        for position, cells in self._cells.items():
            words, header = {*map(word_of, cells)} - {""}, self._names[position]
            for kind, what, fits in (
                (UNITS, "units or currencies", _are_other_units),
                (SIGNS, "signs, or debit and credit", _are_signs),
                (LIMITS, "comparisons such as <", _are_limits),
            ):
                columns = [self._read[subject][0] for subject in self._subjects(position, kind)] if words else []
                if f"{header}:{kind}" not in self._answers and any(fits(words, column) for column in columns):
                    names = " and ".join(column.name for column in columns)
                    text = f"The column {header} is not read, and has {what}. Do they apply to {names}?"
                    yield Question.of(f"{header}:{kind}", text, assumed="ignore")
                    break

    def _subjects(self, position: int, kind: str) -> list[int]:
        """Return the positions of the numbers that are read, and that a column of this kind would qualify.

        That is the column whose name its header repeats, or else the nearest one with numbers. A currency or a sign
        may be anywhere in the row, and applies to all amounts of money.
        """
        header = f" {heading(self._names[position])} "
        named = [at for at in self._numeric if f" {heading(without_unit(self._names[at]))} " in header]
        is_of_money = kind != LIMITS and position not in self._measures
        money = [at for at, (column, _) in self._read.items() if is_of_money and is_currency(column.unit or "")]
        distance = min(abs(at - position) for at in self._numeric)
        neighbours = (
            (position + distance, position - distance) if kind == LIMITS else (position - distance, position + distance)
        )
        nearest = [at for at in neighbours if at in self._read][:1]
        subjects = [max(named, key=lambda at: len(self._names[at]))] if named else money or nearest
        return [at for at in subjects if at in self._read and (kind != UNITS or self._has_open_unit(at))]

    def _has_open_unit(self, position: int) -> bool:
        place = self._read[position][1]
        return place.unit is None and place.unit_position is None


def with_signs(
    cells: Sequence[object], signs: Sequence[object], answer: str, is_missing: Callable[[object], bool]
) -> list[object]:
    """Return the cells with a minus before each whose sign is on the side that the owner has called negative."""
    negative = {sign for sign in set(signs) if word_of(sign) in _NEGATIVE[answer]}
    return [
        _negative(cell) if sign in negative and not is_missing(cell) else cell
        for cell, sign in zip(cells, signs, strict=True)
    ]


def without_limits(cells: Sequence[object], comparisons: Sequence[object]) -> list[object]:
    """Return the cells, with an empty one in place of each that is only a limit."""
    bounds = {each for each in set(comparisons) if word_of(each) in _BOUNDS}
    return ["" if each in bounds else cell for cell, each in zip(cells, comparisons, strict=True)]


def _negative(cell: object) -> object:
    if isinstance(cell, str):
        amount = split_currency(word_of(cell).removeprefix("'"))[0]
        is_positive = re.search("[1-9]", amount) and not amount.startswith(("-", "(")) and not amount.endswith("-")
        return "-" + cell.strip().lstrip("'+") if is_positive else cell
    if isinstance(cell, Quantity):
        return cell._replace(number=_negative(cell.number))
    return -cell if isinstance(cell, int | float | Decimal) and cell > 0 else cell


def _has_numbers(records: Sequence[Row], position: int) -> bool:
    words = [word for row in records if position < len(row) and (word := word_of(row[position])) not in NOTHING]
    return sum(map(is_number, words)) * 2 > sum(map(bool, words))


def _are_other_units(words: set[str], column: Number) -> bool:
    """Return whether words are units, and not all the column's own. Single letters, as for a sex, are none."""
    words, known = {word.rstrip(".") for word in words - NOTHING}, conversions(column)
    units = {word for word in words if find_unit(word, known) or is_unit(word)}
    clear = {word for word in units if len(word) > 1 or not word.isalpha()}
    if column.unit is not None:
        clear = {word for word in clear if is_currency(word) == is_currency(column.unit) or find_unit(word, known)}
    if not clear or len(units) * 2 < len(words):
        return False
    return len(words) > 1 if column.unit is None else any(find_unit(word, known) != column.unit for word in words)


def _are_signs(words: set[str], column: Number) -> bool:
    """Return whether words are both signs. Single letters and "+" are also grades and results of tests."""
    may_be_signed = is_currency(column.unit or "") or column.bounds[0] < 0
    pair = words - (NOTHING - {"-"})
    return any(pair == {debit, credit} and (len(debit) > 1 or may_be_signed) for debit, credit in _SIDES)


def _are_limits(words: set[str], _: Number) -> bool:
    return not _BOUNDS.isdisjoint(words) and words <= _BOUNDS | NOTHING | {"="}
