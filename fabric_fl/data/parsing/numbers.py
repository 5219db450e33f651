"""Parse numbers as people write them: with a decimal point or comma, grouped digits, a currency or a unit.

Most cells are plain numbers, which NumPy converts a block at a time. The others, and values so close to a rounding
boundary that floating point could round them wrongly, are parsed one by one with exact arithmetic.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import time, timedelta
from decimal import Decimal
from fractions import Fraction

import numpy as np
import numpy.typing as npt

from fabric_fl.data.clarifications import CLOCK, FLAGS, PERCENT, Clarification
from fabric_fl.data.formats.source import TypedCells
from fabric_fl.data.parsing.currencies import can_be_same, is_currency, split_currency
from fabric_fl.data.parsing.units import (
    SECONDS,
    Conversion,
    Quantity,
    conversions,
    find_unit,
    unit_key,
    without_currency,
)
from fabric_fl.data.schema import Number
from fabric_fl.data.values import Block, Integers, Mask, smallest_type
from fabric_fl.data.words import folded, minus_first, with_ascii_digits, word_of

POINT, COMMA = ".", ","
MARKS = (POINT, COMMA)
MARK_NAMES = {POINT: "point", COMMA: "comma"}
"""The name of each decimal mark. A column uses one of them."""

_CACHE_SIZE = 20_000
_MAX_LENGTH = 100  # Characters of a number.
_TOLERANCE = 1e-6  # The floating-point error that is tolerated, in steps of the last decimal.
_MISSING = -(1 << 99)  # The value of a missing cell. No number is that low.
_HUGE = Fraction(1 << 98)  # stands for any larger number, such as 1e400, which floating point cannot hold


def _number_pattern(mark: str, other: str) -> re.Pattern[str]:
    """Compile the regex for a number with the decimal mark `mark`, whose digits may be grouped by `other`."""
    return re.compile(
        r"'?\s*(?P<sign>[+-]?)\s*"  # Programs write '-5, so that a spreadsheet does not take it for a formula.
        rf"(?:(?P<grouped>[1-9][0-9]{{0,2}}(?P<by>[ '’{re.escape(other)}])[0-9]{{3}}(?:(?P=by)[0-9]{{3}})*"  # noqa: RUF001
        + (r"|[1-9][0-9]?(?:,[0-9]{2})+,[0-9]{3})" if mark == POINT else ")")  # 12,34,567 as in India
        + r"|(?P<whole>[0-9]*))"
        rf"(?:{re.escape(mark)}(?P<decimals>[0-9]*))?(?P<power>e[+-]?[0-9]{{1,3}})?\s*(?P<after>[^0-9].*)?"
    )


_PLAIN = re.compile(r"-?[0-9]{1,30}(\.(?:[0-9]{1,2}|[0-9]{4,30}))?")
_GROUPED = {
    mark: re.compile(rf"[+-]?[1-9][0-9]{{0,2}}{re.escape(mark)}[0-9]{{3}}") for mark in MARKS
}  # Matches 1,234 or 1.234, in which the mark may separate thousands or decimals.
_SCIENTIFIC = re.compile(r"(?<![0-9.,])([0-9])[.,]([0-9]+e[+-]?[0-9]{1,3})(?![0-9])")
"""Scientific notation as programs write it: 1.38E+02 is 138, even in a file with decimal commas."""
_UNIT = re.compile(r"[^\W\d_][^ ]*|[%‰°€$£][^ ]*")  # Text that looks like a unit.
_CLOCK = re.compile(r"([0-9]{1,6}):([0-5][0-9])(?::([0-5][0-9](?:[.,][0-9]{1,9})?))?")
_ISO_DURATION = re.compile(r"pt([0-9]+)h([0-9]+)m([0-9.]+)s")  # as .ods files hold a day or more
_FLAGGED = re.compile(r"(.*[0-9]) ?(?:[(\[]?(?:hh?|ll?)[)\]]?|[↑↓]{1,2})")
"""Laboratories mark a value that is too high or too low."""
_FLAG_LIKE = frozenset(("l", "dl", "ml", "μl", *SECONDS))  # in columns with these units, H and L may be units
_ARABIC_MARK, _ARABIC_GROUPS = "\u066b", "\u066c"
_FORMS = {POINT: _number_pattern(POINT, COMMA), COMMA: _number_pattern(COMMA, POINT)}

Floats = npt.NDArray[np.float64]


@dataclass(frozen=True)
class FirstPass:
    """The result of a quick attempt to convert a batch of numeric cells to floats, before any careful parsing.

    Attributes:
        numbers: The cells' values; None unless all are empty or plain numbers with a decimal point.
        marked: Whether another decimal mark could give other values.
    """

    numbers: Floats | None
    marked: bool

    @classmethod
    def of(cls, parts: Sequence[FirstPass]) -> FirstPass:
        """Join the results of consecutive batches. The result has numbers only if every batch has."""
        numbers = [part.numbers for part in parts if part.numbers is not None]
        whole = np.concatenate(numbers) if len(numbers) == len(parts) else None
        return cls(whole, any(part.marked for part in parts))


class NumberCells:
    """Parses the cells of a numeric column into integers: each value in the schema's unit, times 10**decimals.

    Args:
        column: The column's definition in the schema.
        missing: Normalised texts that mean a missing value.
        unit: The unit of cells that name none.
        answers: What the table's owner has answered about this column.

    Attributes:
        units: The units found so far in cells' number formats or in a separate column of units, and any currencies
            found in a column without a unit.
        has_flags: Whether a laboratory's high or low flag, as in "5.6 H", was removed from any cell.
    """

    def __init__(
        self, column: Number, missing: frozenset[str], unit: str | None = None, answers: Mapping[str, str] | None = None
    ) -> None:
        self._column, self._answers = column, answers or {}
        self._units = conversions(column)
        self._zero, self._factor = self._units[unit] if unit else (Fraction(0), Fraction(1))
        self._conversions: dict[str, Conversion | None] = {}
        self.units: set[str] = set()
        self.has_flags = self._has_percent = False
        self._step = 10**column.decimals
        self._multiplier = float(self._factor * self._step)
        self._offset = float(self._zero * self._factor * self._step)
        self._low, self._high = column.bounds
        self._type = smallest_type(self._low, self._high)
        self._none = int(np.iinfo(self._type).min)
        self._known: dict[str, dict[object, int | None]] = {mark: {} for mark in MARKS}
        # The unrounded values of cells that rounding changes.
        self._finer: dict[str, dict[object, float]] = {mark: {} for mark in MARKS}
        # A general missing-value code that is a plausible number stays one, unless the owner answered for this column.
        answered = {code for code, answer in self._answers.items() if answer == "missing"}
        codes = {word: self.exact(word, POINT) for word in missing | answered}
        self._missing = answered | {
            word for word, value in codes.items() if value is None or self._is_outside_plausible_range(value)
        }
        self._codes = np.array(
            [float(word) for word in self._missing if codes[word] is not None and _is_finite_float_text(word)]
        )
        self._empty = {"": "nan"}
        self.proven: set[str] = set()  # Marks that a cell has proved to be this column's decimal mark.
        # A sample of the unconverted numbers, to find the unit in which they are plausible.
        self.seen: list[float] = []

    def glance(self, cells: Sequence[object]) -> FirstPass:
        """Quickly convert a batch of cells to floats, and note whether another decimal mark could give other values.

        The result's `numbers` is None if any cell needs more careful parsing, which the method `read` does later. This
        first pass is fast because it runs just after the rows were read, while they are still in the CPU cache.
        """
        if isinstance(cells, TypedCells):
            return FirstPass(self._parse_typed_cells(cells, POINT), cells.has_mark())
        try:
            text = "".join(cells)  # type: ignore[arg-type]
        except TypeError:  # A workbook's cells are not all text.
            numbers = _typed_numbers(cells)
            numbers = self._quantities(cells) if numbers is None else numbers
            return FirstPass(numbers, numbers is None)
        # Python would read 4_8 as a number.
        numbers = None if "_" in text else self._parse_plain_numbers(cells, POINT)  # type: ignore[arg-type]
        return FirstPass(numbers, POINT in text or COMMA in text)

    def _quantities(self, cells: Sequence[object]) -> Floats | None:
        """Convert workbook cells that all show the same unit, such as 70 "kg", to floats in the column's default unit.

        The default unit is the one assumed for cells without a unit. The result is None if this fast path does not
        apply, for example because units are mixed; the cells are then parsed one at a time.
        """
        given = [cell for cell in cells if isinstance(cell, Quantity)]
        units = {cell.unit for cell in given}
        if len(units) != 1 or len(given) + cells.count("") < len(cells) or self._answers:
            return None
        numbers = _typed_numbers([cell.number if isinstance(cell, Quantity) else "" for cell in cells])
        zero, factor = self._conversion_of_unit(units.pop())
        if numbers is None or zero != self._zero or (factor != self._factor and (zero or len(self._codes))):
            return None
        return numbers * float(factor / self._factor)

    def is_missing(self, cell: object) -> bool:
        """Return whether a cell is a word or code for no value."""
        return word_of(cell) in self._missing

    def with_units(self, cells: Sequence[object], units: Sequence[object]) -> list[object]:
        """Pair each numeric cell with its unit from a separate column, as a `Quantity`.

        Empty cells, and cells whose unit is the one already assumed for the column, are returned unchanged. The
        column overrides a currency in a cell's format, which is often the same for all cells.
        """
        words = {unit: word_of(unit) for unit in set(units)}
        own = {unit for unit, word in words.items() if self._conversion(word) == (self._zero, self._factor)}
        self.units.update(words[unit] for unit in own)
        pairs = zip(map(without_currency, cells), units, strict=True)
        return [cell if unit in own or cell == "" else Quantity(cell, words[unit]) for cell, unit in pairs]

    @property
    def has_units(self) -> bool:
        """Whether any cell read so far had a convertible unit, in its text, its number format or a unit column."""
        return any(self._conversions.values())

    @property
    def is_converted(self) -> bool:
        """Whether any cell so far needed another conversion than bare numbers do, as "154 lb" does among kilograms."""
        return any(each not in (None, (self._zero, self._factor)) for each in self._conversions.values())

    def is_changed_by_format(self, unit: str) -> bool:
        """Return whether a workbook's stored number gives another value if its format shows this unit."""
        zero, factor = self._conversion_of_unit(unit)
        return (zero, factor * (100 if unit == "%" else 1)) != (self._zero, self._factor)

    def can_convert(self, unit: str) -> bool:
        """Return whether numbers with this unit can be converted to the column's unit."""
        return unit == "%" or find_unit(unit, self._units) is not None

    def _conversion(self, unit: str) -> Conversion | None:
        """Return the offset and factor that convert `unit` to the column's unit; None if they are unknown."""
        if unit not in self._conversions:
            name = find_unit(unit, self._units)
            is_percent = unit == "%" and (self._column.unit is None or PERCENT in self._answers)
            self._conversions[unit] = (
                self._percent_conversion() if is_percent else None if name is None else self._units[name]
            )
        return self._conversions[unit]

    def _conversion_of_unit(self, unit: str) -> Conversion:
        """Record a unit from a number format or unit column, and return its offset and factor.

        An unknown unit gets the conversion of bare numbers; the reader later asks the owner about it.
        """
        if self._column.unit is None and is_currency(unit):
            self._note_currency(unit)
        else:
            self.units.add(unit)
        return self._conversion(unit) or (self._percent_conversion() if unit == "%" else (self._zero, self._factor))

    def _percent_conversion(self) -> Conversion:
        """Return the (offset, factor) for cells such as "46%" in a column whose unit is not per cent.

        The factor is 1 to read 46, or 1/100 to read 0.46. The table's owner can choose. By default it is 1/100, unless
        the column's definition is unsuited to fractions, for example because it has too few decimals.
        """
        self._has_percent = True
        is_shown = (
            self._answers[PERCENT] == "shown" if PERCENT in self._answers else self._is_too_coarse_for_fractions()
        )
        return Fraction(0), Fraction(1, 1 if is_shown else 100)

    def _is_too_coarse_for_fractions(self) -> bool:
        """Return whether the schema makes this column unfit for fractions, so that "46%" is read as 46, not 0.46.

        That is so if the column has no unit, fewer than two decimals and a maximum above 1.
        """
        return self._column.unit is None and self._column.decimals < 2 and self._high > self._step

    def percent_question(self) -> Clarification | None:
        """Return a question that asks the table's owner whether a cell "46%" means 46 or 0.46.

        The result is None if no cell has a % sign, the owner has answered, or the schema allows only one reading.
        """
        if (
            not self._has_percent
            or PERCENT in self._answers
            or self._is_too_coarse_for_fractions()
            or self._high <= self._step
        ):
            return None
        text = f"{self._column.name} has cells in per cent, and the schema does not name that unit. What does 46% mean?"
        return Clarification.of(f"{self._column.name}:{PERCENT}", text, assumed="fraction")

    def read(self, cells: Sequence[object], mark: str, seen: FirstPass) -> Block:
        """Parse numeric cells into a `Block`: integers (value times 10**decimals) and masks of invalid cells.

        `mark` is the decimal mark. `seen` holds the floats that the method `glance` has already parsed from these
        cells.
        """
        numbers = seen.numbers
        if seen.marked and mark == COMMA and isinstance(cells, TypedCells):
            numbers = self._parse_typed_cells(cells, mark)
        elif seen.marked and mark == COMMA:
            numbers = self._parse_plain_numbers(cells, mark) if set(map(type, cells)) == {str} else None  # type: ignore[arg-type]
        block = self._parse_cell_by_cell(cells, mark) if numbers is None else self._encode_floats(numbers, cells, mark)
        unclear = self._ambiguous_mark_mask(cells, mark) if seen.marked and mark not in self.proven else None
        return block if unclear is None else replace(block, unclear=unclear)

    def _ambiguous_mark_mask(self, cells: Sequence[object], mark: str) -> Mask | None:
        """Return a mask of cells such as 1,234, in which `mark` may be a decimal mark or a thousands separator.

        Return None if there are no such cells, or if a cell such as 1,5 proves that `mark` is the decimal mark.
        """
        marked = [index for index, cell in enumerate(cells) if isinstance(cell, str) and mark in cell]
        doubtful = np.zeros(len(cells), np.bool_)
        for index in marked:
            word = split_currency(folded(str(cells[index])))[0]
            if _GROUPED[mark].fullmatch(word) is None:
                if self.exact(word, mark) is not None:
                    self.proven.add(mark)
                    return None
                continue
            other = self._cached_cell_value(cells[index], COMMA if mark == POINT else POINT)
            doubtful[index] = other is not None and not self._is_outside_plausible_range(other)
        return doubtful if doubtful.any() else None

    def exact(self, word: str, mark: str) -> int | None:
        """Parse a cell's text exactly into an integer, its value times 10**decimals; None if it is not a number."""
        value = self._parse_unrounded(word, mark)
        return None if value is None else round(value)  # half to even

    def _parse_unrounded(self, word: str, mark: str, conversion: Conversion | None = None) -> Fraction | None:
        """Parse a cell's text into an exact fraction, in the column's unit times 10**decimals; None if invalid."""
        if ":" in word or word.startswith("pt"):
            seconds, conversion = self._seconds(word), self._conversion("seconds")
            return None if seconds is None or conversion is None else seconds * conversion[1] * self._step
        amount, currency = split_currency(word)
        parts = _match_number(
            minus_first(amount) if self._low < 0 else amount, mark
        )  # A trailing minus or brackets mean a negative number only if the column allows one.
        if parts is None or (currency and parts["after"]):
            return None
        named = currency or (parts["after"] or "").strip()
        if currency and self._column.unit is None:
            self._note_currency(currency)
            named = ""
        applied = self._conversion(named) if named else conversion or (self._zero, self._factor)
        if applied is None:
            return self._parse_with_lab_flag(word, mark, conversion)
        value: Fraction = (Fraction(_decimal_from_match(parts)) - applied[0]) * applied[1] * self._step
        return value

    def _note_currency(self, currency: str) -> None:
        """Record a currency found in a column that has no unit, so that a mix of currencies can be reported later."""
        if not any(can_be_same(currency, unit) for unit in self.units):
            self.units.add(currency)

    def _seconds(self, word: str) -> Fraction | None:
        """Return the seconds of a duration such as 36:15:00; None for other text, or an ambiguous 36:15."""
        match = _match_duration(word)
        if match is None or (match[3] is None and CLOCK not in self._answers):
            return None
        first_two = Fraction(int(match[1]) * 60 + int(match[2]))
        if match[3] is None and self._answers[CLOCK] == "minutes":
            return first_two
        return first_two * 60 + Fraction((match[3] or "0").replace(COMMA, POINT))

    def _parse_with_lab_flag(self, word: str, mark: str, conversion: Conversion | None) -> Fraction | None:
        """Parse a number with a laboratory's high or low flag, as "5.6 H"; None if H or L could be hours or litres."""
        number, unit = without_flag(word), self._column.unit
        is_flag = FLAGS in self._answers or word[-1] in "↑↓" or (unit and unit_key(unit) not in _FLAG_LIKE)
        value = self._parse_unrounded(number, mark, conversion) if is_flag and number != word else None
        self.has_flags |= value is not None
        return value

    def question(self, cell: str) -> Clarification | None:
        """Return a question whose answer would make an invalid numeric cell readable, such as "36:15"; else None."""
        word, name = folded(cell), self._column.name
        if _match_duration(word) and self.can_convert("seconds"):
            return Clarification.of(f"{name}:{CLOCK}", f"{name} has times such as 36:15. What are the two parts?")
        if without_flag(word) != word and is_number(without_flag(word)) and FLAGS not in self._answers:
            text = f"{name} has numbers with H or L after them. Are these a laboratory's flags for high and low?"
            return Clarification.of(f"{name}:{FLAGS}", text)
        return None

    def fault(self, cell: str, mark: str) -> str:
        """Return why a cell is not a number with this decimal mark."""
        word = folded(cell)
        other = COMMA if mark == POINT else POINT
        if self.exact(word, mark) is None and self.exact(word, other) is not None:
            written, wanted = MARK_NAMES[other], MARK_NAMES[mark]
            return f"has a {written} before its decimals, and other numbers of the file have a {wanted}"
        if word[:1] in ("<", ">", "≤", "≥"):
            return "is a limit, not a number: replace it with a number, or pass it to --missing"
        if _match_duration(word):
            return "is a time, and the schema gives this column no unit of time, such as hours"
        amount, currency = split_currency(word)
        parts = _match_number(amount, mark)
        if parts and (_UNIT.fullmatch(parts["after"]) if parts["after"] else currency):
            return "has a unit that the schema does not name"
        return "is not a number"

    def fits(self, unit: str) -> bool:
        """Return whether 95% of the sampled numbers would be in the column's plausible range if they were in `unit`."""
        zero, factor = self._units[unit]
        values = np.rint((np.array(self.seen) - float(zero)) * float(factor * self._step))
        return bool(len(values)) and bool(np.mean((values >= self._low) & (values <= self._high)) >= 0.95)

    def _is_outside_plausible_range(self, value: int) -> bool:
        return not self._low <= value <= self._high

    def _parse_plain_numbers(self, texts: Sequence[str], mark: str) -> Floats | None:
        """Convert texts to floats, with NaN for missing values; return None if any text is not a plain number."""
        length = len(texts)
        if mark == COMMA:
            joined = "\n".join(texts)
            if POINT in joined or "_" in joined:
                return None
            texts = joined.replace(COMMA, POINT).split("\n")
            if len(texts) != length:
                return None
        for numbers in (texts, map(self._empty.get, texts, texts)):  # most columns have no gaps
            try:
                return np.fromiter(map(float, numbers), np.float64, length)
            except ValueError:
                continue
        return None

    def _parse_typed_cells(self, cells: TypedCells, mark: str) -> Floats | None:
        """Convert cells that polars has read to floats; return None if any is neither a plain number nor missing.

        Only the distinct cells that polars could not convert are parsed in Python.
        """
        numbers = cells.numbers(mark)
        others = ~np.isfinite(numbers)
        words, places = cells.words(others)
        if not words:
            return numbers
        values = None if "_" in "".join(words) else self._parse_plain_numbers(words, mark)
        if values is None:
            return None
        numbers = numbers.copy()
        numbers[others] = values[places]
        return numbers

    def _encode_floats(self, numbers: Floats, cells: Sequence[object], mark: str) -> Block:
        """Convert floats to the column's unit and round them to its fixed-point integers, as a `Block`.

        Cells that are close to a rounding boundary are parsed again with exact arithmetic.
        """
        if len(self._codes):
            numbers = np.where(np.isin(numbers, self._codes), np.nan, numbers)
        with np.errstate(over="ignore", invalid="ignore"):
            scaled = numbers * self._multiplier - self._offset if self._offset else numbers * self._multiplier
            rounded = np.rint(scaled)
            error = np.abs(scaled - rounded)
            if error.max() <= _TOLERANCE and rounded.min() >= self._low and rounded.max() <= self._high:
                return Block(rounded.astype(self._type))
            given = ~np.isnan(numbers)
            # Find the values so close to a rounding boundary that floating point may have rounded them wrongly.
            unsure = np.abs(error - 0.5) <= (np.abs(scaled) + abs(self._offset)) * 2.0**-49
            outside: Mask = given & ~((rounded >= self._low) & (rounded <= self._high))
        misfits: Mask | None = None
        if unsure.any() or np.isinf(numbers).any():
            for index in np.flatnonzero((unsure & given) | np.isinf(numbers)).tolist():
                value = self._cached_cell_value(cells[index], mark)
                if value is None:
                    misfits = np.zeros(len(cells), np.bool_) if misfits is None else misfits
                    misfits[index], given[index], outside[index] = True, False, False
                elif value == _MISSING:
                    given[index], outside[index] = False, False
                else:
                    rounded[index], outside[index] = value, self._is_outside_plausible_range(value)
        with np.errstate(invalid="ignore"):
            changed = scaled[given & ~outside & (np.abs(scaled - rounded) > _TOLERANCE)]
        block = self._build_block(np.where(given, rounded, 0.0), given, misfits, outside, numbers)
        return replace(block, rounded=changed) if len(changed) else block

    def _parse_cell_by_cell(self, cells: Sequence[object], mark: str) -> Block:
        """Parse cells one at a time with exact arithmetic into a `Block`: the slow path for irregular numbers."""
        values, given = np.zeros(len(cells), np.float64), np.zeros(len(cells), np.bool_)
        misfits, outside = given.copy(), given.copy()
        numbers = np.full(len(cells), np.nan)
        finer, changed, zero = self._finer[mark], [], float(self._zero)
        for index, cell in enumerate(cells):
            value = self._cached_cell_value(cell, mark)
            if value is None:
                misfits[index] = True
            elif value != _MISSING:
                values[index], given[index], outside[index] = value, True, self._is_outside_plausible_range(value)
                numbers[index] = value / self._multiplier + zero
                if cell in finer:
                    changed.append(finer[cell])
        block = self._build_block(values, given, misfits if misfits.any() else None, outside, numbers)
        return replace(block, rounded=np.array(changed)) if changed else block

    def _build_block(self, values: Floats, given: Mask, misfits: Mask | None, outside: Mask, numbers: Floats) -> Block:
        """Return parsed values as a `Block` of integers, in which those outside the plausible range are set to missing.

        If there are such values, a sample of `numbers` is kept, so that the column's real unit can be guessed later.
        """
        if not outside.any():
            return Block(self._to_integer_array(values, given), misfits)
        if len(self.seen) < _CACHE_SIZE:
            self.seen += numbers[given][:_CACHE_SIZE].tolist()
        return Block(self._to_integer_array(values, given & ~outside), misfits, outside)

    def _to_integer_array(self, values: Floats, given: Mask) -> Integers:
        """Cast values to the column's integer type. Those outside `given` get its lowest integer, meaning missing."""
        if given.all():
            return values.astype(self._type)
        return np.where(given, values, float(self._none)).astype(self._type)

    def _cached_cell_value(self, cell: object, mark: str) -> int | None:
        """Return a cell's fixed-point value, using a cache: `_MISSING` if it is missing, None if it is not a number."""
        known = self._known[mark]
        if cell in known and not isinstance(cell, bool):
            return known[cell]
        value = self._parse_cell(cell, mark)
        if len(known) < _CACHE_SIZE and not isinstance(cell, bool):
            known[cell] = value
        return value

    def _parse_cell(self, cell: object, mark: str) -> int | None:
        """Parse one cell into its fixed-point value: `_MISSING` if it is missing, None if it is not a number."""
        plain = cell.number if isinstance(cell, Quantity) else cell
        if isinstance(plain, time | timedelta):
            length = _as_timedelta(plain).total_seconds()
            return self._parse_and_round(cell, f"{length:f} seconds", POINT)
        if isinstance(plain, bool) or not isinstance(plain, str | int | float | Decimal | None):
            return None
        word = word_of(plain)
        if not word or word in self._missing or word == "nan":
            if isinstance(cell, str) and len(self._empty) < _CACHE_SIZE and not _is_finite_float_text(word):
                self._empty[cell] = "nan"
            return _MISSING
        mark_of_cell = mark if isinstance(plain, str) else POINT
        value = self._parse_and_round(cell, word, mark_of_cell)
        return _MISSING if value is not None and self._is_code(word, mark_of_cell) else value

    def _parse_and_round(self, cell: object, word: str, mark: str) -> int | None:
        """Parse a cell and round it to the column's decimals; remember the original value if that changes it."""
        value = self._parse_unrounded(
            word, mark, self._conversion_of_unit(cell.unit) if isinstance(cell, Quantity) else None
        )
        if value is None:
            return None
        value = max(-_HUGE, min(value, _HUGE))
        if value.denominator != 1 and len(self._finer[mark]) < _CACHE_SIZE:
            self._finer[mark][cell] = float(value)
        return round(value)  # half to even

    def _is_code(self, word: str, mark: str) -> bool:
        """Return whether a cell's text equals, as a number, a code for a missing value: "999.0" matches 999."""
        plain = word.replace(mark, POINT)
        return _is_finite_float_text(plain) and float(plain) in self._codes


