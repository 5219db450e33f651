"""Count the distinct cells of a column of any length, in bounded memory.

References:
    Gibbons 2001, Distinct Sampling for Highly-Accurate Answers to Distinct Values Queries and Event Reports.
"""

from __future__ import annotations

import math
import zlib
from collections import Counter
from collections.abc import Collection, Mapping

from fabric_fl.data.schema import DEFAULT_MIN_COUNT
from fabric_fl.data.words import without_zeros, word_of

MAX_DISTINCT = 50_000
_MAX_FREQUENT = 1000


class CellCounts:
    """How many records have each cell of a column.

    Beyond `MAX_DISTINCT` different cells, it keeps the frequent ones, those without a value, the lowest and the highest
    number, and a sample of the others. A hash of the cell decides the sample, so the order of the rows does not.

    Args:
        no_value: The normalised words that mean a missing value.

    Attributes:
        seen: The cells that are kept, each with a number of records that surely have it.
        records: The number of all records.
    """

    def __init__(self, no_value: Collection[str]) -> None:
        self.seen = Counter[object]()
        self.records = 0
        self._no_value = no_value
        self._sample: dict[object, int] = {}  # Each cell has its hash.
        self._notable = set[object]()
        self._step = 1  # One in this many cells is in the sample.

    def add(self, counts: Mapping[object, int]) -> None:
        """Count further cells, each given with its number of records."""
        self.seen.update(counts)
        self.records += sum(counts.values())
        if self._step > 1:
            # Totals must not make a cell frequent, because only those of the sample can grow.
            self._thin({**counts, **{cell: self.seen[cell] for cell in self._notable}})
        elif len(self.seen) > MAX_DISTINCT:
            self._thin(self.seen)

    def estimated(self) -> Counter[object]:
        """Return the counts, in which each cell of the sample also stands for cells that were not kept."""
        return Counter(
            {cell: count * self._step if cell in self._sample else count for cell, count in self.seen.items()}
        )

    def _thin(self, candidates: Mapping[object, int]) -> None:
        """Forget the candidates that are neither notable nor in the sample, and halve the sample until it is small."""
        self._notable = self._notable_among(candidates)
        hashes = self._sample | {cell: zlib.crc32(repr(cell).encode()) for cell in candidates}
        while True:
            limit = (1 << 32) // self._step
            self._sample = {cell: own for cell, own in hashes.items() if own < limit and cell not in self._notable}
            if len(self._sample) <= MAX_DISTINCT // 4:
                break
            self._step *= 2
        for cell in hashes.keys() - self._sample.keys() - self._notable:
            self.seen.pop(cell)

    def _notable_among(self, counts: Mapping[object, int]) -> set[object]:
        """Return the frequent cells, those without a value, and the lowest and the highest number."""
        frequent = Counter({cell: count for cell, count in counts.items() if count >= DEFAULT_MIN_COUNT})
        notable = {cell for cell, _ in frequent.most_common(_MAX_FREQUENT)}
        numbers = {}
        for cell in counts:
            word = word_of(cell)
            if not word or (without_zeros(word) if word[-1] == "0" else word) in self._no_value:
                notable.add(cell)
            elif math.isfinite(number := _plain_number(word)):
                numbers[number] = cell
        return notable | {numbers[min(numbers)], numbers[max(numbers)]} if numbers else notable


def _plain_number(word: str) -> float:
    try:
        return float(word.replace(",", "."))
    except ValueError:
        return math.nan
