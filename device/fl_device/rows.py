"""Detect table rows that are not data records, or that were split wrongly by a stray separator or quotation mark."""

from __future__ import annotations

import math
import re
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet

from fl_device.words import word_of

EMPTY, HEADERS, NOTES = "empty rows", "repeated headers", "notes"

_NUMERIC = re.compile(r"[^a-z]*")
_DECIMAL = re.compile(r"-?[0-9]+(?:[.,][0-9]+)?")
_LINE_END = re.compile(r"\r\n?|\n")
_MAX_SHORT_SHARE = 0.1  # Short rows are suspicious if at most this share of the records are short.
_MAX_LACKING = 5  # Rows that lack more columns than this are not compared with whole rows.
_MAX_SAMPLE = 300  # This many rows of each length are compared.
_MAX_FILTER_ANSWERS = 3  # as in never, formerly and now
_MAX_DRIFT = 0.3  # The distance that one column may have between two exports.
_BY_CHANCE = 1.95  # Kolmogorov and Smirnov's factor: one in 1,000 pairs of samples of one distribution exceeds it.


def classify_row(words: Sequence[str], above: Sequence[Sequence[str]]) -> str | None:
    """Classify a mostly blank table row as `EMPTY`, `HEADERS` (a repeated header) or `NOTES` (one filled cell).

    The result is None if the row may be a record or a row of totals.

    Args:
        words: The row's cells, normalised by `heading`, which drops punctuation, so that a line of dashes is empty.
        above: The table's header row and its row of units, if any, with their cells normalised in the same way.
    """
    filled = sum(map(bool, words))
    if not filled:
        return EMPTY
    if any(list(words) == list(row) for row in above):  # A data logger repeats its header after a restart.
        return HEADERS
    return NOTES if filled == 1 and len(words) > 2 else None


class RecordShape:
    """The layout of a table's typical record: its number of cells, and which columns hold numbers or dates.

    Args:
        header: The row with the columns' names.
        records: The first rows below the header, split into cells but neither padded nor cut.
    """

    def __init__(self, header: Sequence[object], records: Sequence[Sequence[object]]) -> None:
        self._width = _filled_length(header)
        rows = [words for row in records if sum(map(bool, words := [*map(word_of, row)])) > 1]
        self._shortest = min([self._width, *(len(row) for row in rows if len(row) * 2 > self._width)])
        self._writes_empty_ends = sum(len(row) >= self._width and not row[-1] for row in rows) > 1
        self._numbers = [
            position
            for position in range(self._width)
            if sum(_looks_like_number_or_date(row[position]) for row in rows if position < len(row)) * 2 > len(rows)
        ]

    @property
    def has_numbers(self) -> bool:
        """Whether at least one of the table's columns holds numbers or dates."""
        return bool(self._numbers)

    def is_like_record(self, cells: Sequence[object]) -> bool:
        """Return whether a row is long enough for a record, and fits at least half of the number and date columns."""
        numbers = sum(
            _looks_like_number_or_date(word_of(cells[position])) for position in self._numbers if position < len(cells)
        )
        return len(cells) >= self._shortest and numbers * 2 >= len(self._numbers)

    def count_joined_records(self, row: Sequence[object], separator: str) -> int:
        """Return how many CSV records were merged into this one row by an unbalanced quotation mark; 0 if none were."""
        lines = _LINE_END.split(separator.join(map(str, row)))
        count = sum(self.is_like_record(line.split(separator)) for line in lines)
        return count if count > 1 else 0

    def odd_widths(self, counts: Mapping[int, int]) -> tuple[list[int], list[int]]:
        """Return the row widths (in cells) that suggest an extra separator, and those that suggest a missing one.

        Programs may end every row with a separator, or omit the empty cells at the end of every row. The widths that
        result from these two habits are not returned.

        Args:
            counts: For each number of cells, how many records have it.
        """
        whole = [width for width in sorted(counts) if width >= self._width]
        short = [width for width in sorted(counts) if width < self._width]
        are_few = sum(counts[width] for width in short) <= _MAX_SHORT_SHARE * sum(counts.values())
        usual = max(whole, key=counts.__getitem__, default=0)
        return [width for width in whole if width != usual], short if are_few or self._writes_empty_ends else []


