"""An organisation's records in the schema's terms."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

import numpy as np
import numpy.typing as npt

from fabric_fl.data.clarifications import Question
from fabric_fl.data.filecolumns import FileColumns
from fabric_fl.data.schema import Column, Schema
from fabric_fl.data.values import Integers, Mask, missing_in

Value = str | bool | None

STRETCH = 1 << 16
"""Records that are looked at together."""


@dataclass(frozen=True)
class Table:
    """What was read of a file. Columns outside the schema were never kept.

    Attributes:
        schema: In whose terms.
        values: By column, one integer a record, as `Block` says; of a packed folder, read when they are asked for.
        rows: Where each record stood, as a spreadsheet counts.
        notes: What the owner should know of the reading, without values.
        doubts: Those notes that say what may be wrong with the values.
        groups: Of each record a fingerprint of its patient or machine, int64 `[n]`, the same in every table of the
            organisation; the lowest integer where the record names nobody. None where the schema names no `group`. They
            stay in the house: see `by_group`.
        questions: What the owner has not answered yet. Each is also among the doubts.
        has_periods: Whether a patient's records are successive periods of time, each with a start and a stop.
    """

    schema: Schema
    values: Mapping[str, Integers] = field(repr=False)
    rows: npt.NDArray[np.int64] = field(repr=False)
    notes: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()
    groups: Integers | None = field(default=None, repr=False)
    questions: tuple[Question, ...] = ()
    has_periods: bool = False

    def __len__(self) -> int:
        return len(self.rows)

    @property
    def is_packed(self) -> bool:
        """Return whether the values stay in the files of a packed folder."""
        return isinstance(self.values, FileColumns)

    def given(self, name: str) -> Mask:
        """Return which records have a value in this column."""
        values = self.values[name]
        return np.asarray(values != missing_in(values))

    def complete(self) -> Mask:
        """Return which records lack nothing that the model needs: others are left out."""
        if isinstance(self.values, FileColumns):
            return np.concatenate([stretch.complete() for stretch in self.stretches()] or [np.zeros(0, np.bool_)])
        whole = self.given(self.schema.target)
        for column in self.schema.features:
            if column.needs_value:
                whole &= self.given(column.name)
        return whole

    def by_group(self) -> npt.NDArray[np.int64]:
        """Return for each record the number of its patient or machine, from 0 without gaps, `[n]`.

        A record that names nobody has a number of its own, and so has every record where the schema names no `group`.

        Example: to add up a column `x` of numbers within each patient first, whose records may stand anywhere::

            sums = np.bincount(table.by_group(), weights=x)  # [patients]

        and of vectors `[n, p]`::

            numbers = table.by_group()
            sums = np.zeros((numbers.max(initial=-1) + 1, p))
            np.add.at(sums, numbers, vectors)
        """
        if self.groups is None:
            return np.arange(len(self))
        known, numbers = np.unique(self.groups, return_inverse=True)
        alone = self.groups == missing_in(self.groups)
        if alone.any():
            numbers = numbers - 1  # the lowest integer came first
            numbers[alone] = np.arange(len(known) - 1, len(known) - 1 + np.count_nonzero(alone))
        return np.asarray(numbers, np.int64)

    def take(self, chosen: Mask | npt.NDArray[np.int64] | slice) -> Table:
        """Return these records alone."""
        if isinstance(self.values, FileColumns):
            values: Mapping[str, Integers] = self.values.take(chosen)
        else:
            values = {name: values[chosen] for name, values in self.values.items()}
        groups = None if self.groups is None else self.groups[chosen]
        return replace(self, values=values, rows=self.rows[chosen], groups=groups)

    def stretches(self) -> Iterator[Table]:
        """Yield the records in their order, so few at a time that they fit into memory."""
        for start in range(0, len(self), STRETCH):
            yield self.take(slice(start, start + STRETCH)).in_memory()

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
        words = {column.name: _Words(column, missing_in(self.values[column.name])) for column in self.schema.columns}
        columns = [(name, self.values[name]) for name in words]
        for index in range(len(self)):
            yield {name: words[name][int(values[index])] for name, values in columns}


class _Words(dict[int, Value]):
    """What the values of a column are called."""

    def __init__(self, column: Column, missing: int) -> None:
        self._column = column
        self[missing] = None

    def __missing__(self, value: int) -> Value:
        return self._column.written(value)
