"""Detect and apply columns that qualify a number in another column: its unit, currency, sign, or a < or >."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal

from fabric_fl.data.clarifications import LIMITS, POSITIVE, SIGNS, UNITS, Clarification
from fabric_fl.data.formats.source import Row, RowBlock, TypedCells
from fabric_fl.data.parsing.currencies import is_currency, split_currency
from fabric_fl.data.parsing.header import VALUE, Header, distinct_names, unit_columns
from fabric_fl.data.parsing.header_units import is_unit
from fabric_fl.data.parsing.numbers import is_number
from fabric_fl.data.parsing.units import Quantity, conversions, find_unit, without_unit
from fabric_fl.data.schema import Number, Schema
from fabric_fl.data.values import Integers, missing_in
from fabric_fl.data.words import NOTHING, heading, word_of

_PAIRS = "debit credit, dr cr, dbit crdt, db cr, soll haben, débit crédit, af bij, 借 贷, d c, s h, - +"
_SIDES = [tuple(pair.split()) for pair in _PAIRS.split(",")]
"""The words for a debit and for a credit."""
_NEGATIVE = {"debit": {debit for debit, _ in _SIDES}, "credit": {credit for _, credit in _SIDES}}
_BOUNDS = frozenset(("<", ">", "<=", ">=", "≤", "≥"))
_SIGNS = _BOUNDS.union(*_SIDES)
_MAX_DISTINCT = 40  # A column with more distinct cells than this is no qualifier.
_MIN_POSITIVE = 20  # Fewer amounts can all be positive by chance.


class Qualifiers:
    """Finds columns outside the schema that say how to read a numeric column: its units, its signs, or < and >.

    The table's owner is asked once about each such column, whether to apply it to the numbers.

    Args:
        head: The row with the columns' names, and the first rows below it.
        header: Where each schema column was found in the header row.
        schema: The columns to read.
        answers: The answers of the table's owner to questions about the file, by key.
    """

    def __init__(self, head: Sequence[Row], header: Header, schema: Schema, answers: Mapping[str, str]) -> None:
        row, *records = head
        self._names, self._answers = distinct_names(row), answers
        self._read = {
            place.positions[VALUE]: (column, place)
            for name, place in header.places.items()
            if isinstance(column := schema.column(name), Number) and VALUE in place.positions
        }
        self._numeric = {
            *self._read,
            *(position for position in header.unused if _column_is_mostly_numeric(records, position)),
        }
        watched = {*header.unused} - self._numeric - {*unit_columns(row, records).values()} if self._read else ()
        self._measures = {  # Positions of the unused columns whose first cells have a unit that is not a currency.
            position
            for position in watched
            for word in {word_of(record[position]) for record in records if position < len(record)}
            if len(word) > 1 and is_unit(word) and not is_currency(heading(word))
        }
        self._cells: dict[int, set[object]] = {position: set() for position in sorted(watched)}
        self._signed = [column for column, _ in self._read.values() if _is_signed_amount(column)]
        # The texts of each unused column that has had no more than two so far.
        self._pairs: dict[int, set[str]] = {position: set() for position in header.unused if self._signed}

    def applied(self, name: str) -> dict[str, tuple[int, str]]:
        """Return the other columns that the table's owner has confirmed as saying how to read the numbers in `name`.

        The key says what the other column holds: `UNITS` for units, `SIGNS` for words such as debit and credit, or
        `LIMITS` for < and >. The value is that column's position and the owner's answer.
        """
        return {
            kind: (position, answer)
            for position in self._cells
            for kind in (UNITS, SIGNS, LIMITS)
            if (answer := self._answers.get(f"{self._names[position]}:{kind}", "ignore")) != "ignore"
            and any(self._read[subject][0].name == name for subject in self._qualified_positions(position, kind))
        }

    def add(self, rows: RowBlock, excluded: Sequence[int]) -> None:
        """Collect the distinct cells of unused columns from the next rows, to find columns of units, signs or < and >.

        Rows at the indices `excluded` are skipped. Most columns are ruled out after the first block.
        """
        for position, words in [*self._pairs.items()]:
            words.update({*map(word_of, _distinct_cells(rows, position, excluded))} - (NOTHING - {"-"}))
            if len(words - {""}) > 2:
                del self._pairs[position]
        for position, seen in [*self._cells.items()]:
            seen.update(_distinct_cells(rows, position, excluded))
            if len(seen) > _MAX_DISTINCT or not self._may_qualify({*map(word_of, seen)} - NOTHING - {"", "="}):
                del self._cells[position]

    def _may_qualify(self, words: set[str]) -> bool:
        """Return whether a column with the distinct texts `words` may say how to read the numbers of another column.

        That is so if any text is a unit, a sign such as debit or credit, or a < or >, or if no text has been seen yet.
        """
        units = [unit for column, _ in self._read.values() for unit in conversions(column)]
        return not words or any(word in _SIGNS or is_unit(word) or find_unit(word, units) for word in words)

    def questions(self) -> Iterator[Clarification]:
        """Yield a question to the table's owner for each column outside the schema that may qualify a numeric column.

        Such a column holds units, currencies, debit and credit signs, or comparisons such as <. The question asks
        whether to apply them to the numbers.
        """
        for position, cells in self._cells.items():
            words, header = {*map(word_of, cells)} - {""}, self._names[position]
            for kind, what, fits in (
                (UNITS, "units or currencies", _are_other_units),
                (SIGNS, "signs, or debit and credit", _are_signs),
                (LIMITS, "comparisons such as <", _are_comparison_signs),
            ):
                columns = (
                    [self._read[subject][0] for subject in self._qualified_positions(position, kind)] if words else []
                )
                if f"{header}:{kind}" not in self._answers and any(fits(words, column) for column in columns):
                    names = " and ".join(column.name for column in columns)
                    text = f"The column {header} is not read, and has {what}. Do they apply to {names}?"
                    yield Clarification.of(f"{header}:{kind}", text, assumed="ignore")
                    break

    def positive_questions(self, values: Mapping[str, Integers]) -> Iterator[Clarification]:
        """Yield a question for each amount that may be negative but never is, while an unused column has two values.

        That column may hold the signs, in words that `questions` does not know. One value may be an empty cell.
        """
        pairs = [
            position
            for position, words in self._pairs.items()
            if 2 in (len(words), len(words - {""})) and not any(map(is_currency, words))
        ]
        for column in self._signed:
            amounts, key = values[column.name], f"{column.name}:{POSITIVE}"
            if not pairs or key in self._answers or self._has_known_signs(column):
                continue
            if (amounts > 0).sum() >= _MIN_POSITIVE and not ((amounts < 0) & (amounts != missing_in(amounts))).any():
                text = (
                    f"{column.name} may be negative, but never is. These columns are not read, and have two values "
                    f"each: {', '.join(self._names[position] for position in pairs)}. If one of them says which "
                    "amounts are negative, give these a minus in your file. Are all amounts positive?"
                )
                yield Clarification.of(key, text, assumed="yes")

    def _has_known_signs(self, column: Number) -> bool:
        return any(
            _are_signs({*map(word_of, cells)} - {""}, column)
            and any(self._read[at][0] is column for at in self._qualified_positions(position, SIGNS))
            for position, cells in self._cells.items()
        )

    def _qualified_positions(self, position: int, kind: str) -> list[int]:
        """Return the positions of the numeric columns to which a column of units, signs or comparisons would apply.

        A qualifying column applies to the column whose name its header repeats, or else to the nearest numeric column.
        A currency or a sign may be anywhere in the row, and applies to all amounts of money.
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
        """Return whether neither a header nor a unit column gives the unit of the numeric column at `position`."""
        place = self._read[position][1]
        return place.unit is None and place.unit_position is None


