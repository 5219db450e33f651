"""An organisation's records as keyed hashes (HMAC-SHA256), which can be compared without keeping the values."""

from __future__ import annotations

import hmac
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import Self

import numpy as np
import numpy.typing as npt

from fabric_fl.data import Table
from fabric_fl.data.distinct import distinct
from fabric_fl.data.schema import Category, Column, Number
from fabric_fl.data.values import Integers, Mask, missing_in
from fabric_fl.data.words import heading
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.privacy.keys import own_key

Hashes = npt.NDArray[np.uint64]

_ODD = np.uint64(0x9E3779B97F4A7C15)  # Multiples of an odd number are all different modulo 2^64.
_RECORD = "record"
DIGEST = "<digest>"
"""The only column of records that are known by a digest. Two records with different digests are never the same."""


class RecordHasher:
    """HMAC-SHA256 of record values, with a key that never leaves the private folder.

    Args:
        private: The organisation's private folder.
    """

    def __init__(self, private: Path) -> None:
        self._key = hmac.digest(own_key(private), b"fabric-fl/earlier/v1", "sha256")

    def of(self, *words: str | bytes) -> int:
        """Return the first 64 bits of the keyed HMAC-SHA256 of the given strings or bytes, as an integer."""
        message = b"\n".join(word if isinstance(word, bytes) else word.encode() for word in words)
        return int.from_bytes(hmac.digest(self._key, message, "sha256")[:8], "little")

    def column(self, column: Column, table: Table) -> Hashes:
        """Return a keyed hash of each record's value in a column. Equal values get equal hashes in every analysis."""
        values = table.values[column.name]
        kinds, _, _, places = distinct(values)
        words = (_canonical_value(column, value) if value != missing_in(values) else "" for value in kinds.tolist())
        name = heading(column.name)
        return np.array([self.of(name, column.kind, word) for word in words], np.uint64)[places]

    def missing(self, column: Column) -> int:
        """Return the hash that the method `column` gives a missing value."""
        return self.of(heading(column.name), column.kind, "")

    def numbers(self, name: str, values: npt.NDArray[np.float64]) -> Hashes:
        """Return the hashes that `column` gives these numbers under the heading `name`. NaN is a missing value."""
        kinds, places = np.unique(values + 0.0, return_inverse=True)  # The sum turns -0 into 0.
        words = ("" if math.isnan(value) else str(Decimal(repr(value)).normalize()) for value in kinds.tolist())
        return np.array([self.of(name, Number.kind, word) for word in words], np.uint64)[places]

    def patients(self, fingerprints: Integers) -> Hashes:
        """Return a keyed hash of each record's patient identifier; 0 for a record without one.

        `fingerprints` are the patient IDs, already hashed to integers, as `Table.groups` holds them.
        """
        known, places = np.unique(fingerprints, return_inverse=True)
        nobody = missing_in(fingerprints)
        hashes = [0 if each == nobody else self.of("patient", str(each)) for each in known.tolist()]
        return np.array(hashes, np.uint64)[places]


def _canonical_value(column: Column, value: int) -> str:
    """Return a table cell's value as normalised text for hashing, so that equal values match across analyses.

    `value` is the cell's integer encoding, which depends on the column's decimals or category order. The text does not:
    62 and 62.0 give the same text.
    """
    if isinstance(column, Number):
        return str(Decimal(value).scaleb(-column.decimals).normalize())
    if isinstance(column, Category):
        level = column.levels[value].name
        return f"{level}\n{column.join.get(level, '')}"  # includes the level into which a small one is merged
    return str(value)


@dataclass(frozen=True)
class RecordHashes:
    """Keyed hashes of the values that an analysis reads from an organisation's records, for comparing analyses.

    Attributes:
        columns: For each column name, one hash per record.
        people: Hash of each record's patient ID, `[n]`; 0 for a record without an ID, which its values then identify.
    """

    columns: Mapping[str, Hashes]
    people: Hashes

    @classmethod
    def of_table(cls, hasher: RecordHasher, table: Table, columns: Sequence[str]) -> Self:
        """Return keyed hashes of each record's values in the named columns of a table, and of its patient ID."""
        read = {heading(name): hasher.column(table.schema.column(name), table) for name in columns}
        return cls(read, np.zeros(len(table), np.uint64) if table.groups is None else hasher.patients(table.groups))

    @classmethod
    def of_arrays(cls, hasher: RecordHasher, parts: Iterable[tuple[Array, Array]]) -> Self:
        """Return one keyed hash per training example, over its features and label together."""
        hashes = [
            hasher.of(features.tobytes(), label.tobytes())
            for x, y in parts
            for features, label in zip(x, y, strict=True)
        ]
        return cls({_RECORD: np.array(hashes, np.uint64)}, np.zeros(len(hashes), np.uint64))

    @classmethod
    def of_digests(cls, hasher: RecordHasher, digests: Sequence[bytes]) -> Self:
        """Return one keyed hash per record, given a digest of each record's values."""
        return cls({DIGEST: np.array([*map(hasher.of, digests)], np.uint64)}, np.zeros(len(digests), np.uint64))

    def __len__(self) -> int:
        return len(self.people)

    def take(self, chosen: Mask) -> RecordHashes:
        """Return a `RecordHashes` of only the records that the boolean mask `chosen` selects."""
        return RecordHashes({name: hashes[chosen] for name, hashes in self.columns.items()}, self.people[chosen])

    def combined_hashes(self, columns: Sequence[str]) -> Hashes:
        """Return one hash per record: the sum of the hashes of its patient ID and of its values in these columns."""
        total = self.people.copy()
        for name in columns:
            total += self.columns[name]
        return total

    def original_records(self, before: RecordHashes) -> Mask | None:
        """Return a mask of the records that are also in `before`, the hashes of an earlier state of the same table.

        The result is None if the columns differ, or if any of the earlier records has been removed or changed.
        """
        if self.columns.keys() != before.columns.keys():
            return None
        own, others = (make_unique(read.combined_hashes(sorted(before.columns))) for read in (self, before))
        same = np.isin(own, others)
        return same if np.count_nonzero(same) == len(before) else None

    @cached_property
    def has_patient_numbers(self) -> bool:
        """Whether any record has a patient ID."""
        return bool(self.people.any())

    @cached_property
    def patients(self) -> Hashes:
        """An identifying hash for each record's patient. A record without a patient ID counts as a separate patient."""
        return np.where(self.people != 0, self.people, make_unique(self.combined_hashes(sorted(self.columns))))


def make_unique(hashes: Hashes) -> Hashes:
    """Make hashes unique by adding n * `_ODD` to the nth repeat, so that two tables' duplicates match one to one."""
    order = np.argsort(hashes, kind="stable")
    ordered = hashes[order]
    starts = np.flatnonzero(np.append(True, ordered[1:] != ordered[:-1])[: len(hashes)])
    number = np.arange(len(hashes)) - np.repeat(starts, np.diff(np.append(starts, len(hashes))))
    made = np.empty_like(hashes)
    made[order] = ordered + number.astype(np.uint64) * _ODD
    return made
