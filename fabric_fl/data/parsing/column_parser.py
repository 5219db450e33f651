"""Parse one column of a table under every candidate format (decimal mark or date order) that is still possible.

A file's format may show only in its last rows. So the reader calls `glance` and `read` for each block of rows, and adds
the values to one `ColumnCandidate` per format ("reading"). `FormatChoice` drops the formats that fit worse.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np
import numpy.typing as npt

from fabric_fl.data.clarifications import LIMITS, SIGNS, UNIT, UNITS, Clarification
from fabric_fl.data.errors import Problem
from fabric_fl.data.formats.column_buffer import ColumnBuffer, new_buffer
from fabric_fl.data.formats.source import Columns, Row, RowBlock, TypedCells
from fabric_fl.data.identifiers import ROUNDED, garbled_id_fault
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.parsing.booleans import Meanings
from fabric_fl.data.parsing.categories import WordCells, listed_words, missing_words, other_word_option
from fabric_fl.data.parsing.currencies import is_currency
from fabric_fl.data.parsing.dates import ORDERS, YEAR_FIRST, DateCells
from fabric_fl.data.parsing.header import SINCE, UNTIL, VALUE, Place
from fabric_fl.data.parsing.numbers import COMMA, MARKS, POINT, FirstPass, NumberCells
from fabric_fl.data.parsing.qualifiers import with_signs, without_limits
from fabric_fl.data.parsing.units import is_common_unit
from fabric_fl.data.quality.mixed_formats import MixedFormats
from fabric_fl.data.quality.outliers import atypical, code_questions, unit_question
from fabric_fl.data.quality.rounding_loss import RoundingLoss
from fabric_fl.data.schema import Category, Column, GroupColumn, Number, YesNo
from fabric_fl.data.schemafile import units_of
from fabric_fl.data.subject_ids import GARBLED_ID, GroupCells
from fabric_fl.data.values import Block, Integers, missing_in
from fabric_fl.data.words import NOTHING as NO_VALUE
from fabric_fl.data.words import PLACEHOLDERS, folded, without_zeros
from fl_device.garbling import NO_LEVEL, ListedWords

MAX_TRACKED_MISFITS = 100_000
"""Up to this many invalid cells in a column, the numbers of all their rows are kept."""
_MAX_QUOTED = 20  # This many invalid cells are kept for messages.

DECIMAL, DATES, NOTHING = "decimal", "dates", ""
READINGS = {DECIMAL: MARKS, DATES: (*ORDERS, YEAR_FIRST), NOTHING: ("",)}
"""The candidate formats for each kind of ambiguity. A column of words has none (`NOTHING`), and so one candidate."""


@dataclass
class ColumnCandidate:
    """A column's values under one candidate format, with counts of its valid, invalid and implausible cells."""

    parts: ColumnBuffer = field(default_factory=ColumnBuffer)
    misfits: int = 0
    outside: int = 0
    given: int = 0
    unfit_rows: list[npt.NDArray[np.int64]] = field(default_factory=list)  # Rows of the first invalid cells.
    quoted: list[tuple[int, str]] = field(default_factory=list)  # Row number and text of invalid cells.
    far: list[int] = field(default_factory=list)  # Rows with implausible numbers.
    unclear: list[int] = field(default_factory=list)  # Rows whose number depends on the decimal mark.
    rounded: RoundingLoss = field(default_factory=RoundingLoss)
    different: set[object] | None = None  # The distinct cells of a yes-no column.
    watched: Mapping[object, str] = field(default_factory=dict)  # A category's `WordCells.placeholders`.
    placeholders: set[str] = field(default_factory=set)  # The words of those that are in records, unlike a total's.

    @property
    def unfit(self) -> int:
        """The number of cells that are invalid, or outside the plausible range, under this candidate format."""
        return self.misfits + self.outside

    def add(self, block: Block, rows: npt.NDArray[np.int64], cells: Sequence[object]) -> None:
        """Append a block's values, count its given, invalid and implausible cells, and keep examples for messages."""
        self.parts.add(block.values)
        if self.different is not None:
            self.different.update(cells.words()[0] if isinstance(cells, TypedCells) else cells)
        if self.watched:
            distinct = set(cells.words()[0] if isinstance(cells, TypedCells) else cells)
            self.placeholders.update(word for cell, word in self.watched.items() if cell in distinct)
        self.given += len(block.values) - (0 if block.absent is None else int(np.count_nonzero(block.absent)))
        if block.misfits is not None:
            places = np.flatnonzero(block.misfits)
            if self.misfits < MAX_TRACKED_MISFITS:
                self.unfit_rows.append(rows[places])
            self.misfits += len(places)
            quoted = places[: _MAX_QUOTED - len(self.quoted)].tolist()
            self.quoted += [(int(rows[index]), str(cells[index])[:80]) for index in quoted]
        if block.outside is not None:
            places = np.flatnonzero(block.outside)
            self.outside += len(places)
            self.far += rows[places[: _MAX_QUOTED - len(self.far)]].tolist()
        if block.rounded is not None:
            self.rounded.add(block.rounded)
        if block.unclear is not None:
            self.unclear += rows[np.flatnonzero(block.unclear)[: _MAX_QUOTED - len(self.unclear)]].tolist()