def with_signs(
    cells: Sequence[object], signs: Sequence[object], answer: str, is_missing: Callable[[object], bool]
) -> list[object]:
    """Negate each cell whose entry in a sign column, such as debit or credit, the owner has declared negative."""
    negative = {sign for sign in set(signs) if word_of(sign) in _NEGATIVE[answer]}
    return [
        _make_negative(cell) if sign in negative and not is_missing(cell) else cell
        for cell, sign in zip(cells, signs, strict=True)
    ]


def without_limits(cells: Sequence[object], comparisons: Sequence[object]) -> list[object]:
    """Return a numeric column's cells, with "" for each number that is only a bound, such as a detection limit.

    `comparisons` is a second column of the same rows, in which a sign such as < or > marks a number as a bound.
    """
    bounds = {each for each in set(comparisons) if word_of(each) in _BOUNDS}
    return ["" if each in bounds else cell for cell, each in zip(cells, comparisons, strict=True)]


def _distinct_cells(rows: RowBlock, position: int, excluded: Sequence[int]) -> set[object]:
    cells = rows.column(position)
    if excluded:
        skipped = {*excluded}
        cells = [cell for index, cell in enumerate(cells) if index not in skipped]
    with suppress(TypeError):  # A DataFrame may hold lists.
        return {*(cells.different() if isinstance(cells, TypedCells) else cells)}
    return set()


