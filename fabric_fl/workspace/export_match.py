"""Recognise that a table is a newer export of an approved one, from a small sample of row hashes."""

from __future__ import annotations

import hashlib
import heapq
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from fabric_fl.data import ReadingOptions
from fabric_fl.data.mapping.matching import sample_columns
from fabric_fl.data.words import word_of

_ROWS = 200_000
_SAMPLE = 200
_GROWTH = 2


@dataclass(frozen=True)
class TableSketch:
    """A sketch of a table's rows, with all of their columns.

    Attributes:
        rows: The number of rows, up to 200,000.
        sample: The smallest row hashes (a bottom-k sketch), which select the same rows in every table that has them.
    """

    rows: int
    sample: tuple[str, ...]

    @classmethod
    def of(cls, table: Path, reading: ReadingOptions) -> Self:
        """Read a table file, and return its number of rows and its smallest row hashes (a bottom-k sketch).

        Raises:
            TableError: The file is not a table.
        """
        columns = sample_columns(table, reading, _ROWS)
        rows = Counter(zip(*(map(word_of, column.cells) for column in columns), strict=True))
        copies = (repr((row, copy)) for row, count in rows.items() for copy in range(count))  # Duplicates differ.
        hashes = (hashlib.sha256(text.encode()).hexdigest()[:10] for text in copies)
        return cls(rows.total(), tuple(heapq.nsmallest(_SAMPLE, hashes)))

    def continues(self, earlier: TableSketch) -> bool:
        """Return whether this table looks like a newer export of the table that `earlier` describes.

        It must contain more than half of the earlier table's sampled rows unchanged, and have at most twice as many
        rows.
        """
        if not self.sample or self.rows > _GROWTH * earlier.rows:
            return False
        # A hash above this sample's largest could not be in the sample even if its row still exists, so it is ignored.
        comparable = [each for each in earlier.sample if self.rows <= _SAMPLE or each <= self.sample[-1]]
        return 2 * len(set(comparable) & set(self.sample)) > len(comparable)
