"""Read a table's columns on demand from NumPy files on disk, so that the table need not fit in memory."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from fabric_fl.data.arrayfile import ArrayFile
from fabric_fl.data.values import Integers

_RECORDS_PER_READ = 1 << 16
_CACHE_BYTES = 1 << 26  # Adjacent columns are read together up to this size, because callers usually need the next one.


class FileColumns(Mapping[str, Integers]):
    """A mapping from a column's name to its values, which are read from disk on demand.

    Args:
        features: A structured array with an element per record, and a field for each column but the target.
        target: The target's values.
        name: The target column's name.
        places: Indices of the selected records, in order; None for all records.
    """

    def __init__(
        self, features: ArrayFile, target: ArrayFile, name: str, places: np.ndarray[Any, Any] | None = None
    ) -> None:
        self._features, self._target, self._name = features, target, name
        self._places = np.arange(len(features)) if places is None else places
        self._kept: dict[str, Integers] = {}

    def __getitem__(self, name: str) -> Integers:
        """Return the values of one column."""
        if name == self._name:
            return self._target[self._places]
        if name not in self._kept:
            self._kept = self._read_columns_starting_at(name)
        return self._kept[name]

    def __iter__(self) -> Iterator[str]:
        yield from self._features.dtype.names or ()
        yield self._name

    def __len__(self) -> int:
        return len(self._features.dtype.names or ()) + 1

    def take(self, chosen: Any) -> FileColumns:
        """Return a view of the records that `chosen` selects, by index, slice or mask."""
        return FileColumns(self._features, self._target, self._name, self._places[chosen])

    def read(self) -> dict[str, Integers]:
        """Return all columns in memory; each file is read once."""
        rows = self._features[self._places]
        return {name: np.ascontiguousarray(rows[name]) for name in rows.dtype.names or ()} | {
            self._name: self._target[self._places]
        }

    def _read_columns_starting_at(self, name: str) -> dict[str, Integers]:
        """Read the column `name` from disk, and the following columns until they fill the cache."""
        names, kinds = list(self._features.dtype.names or ()), self._features.dtype
        columns: dict[str, Integers] = {}
        if name not in names:
            raise KeyError(name)
        for column in names[names.index(name) :]:
            if columns and sum(values.nbytes for values in columns.values()) >= _CACHE_BYTES:
                break
            columns[column] = np.empty(len(self._places), kinds[column])
        for start in range(0, len(self._places), _RECORDS_PER_READ):
            rows = self._features[self._places[start : start + _RECORDS_PER_READ]]
            for column, values in columns.items():
                values[start : start + _RECORDS_PER_READ] = rows[column]
        return columns