def _is_signed_amount(column: Number) -> bool:
    """Return whether negative values are to be expected: in money, or in a range that lies evenly around 0."""
    low, high = column.bounds
    return low < 0 and (is_currency(column.unit) if column.unit else low <= -high)


def _make_negative(cell: object) -> object:
    if isinstance(cell, str):
        amount = split_currency(word_of(cell).removeprefix("'"))[0]
        is_positive = re.search("[1-9]", amount) and not amount.startswith(("-", "(")) and not amount.endswith("-")
        return "-" + cell.strip().lstrip("'+") if is_positive else cell
    if isinstance(cell, Quantity):
        return cell._replace(number=_make_negative(cell.number))
    return -cell if isinstance(cell, int | float | Decimal) and cell > 0 else cell


def _column_is_mostly_numeric(records: Sequence[Row], position: int) -> bool:
    words = [word for row in records if position < len(row) and (word := word_of(row[position])) not in NOTHING]
    return sum(map(is_number, words)) * 2 > sum(map(bool, words))


def _are_other_units(words: set[str], column: Number) -> bool:
    """Return whether another column's distinct texts, `words`, seem to be units that change how `column` is read.

    At least half of them must be units, and some text must differ from the unit that the schema gives the numeric
    `column`. If the schema gives none, there must be several texts. Single letters alone do not count as units, because
    they may be codes, as for sex.
    """
    words, known = {word.rstrip(".") for word in words - NOTHING}, conversions(column)
    units = {word for word in words if find_unit(word, known) or is_unit(word)}
    clear = {word for word in units if len(word) > 1 or not word.isalpha()}
    if column.unit is not None:
        clear = {word for word in clear if is_currency(word) == is_currency(column.unit) or find_unit(word, known)}
    if not clear or len(units) * 2 < len(words):
        return False
    return len(words) > 1 if column.unit is None else any(find_unit(word, known) != column.unit for word in words)


def _are_signs(words: set[str], column: Number) -> bool:
    """Return whether a column's distinct values, `words`, are a pair of opposite signs, such as debit and credit.

    `column` is the numeric column to which the signs would apply. Single characters such as + and - may be grades or
    test results, so they count only if that column holds money or can be negative.
    """
    may_be_signed = is_currency(column.unit or "") or column.bounds[0] < 0
    pair = words - (NOTHING - {"-"})
    return any(pair == {debit, credit} and (len(debit) > 1 or may_be_signed) for debit, credit in _SIDES)


def _are_comparison_signs(words: set[str], _: Number) -> bool:
    """Return whether a column's values include a sign such as < or >, and otherwise only "=" or missing values."""
    return not _BOUNDS.isdisjoint(words) and words <= _BOUNDS | NOTHING | {"="}