def _match_number(word: str, mark: str) -> re.Match[str] | None:
    """Match a cell's text as a number, with groups for sign, digits, decimals, exponent and suffix; else None."""
    if len(word) > _MAX_LENGTH:
        return None
    if not word.isascii():
        word = with_ascii_digits(word).replace("\u2212", "-").replace(_ARABIC_MARK, mark).replace(_ARABIC_GROUPS, "'")
        word = word.replace("\u066a", "%")
    match = _FORMS[mark].fullmatch(_SCIENTIFIC.sub(rf"\1{mark}\2", word))
    return match if match and (match["grouped"] or match["whole"] or match["decimals"]) else None


def _decimal_from_match(parts: re.Match[str]) -> Decimal:
    digits = re.sub(r"[^0-9]", "", parts["grouped"] or parts["whole"] or "0")
    return Decimal(f"{parts['sign']}{digits}.{parts['decimals'] or '0'}{parts['power'] or ''}")


def number_in(word: str, mark: str) -> Decimal | None:
    """Parse a cell's normalised text with the decimal mark `mark`; return None if it is not a number or has a unit."""
    # The common case. It excludes 1.234, whose point may be a thousands separator.
    if plain := _PLAIN.fullmatch(word):
        return Decimal(word) if mark == POINT or plain[1] is None else None
    parts = _match_number(minus_first(word), mark)
    return None if parts is None or parts["after"] else _decimal_from_match(parts)