class ShiftedRows:
    """Finds rows that end early because they lack a column in the middle, as in an export that was appended.

    Rows also end early if their last values are missing. Only the values can distinguish the two cases.

    Args:
        header: The row with the columns' names.

    Attributes:
        width: The number of cells up to the header's last name.
    """

    def __init__(self, header: Sequence[object]) -> None:
        self.width = _filled_length(header)
        self._samples: dict[int, list[Sequence[object]]] = {self.width: []}  # by the rows' filled length
        self._first: dict[int, int] = {}

    @property
    def needs_whole_rows(self) -> bool:
        """Whether further rows with a value in the last column would still be kept."""
        return len(self._samples[self.width]) < _MAX_SAMPLE

    def add(self, number: int, row: Sequence[object]) -> None:
        """Keep a record for the comparison, unless there are enough of its length."""
        length = _filled_length(row[: self.width])
        if length >= self.width - _MAX_LACKING and len(self._samples.setdefault(length, [])) < _MAX_SAMPLE:
            self._samples[length].append(row)
            self._first.setdefault(length, number)

    def first_row(self) -> int | None:
        """Return the number of an early row among those whose values have moved to the left; None if none have."""
        return min((row for length, row in self._first.items() if self._is_shifted(length)), default=None)

    def _is_shifted(self, length: int) -> bool:
        """Compare the rows of this length with whole rows, from the right, until a column decides."""
        for position in reversed(range(length if length < self.width else 0)):
            values = self._sorted_values(length, position)
            own, later = (self._sorted_values(self.width, at) for at in (position, position + self.width - length))
            if not (values and own and later):
                continue
            to_own, to_later = _distance(values, own), _distance(values, later)
            chance = _BY_CHANCE * math.sqrt(1 / len(values) + 1 / min(len(own), len(later)))
            if to_later > max(chance, _MAX_DRIFT):
                return False
            if to_own > max(chance, 2 * to_later):
                return not _is_filter_question({*values}, {*own}, {*later})
        return False

    def _sorted_values(self, length: int, position: int) -> list[tuple[float, str]]:
        return sorted(_sort_key(word) for row in self._samples[length] if (word := word_of(row[position])))


def _filled_length(row: Sequence[object]) -> int:
    return next((length for length in range(len(row), 0, -1) if word_of(row[length - 1])), 0)


def _sort_key(word: str) -> tuple[float, str]:
    """Order numbers by their value, and then other texts alphabetically."""
    return (float(word.replace(",", ".")), "") if _DECIMAL.fullmatch(word) else (math.inf, word)


def _is_filter_question(short: AbstractSet[object], whole: AbstractSet[object], later: AbstractSet[object]) -> bool:
    """Return whether a column's few answers decide if a row ends early, as "smoker" does before "has tried to quit".

    Args:
        short: The column's distinct values in the rows that end early.
        whole: Its distinct values in whole rows.
        later: The distinct values of the later column that `short` resembles.
    """
    return len(short | whole) <= _MAX_FILTER_ANSWERS and 1 in (len(short), len(whole)) and len(later) > 1


def _distance(one: Sequence[tuple[float, str]], other: Sequence[tuple[float, str]]) -> float:
    """Return Kolmogorov and Smirnov's distance of two sorted samples: 0 if they are alike, 1 if they do not overlap."""
    return max(abs(bisect_right(one, key) / len(one) - bisect_right(other, key) / len(other)) for key in {*one, *other})


def _looks_like_number_or_date(word: str) -> bool:
    """Return whether a cell's case-folded text has a digit and none of the letters a to z, like a number or date."""
    return _NUMERIC.fullmatch(word) is not None and any(map(str.isdigit, word))