class ColumnParser:
    """Parses one column of a table under every decimal mark or date order that is possible, and keeps each result.

    Args:
        column: The column's definition in the schema.
        place: The column's position in the file; None if the file lacks it, so that all its values are missing.
        header: The row with the columns' names.
        missing: Words that mean a missing value.
        options: The table's reading options.
        folder: A folder in which values are buffered; None to keep them in memory.
        qualifiers: The other columns that say how to read this one's numbers. Each key says what such a column holds
            (units, signs, or < and >), and the value is its position and the owner's answer about it.
        guessed_encoding: The code page in which the file is read, if that is a guess.
        is_text: Whether the table is a text file.
    """

    def __init__(
        self,
        column: Column,
        place: Place | None,
        header: Row,
        missing: Sequence[str],
        options: ReadingOptions,
        folder: Path | None = None,
        qualifiers: Mapping[str, tuple[int, str]] | None = None,
        guessed_encoding: str | None = None,
        *,
        is_text: bool = False,
    ) -> None:
        self._guess = guessed_encoding
        self._is_text = is_text
        self._qualifiers = dict(qualifiers or {})
        if place is not None and place.unit_position is not None:
            self._qualifiers[UNITS] = place.unit_position, ""
        self.column = column
        self.place = place
        self.named = None if place is None else place.unit
        self._unit = self.named or options.units.get(column.name)
        self._answers = options.answers_about(column.name)
        self._said = said = options.word_codes(column.name, column.answers)
        answered = (word for word, answer in self._answers.items() if word in PLACEHOLDERS and answer == "missing")
        words = missing_words(column, (*missing, *answered))
        self._listed = ListedWords(listed_words(column, missing, options.spellings(column.name)), guessed_encoding)
        self.numbers: NumberCells | None = None
        self.formats: MixedFormats | None = None
        self.group_cells: GroupCells | None = None
        self._seen: list[FirstPass] = []
        self._looked_up: list[Integers] = []
        self._dates: DateCells | None = None
        self._words: WordCells | GroupCells | None = None
        self.open = NOTHING  # The kind of ambiguity that affects this column: a key of `READINGS`.
        if isinstance(column, Number) and (place is None or VALUE in place.positions):
            self.numbers, self.open = NumberCells(column, words, self._unit, self._answers), DECIMAL
            if UNITS not in self._qualifiers:
                self.formats = MixedFormats(column.name, self.numbers, self._unit)
        elif isinstance(column, Number) and place is not None:
            ends = (place.positions.get(role) for role in (SINCE, UNTIL))
            headers = [None if position is None else " ".join(str(header[position]).split()) for position in ends]
            self._dates, self.open = DateCells(column, words, headers, options), DATES
        elif isinstance(column, YesNo | Category):
            self._words = WordCells(column, words, said, self._listed)
        elif isinstance(column, GroupColumn):
            self._words = self.group_cells = GroupCells(words, guessed_encoding)
        else:
            raise TypeError(f"nothing reads the cells of a column of the kind {column.kind}")
        # The decimal marks that give every plausible number that the other one gives, so far.
        self.sufficient_marks = set(MARKS) if self.open == DECIMAL else set()
        self.has_ambiguous_cell = False  # Whether both marks give a cell a plausible number, but not the same.
        self.candidates = {reading: ColumnCandidate(new_buffer(folder)) for reading in READINGS[self.open]}
        if isinstance(column, YesNo):
            self.candidates[NOTHING].different = set()
        elif isinstance(self._words, WordCells):
            self.candidates[NOTHING].watched = self._words.placeholders

    def glance(self, columns: Columns) -> None:
        """Parse this column's cells in a few rows quickly, while they are in the CPU cache, for the next `read`."""
        if self.place is None or self._qualifiers:
            return
        if self.numbers is not None:
            self._seen.append(self.numbers.glance(columns[self.place.positions[VALUE]]))
        elif self._words is not None:
            self._looked_up.append(self._words.glance(columns[self.place.positions[VALUE]]))

    def meanings(self, missing: Sequence[str]) -> Meanings | None:
        """Return which texts of a yes-no column mean yes, mean no or are unknown; None for another kind of column.

        Call this after all rows were read. `missing` has the texts that the file's owner has declared missing.
        """
        different = self.candidates[NOTHING].different if NOTHING in self.candidates else None
        if different is None or not isinstance(self._words, WordCells):
            return None
        codes = self._words.meanings(different)
        called = {without_zeros(folded(word)) for word in missing} - NO_VALUE
        return Meanings.of(self.column.name, codes, self._said, called)

    def cells(self, rows: RowBlock, number: int) -> Sequence[object]:
        """Return this column's raw cells in a block of rows; empty strings if the file lacks the column.

        For a duration, these are the end dates, or the start dates if the file has only those.
        """
        if self.place is None:
            return [""] * number
        position = next(self.place.positions[role] for role in (VALUE, UNTIL, SINCE) if role in self.place.positions)
        return rows.column(position)

    def read(self, rows: RowBlock, cells: Sequence[object], readings: Sequence[str]) -> dict[str, Block]:
        """Parse this column's cells in a block of rows, and return the values under each format that is still possible.

        `readings` lists these formats, which are decimal marks or date orders. They are the keys of the result.
        """
        if self.numbers is not None:
            cells = self._apply_qualifier_columns(self.numbers, rows, cells)
            seen = FirstPass.of(self._seen or [self.numbers.glance(cells)])
            self._seen.clear()
            first = self.numbers.read(cells, readings[0], seen)
            if len(readings) == 1 or not seen.marked or not _may_depend_on_mark(self.numbers, cells):
                return dict.fromkeys(readings, first)
            blocks = {readings[0]: first, readings[1]: self.numbers.read(cells, readings[1], seen)}
            self._compare_marks(blocks[POINT].values, blocks[COMMA].values)
            return blocks
        if self._dates is not None and self.place is not None:
            ends = {role: rows.column(position) for role, position in self.place.positions.items()}
            return self._dates.read(ends.get(SINCE), ends.get(UNTIL), readings)
        assert self._words is not None
        block = self._words.read(self._looked_up or [self._words.glance(cells)])
        self._looked_up.clear()
        return {readings[0]: block}

    def _compare_marks(self, with_point: Integers, with_comma: Integers) -> None:
        """Note what the cells whose value depends on the decimal mark say about this column."""
        differs = with_point != with_comma
        by_point, by_comma = (values[differs] != missing_in(values) for values in (with_point, with_comma))
        self.sufficient_marks -= {mark for mark, other in ((POINT, by_comma), (COMMA, by_point)) if other.any()}
        self.has_ambiguous_cell |= bool((by_point & by_comma).any())

    def _apply_qualifier_columns(
        self, numbers: NumberCells, rows: RowBlock, cells: Sequence[object]
    ) -> Sequence[object]:
        """Return a numeric column's cells, adjusted by other columns of the same rows that say how to read them.

        A number is blanked if such a column marks it with < or >, negated if one marks it as negative (such as
        "debit"), and paired with its unit if one holds units.
        """
        qualifiers = {kind: rows.column(position) for kind, (position, _) in self._qualifiers.items()}
        if LIMITS in qualifiers:
            cells = without_limits(cells, qualifiers[LIMITS])
        if SIGNS in qualifiers:
            cells = with_signs(cells, qualifiers[SIGNS], self._qualifiers[SIGNS][1], numbers.is_missing)
        return numbers.with_units(cells, qualifiers[UNITS]) if UNITS in qualifiers else cells

    def at_fault(self, rows: RowBlock, cells: Sequence[object], reading: str, block: Block) -> Sequence[object]:
        """Return, for each row, the cell that an error message about this column should quote.

        This is normally the column's own cell, from the argument `cells`. For a duration that is computed from two
        dates, it is the start date if that is invalid, and otherwise the end date.
        """
        if self._dates is None or self.place is None or block.misfits is None or SINCE not in self.place.positions:
            return cells
        pairs = zip(rows.column(self.place.positions[SINCE]), cells, strict=True)
        return [since if self._dates.is_misfit(since, reading) else cell for since, cell in pairs]

    def misfit(self, row: int, cell: str, reading: str) -> Problem:
        """Return the `Problem` for an invalid cell, with a question for the owner if an answer could make it valid."""
        name, reader = self.column.name, self._dates or self.numbers
        if isinstance(self.column, YesNo | Category) and self._listed.is_garbled(cell):
            fault = self._listed.fault(cell, other_word_option(self.column), is_text=self._is_text)
            return Problem.in_cell(row, name, cell, fault)
        if reader is None:
            faults = {YesNo.kind: "is neither yes nor no", GroupColumn.kind: ROUNDED}
            return Problem.in_cell(row, name, cell, faults.get(self.column.kind, "is not one of the levels"))
        if (question := reader.question(cell)) is not None:
            return Problem(f"row {row}, {name}: {question.sentence}", cell, name, row, question)
        return Problem.in_cell(row, name, cell, reader.fault(cell, reading))

    def garbled_words(self) -> set[str]:
        """Return those of the invalid cells that messages quote which seem to be garbled words."""
        if not isinstance(self._words, WordCells):
            return set()
        return {cell for _, cell in self.candidates[NOTHING].quoted if self._listed.is_garbled(cell)}

    def encoding_problem(self, values: Integers, rows: npt.NDArray[np.int64]) -> Problem | None:
        """Return a problem if an ID may be garbled, or all listed words beyond recognition; otherwise None.

        `rows` has the row number of each of the column's `values`.
        """
        if self.group_cells is not None and (is_garbled := values == GARBLED_ID).any():
            fault = garbled_id_fault(self._guess, is_text=self._is_text)
            return Problem(f"row {rows[is_garbled.argmax()]}, {self.column.name}: {fault}")
        if not self._listed.may_hide_garbling or not isinstance(self._words, WordCells):
            return None
        return Problem(f"{self.column.name}: {NO_LEVEL}") if self._words.has_only_foreign_words(values) else None

    def questions(self, reading: str, values: Integers | None) -> Iterator[Clarification | None]:
        """Yield questions to the table's owner about cells that can be parsed, but may have been misunderstood.

        The questions concern swapped days and months, time zones, percentages, units, and codes such as 999 or NA for a
        missing value. A check that finds nothing may yield None, which the caller skips.

        Args:
            reading: The column's decimal mark or date order.
            values: All the column's values; None to skip checks of their distribution, as in records for prediction.
        """
        if self._dates is not None:
            yield from self._dates.order_questions()
            yield from self._dates.zone_questions(reading)
        if isinstance(self.column, Category):
            for word in sorted(self.candidates[NOTHING].placeholders - self._answers.keys()):
                text = f"{self.column.name}: no level is called “{word}”. Does it stand for a missing value?"
                yield Clarification.of(f"{self.column.name}:{word}", text, assumed="other")
        if self.numbers is None or self.place is None or not isinstance(self.column, Number):
            return
        numbers, is_confirmed = self.numbers, UNIT in self._answers
        yield numbers.percent_question()
        unknown = None if is_confirmed else self._unknown_unit(self.column, numbers, self.place)
        if self.formats is not None and not is_confirmed:
            unknown = unknown or self.formats.question()
        yield unknown
        if values is None:
            return
        yield from code_questions(self.column, values, lambda code: numbers.exact(code, POINT), self._answers)
        if not (is_confirmed or unknown or self._unit or numbers.has_units):
            yield unit_question(self.column, values)

    def doubt(self, values: Integers) -> str | None:
        """Return a warning if the column's values are atypical for the unit that its owner specified; otherwise None.

        The unit can be wrong because it may have been carried over from the options for an earlier table.
        """
        sentence = atypical(self.column, values) if self._unit and isinstance(self.column, Number) else None
        return sentence and f"{sentence}. Check that they are really in {self._unit}"

    def _unknown_unit(self, column: Number, numbers: NumberCells, place: Place) -> Clarification | None:
        """Return a question to the table's owner if this column is in a unit that cannot be converted; else None.

        The question asks whether the numbers can be used without conversion. If the unit certainly differs from the
        schema's, the table is rejected until its owner answers. Otherwise the answer is assumed to be yes.
        """
        units = numbers.units - ({""} if self._unit or not numbers.is_converted else set())
        unknown = sorted(unit for unit in units if not numbers.can_convert(unit))
        if len(units) == 1 and UNITS not in self._qualifiers and not is_currency(column.unit or ""):
            # One currency in the formats does not contradict a unit such as "dollars" or "EUR/month".
            unknown = [unit for unit in unknown if not is_currency(unit)]
        common = [unit for unit in unknown if is_common_unit(unit)]
        if place.other_unit is not None:
            cause, is_certain = f"the header names {place.other_unit.text}", place.other_unit.is_certain
        elif unknown == [""]:
            cause, is_certain = "some values have no unit, while others are converted", False
        elif unknown and (column.unit is not None or len(units) > 1):
            cause = f"values have the unit {common[0]}" if common else "values have an unknown unit"
            is_certain = bool(common) and len(units) > 1
        else:
            return None
        known = f"the schema's units of {column.name} are: {', '.join(units_of(column)) or 'none'}"
        text = (
            f"{column.name}: {cause}, and {known}. If that is another unit, convert the values in your file, or ask "
            "the task's creator to add the unit. Can the numbers be used as they are?"
        )
        return Clarification.of(f"{column.name}:{UNIT}", text, assumed="" if is_certain else "same")


def _may_depend_on_mark(numbers: NumberCells, cells: Sequence[object]) -> bool:
    """Return False if the only points and commas are in words for a missing value that have no digit, as in "n.a."."""
    different = cells.different() if isinstance(cells, TypedCells) else cells
    return any(
        not isinstance(cell, str)
        or ((POINT in cell or COMMA in cell) and (any(map(str.isdigit, cell)) or not numbers.is_missing(cell)))
        for cell in different
    )