def unit_behind(word: str) -> str:
    """Return what follows the number in a cell's normalised text, such as "kg" in "70 kg"; "" if nothing does."""
    if word[-1:].isdigit():
        return ""
    parts = _match_number(word, POINT) or _match_number(word, COMMA)
    return "" if parts is None else parts["after"] or ""


def without_flag(word: str) -> str:
    """Remove a laboratory's high or low flag from a number: "5.6 h" gives "5.6". Other text is unchanged."""
    match = _FLAGGED.fullmatch(word)
    return match[1] if match else word


def hours_in(cell: object) -> float | None:
    """Return the hours of a duration in a workbook, or of a text such as 36:15:00; None for any other cell."""
    if isinstance(cell, timedelta):
        return cell.total_seconds() / 3600
    match = _match_duration(folded(cell)) if isinstance(cell, str) and (":" in cell or cell.startswith("PT")) else None
    if match is None or match[3] is None:
        return None
    return int(match[1]) + int(match[2]) / 60 + float(match[3].replace(COMMA, POINT)) / 3600


def _match_duration(word: str) -> re.Match[str] | None:
    """Match text such as 36:15, 36:15:00 or an ISO 8601 duration, with a group for each part; else return None."""
    return _CLOCK.fullmatch(with_ascii_digits(word)) or _ISO_DURATION.fullmatch(word)


