"""An organisation's table after reading: one array of integer-encoded values for each column of the schema."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

import numpy as np
import numpy.typing as npt

from fabric_fl.data.clarifications import Clarification
from fabric_fl.data.filecolumns import FileColumns
from fabric_fl.data.schema import Column, Schema
from fabric_fl.data.values import Integers, Mask, missing_in

Value = str | bool | None

CHUNK_RECORDS = 1 << 16
"""The number of records that are loaded into memory at a time."""


@dataclass(frozen=True)
class Table:
    """The records that were read from a file. Columns outside the schema are never kept.

    Attributes:
        schema: The schema with which the file was read.
        values: By column, one integer per record: a number times 10**decimals, 1 or 0 for yes or no, or a level's
            index. If the table is a folder that `data pack` wrote, they are read from disk on demand.
        rows: Each record's row number in the file, as a spreadsheet counts.
        notes: Messages for the owner about how the table was read. They quote no values.
        doubts: The notes that warn of values that may be wrong.
        groups: A hash of each record's patient or machine ID, int64 `[n]`, the same in every table of the organisation;
            the lowest integer for a missing ID. None if the schema has no ID column (`group`). The hashes never leave
            the organisation; the method `by_group` replaces them by consecutive numbers.
        questions: Questions that the owner has not answered yet. Each is also among the doubts.
        has_periods: Whether a patient's records are successive periods of time, each with a start and a stop.
        decimal: The decimal mark with which the numbers were read; None if either would do.
        former_groups: By hash in `groups`, the one that an earlier release gave the same cell, if it differs.
        rounded_away: The doubts about columns of which rounding leaves nothing to learn from.
    """

    schema: Schema
    values: Mapping[str, Integers] = field(repr=False)
    rows: npt.NDArray[np.int64] = field(repr=False)
    notes: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()
    groups: Integers | None = field(default=None, repr=False)
    questions: tuple[Clarification, ...] = ()
    has_periods: bool = False
    decimal: str | None = field(default=None, compare=False)
    former_groups: Mapping[int, int] = field(default_factory=dict, compare=False, repr=False)
    rounded_away: tuple[str, ...] = ()

    def __len__(self) -> int:
        return len(self.rows)

    @property
    def is_packed(self) -> bool:
        """Return whether the values are read on demand from a folder that `data pack` wrote, not held in memory."""
        return isinstance(self.values, FileColumns)

    def given(self, name: str) -> Mask:
        """Return a mask of the records that have a value in the column `name`."""
        values = self.values[name]
        return np.asarray(values != missing_in(values))

    def complete(self) -> Mask:
        """Return a mask of the complete records: those with every value that the model needs."""
        if isinstance(self.values, FileColumns):
            return np.concatenate([stretch.complete() for stretch in self.stretches()] or [np.zeros(0, np.bool_)])
        target = self.schema.target  # In a linked analysis, another organisation may hold it.
        is_complete = self.given(target) if target in self.values else np.ones(len(self), np.bool_)
        for column in self.schema.features:
            if column.needs_value:
                is_complete &= self.given(column.name)
        return is_complete

    def by_group(self) -> npt.NDArray[np.int64]:
        """Return for each record the number of its patient or machine, from 0 without gaps, `[n]`.

        A record without an ID gets its own number, and so does every record if the schema names no `group`.

        Example: to sum a column `x` within each patient, whose records need not be adjacent::

            sums = np.bincount(table.by_group(), weights=x)  # [patients]

        and of vectors `[n, p]`::

            numbers = table.by_group()
            sums = np.zeros((numbers.max(initial=-1) + 1, p))
            np.add.at(sums, numbers, vectors)
        """
        if self.groups is None:
            return np.arange(len(self))
        known, numbers = np.unique(self.groups, return_inverse=True)
        has_no_id = self.groups == missing_in(self.groups)
        if has_no_id.any():
            numbers = numbers - 1  # The sentinel for a missing ID sorted first.
            numbers[has_no_id] = np.arange(len(known) - 1, len(known) - 1 + np.count_nonzero(has_no_id))
        return np.asarray(numbers, np.int64)

    def take(self, chosen: Mask | npt.NDArray[np.int64] | slice) -> Table:
        """Return a table of the records that `chosen` selects, by mask, indices or slice."""
        if isinstance(self.values, FileColumns):
            values: Mapping[str, Integers] = self.values.take(chosen)
        else:
            values = {name: values[chosen] for name, values in self.values.items()}
        groups = None if self.groups is None else self.groups[chosen]
        return replace(self, values=values, rows=self.rows[chosen], groups=groups)

    def stretches(self) -> Iterator[Table]:
        """Yield the table in consecutive chunks of `CHUNK_RECORDS` records, each loaded into memory."""
        for start in range(0, len(self), CHUNK_RECORDS):
            yield self.take(slice(start, start + CHUNK_RECORDS)).in_memory()

    def in_memory(self) -> Table:
        """Return the table with its values in memory."""
        if not isinstance(self.values, FileColumns):
            return self
        return replace(self, values=self.values.read())

    def records(self) -> Iterator[dict[str, Value]]:
        """Yield the records: numbers as decimal text, yes and no as booleans, levels by name, None for no value."""
        if self.is_packed:
            for stretch in self.stretches():
                yield from stretch.records()
            return
        words = {column.name: _Decoder(column, missing_in(self.values[column.name])) for column in self.schema.columns}
        columns = [(name, self.values[name]) for name in words]
        for index in range(len(self)):
            yield {name: words[name][int(values[index])] for name, values in columns}


class _Decoder(dict[int, Value]):
    """A mapping from a column's stored integers to readable values: decimal text, a boolean, a level's name or None."""

    def __init__(self, column: Column, missing: int) -> None:
        self._column = column
        self[missing] = None

    def __missing__(self, value: int) -> Value:
        return self._column.written(value)