def _as_timedelta(length: time | timedelta) -> timedelta:
    """Return a duration as a `timedelta`. A `time` counts as the time since midnight."""
    if isinstance(length, timedelta):
        return length
    return timedelta(hours=length.hour, minutes=length.minute, seconds=length.second, microseconds=length.microsecond)


def is_number(word: str) -> bool:
    """Return whether a cell's normalised text is a number, with a decimal point or comma, or an amount of money."""
    amount = word if word[-1:].isdigit() and word[0].isdigit() else split_currency(word)[0]
    return any(number_in(amount, mark) is not None for mark in MARKS)


def _typed_numbers(cells: Sequence[object]) -> Floats | None:
    """Convert workbook cells to floats, with NaN for empty cells; return None if any other cell is not a number."""
    kinds = set(map(type, cells))
    if kinds <= {int, float}:
        return np.array(cells, np.float64)
    if not kinds <= {int, float, str, type(None)} or any(cell for cell in cells if isinstance(cell, str)):
        return None
    return np.array([np.nan if cell == "" or cell is None else cell for cell in cells], np.float64)


def _is_finite_float_text(word: str) -> bool:
    """Return whether Python's `float` reads a text as a finite number. Texts with underscores do not count."""
    try:
        return "_" not in word and bool(np.isfinite(float(word)))
    except ValueError:
        return False
