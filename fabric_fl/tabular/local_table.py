"""An organisation's own table as examples: read when a task says what its columns mean."""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.data import ReadingOptions, Table, TableError, read_table
from fabric_fl.data.counts import require_enough
from fabric_fl.data.link_keys import patient_numbers, people_of
from fabric_fl.data.quality.constant_outcome import one_answer
from fabric_fl.data.schema import Schema
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.subject_ids import HIGHEST
from fabric_fl.data.values import Integers, Mask, missing_in
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.examples import Examples
from fabric_fl.learning.datasets.holdout import HoldoutMemory, Share
from fabric_fl.learning.datasets.lazy_array import Rows
from fabric_fl.learning.disclosure.rules import OwnRules
from fabric_fl.learning.errors import DataError
from fabric_fl.tabular.holdout_registry import FirstSchemas


def learns_from_logs() -> DataError:
    """Return the error for an organisation that has brought a table or arrays instead of a log."""
    return DataError(
        "this task learns a rule for decisions from logs",
        code="FL-DATA-TYPE",
        remedy="Name the log: `--log FILE.npz`, or LogTrainer('FILE.npz') in a program.",
    )


logger = logging.getLogger(__name__)


class OwnTable:
    """A table, and which of its records are kept for scoring.

    Args:
        data: A file, a DataFrame, or a database cursor after its query.
        holdout: Another table, or a share of this one: a held-out record stays held out after a new export, and so do
            all records of one patient or machine where the schema names a `group`.
        reading: What the file leaves open.

    Attributes:
        rules: What the organisation asks of studies.
        first: By which schemas it has held out records before; None where nobody remembers.
        memory: Which equal records it has held out before; None where nobody remembers.
    """

    def __init__(self, data: Any, holdout: Any = None, reading: ReadingOptions | None = None) -> None:
        if isinstance(holdout, float) and not 0 < holdout < 1:
            raise DataError("the holdout must be a share between 0 and 1, or another table", code="FL-DATA-HOLDOUT")
        self._data = data
        self._holdout = holdout
        self.reading = reading
        self.rules = OwnRules()
        self.first: FirstSchemas | None = None
        self.memory: HoldoutMemory | None = None
        self._schema: Schema | None = None
        self._whole: Table | None = None
        self._numbers: dict[str, tuple[int, Integers] | None] = {}
        self._parts: tuple[Table, Table | None] | None = None

    def belongs_to(self, private: Path, rules: OwnRules | None) -> None:
        """Apply an organisation's rules, and remember in its private folder which records were held out."""
        self.rules = rules or self.rules
        self.first, self.memory = FirstSchemas(private), HoldoutMemory(private)

    @property
    def source(self) -> tuple[Any, Any]:
        """The data and the holdout, as they were given."""
        return self._data, self._holdout

    def examples(self, data: str | None) -> tuple[Examples, Examples | None]:
        """Return what to train on and what to score on, as the task's `data` says.

        Raises:
            DataError: The table does not fit, or has too few records.
        """
        if data is None:
            raise DataError(
                "this task has no schema, so it cannot read a table",
                code="FL-DATA-TYPE",
                remedy="Give the trainer a pair (features, labels) of arrays, as the task's model takes them.",
            )
        terms = DataSpec.from_text(data)
        try:
            trained, kept = self.parts(terms.schema)
            require_enough(trained, terms.schema.least)
        except TableError as error:
            raise DataError(error.message, code=error.code, remedy=error.remedy) from error
        return _examples(terms, trained), None if kept is None or not len(kept) else _examples(terms, kept)

    def require_fitting(self, data: str) -> None:
        """Refuse a table that does not fit a task's `data`, or has too few records.

        Raises:
            DataError: It says what does not fit.
        """
        terms = DataSpec.from_text(data)
        if terms.policy is not None:
            raise learns_from_logs()
        schema = terms.schema
        try:
            require_enough(self.parts(schema)[0], schema.least)
        except TableError as error:
            raise DataError(error.message, code=error.code, remedy=error.remedy) from error

    def one_answer(self, data: str) -> str | None:
        """Return what to ask before joining a task with this `data`; None if there is nothing.

        That is what the table leaves open, and whether all records really have the same outcome.

        Raises:
            DataError: The table does not fit.
        """
        terms = DataSpec.from_text(data)
        if terms.policy is not None or terms.crossing is not None:  # there others have the rest
            return None
        try:
            table = self.records(terms.schema, held_out=False)[0]
        except TableError as error:
            raise DataError(error.message, code=error.code, remedy=error.remedy) from error
        return "\n".join(filter(None, [*(f"{each.sentence}." for each in table.questions), one_answer(table)])) or None

    def require_readable(self, data: str) -> None:
        """Refuse a table that does not have the columns of a task's `data`, whatever values its records lack.

        Raises:
            DataError: It says what does not fit.
        """
        try:
            self.records(DataSpec.from_text(data).schema, held_out=False)
        except TableError as error:
            raise DataError(error.message, code=error.code, remedy=error.remedy) from error

    def with_people(
        self, schema: Schema, headers: Mapping[str, str], dates: Sequence[str], usable: Callable[[Table], Table]
    ) -> tuple[Table, dict[str, list[str]]]:
        """Return the usable records, and by word what tells who each of them is.

        Args:
            schema: In whose terms.
            headers: Of the table, by word; see `people_of`.
            dates: Which words are dates.
            usable: Leaves out what cannot take part.

        Raises:
            TableError: They do not fit.
        """
        table = usable(self.records(schema, held_out=False)[0])
        return table, people_of(self._data, table, headers, dates, self.reading)

    def patient_numbers(self, schema: Schema) -> tuple[int, Integers] | None:
        """Return the kind and the fingerprints of the table's patient numbers; None if it has none.

        Raises:
            TableError: The table does not fit.
        """
        key = DataSpec(schema).to_text()
        if key not in self._numbers:
            self._numbers[key] = patient_numbers(self._data, self.records(schema, held_out=False)[0], self.reading)
        return self._numbers[key]

    def parts(self, schema: Schema) -> tuple[Table, Table | None]:
        """Return the complete records to train on and those to score on.

        Raises:
            TableError: They do not fit.
        """
        trained, kept = self.records(schema)
        return trained.take(trained.complete()), None if kept is None else kept.take(kept.complete())

    def records(self, schema: Schema, *, held_out: bool = True) -> tuple[Table, Table | None]:
        """Return all records to train on and those to score on, also where they lack a value; they are read once.

        Args:
            schema: In whose terms.
            held_out: Whether some are kept for scoring.

        Raises:
            TableError: They do not fit.
        """
        if self._whole is None or self._schema != schema:
            self._whole, self._parts = read_table(self._data, schema, self.reading), None
            self._schema = schema
            for doubt in self._whole.doubts:
                logger.warning("%s", doubt)
        if not held_out:
            return self._whole, None
        if self._parts is None:
            if isinstance(self._holdout, float):
                kept = _chosen(self._as_first_read(self._whole), Share(self._holdout, self.memory))
                self._parts = self._whole.take(~kept), self._whole.take(kept)
            else:
                other = None if self._holdout is None else read_table(self._holdout, schema, self.reading)
                for doubt in () if other is None or self._holdout is self._data else other.doubts:
                    logger.warning("the holdout: %s", doubt)
                self._parts = self._without_held_out(self._whole, other), other
        return self._parts

    def _as_first_read(self, whole: Table) -> Table:
        """Return the table in the terms by which records were held out first, so that the same ones are again.

        Patients and machines are chosen by their own fingerprint, whatever the other columns are.
        """
        again = isinstance(self._data, str | Path) or hasattr(self._data, "columns")  # a cursor is read once
        if self.first is None or whole.schema.group is not None or not again:
            return whole
        for schema in self.first:
            if schema == whole.schema:
                return whole
            if schema.group is None:
                with suppress(TableError):  # it has not all of these columns
                    table = read_table(self._data, schema, self.reading)
                    if len(table) == len(whole):
                        return table
        self.first.add(whole.schema)
        return whole

    def _without_held_out(self, whole: Table, other: Table | None) -> Table:
        """Return the table without the patients or machines of which the other one has records."""
        group = whole.schema.group
        if (
            group is None or other is None or self._holdout is self._data
        ):  # the same table: only measured, not trained on
            return whole
        assert whole.groups is not None
        assert other.groups is not None
        both = np.isin(whole.groups, other.groups[other.groups != missing_in(other.groups)])
        if not both.any():
            return whole
        logger.warning(
            "%s: %d records are not trained on, because the holdout has others with the same value",
            group.name,
            both.sum(),
        )
        return whole.take(~both)


def _examples(terms: DataSpec, table: Table) -> Examples:
    if not table.is_packed:
        return Examples(terms.inputs(table), terms.labels(table))
    labels = np.concatenate([terms.labels(stretch) for stretch in table.stretches()])
    return Examples(Rows(_Inputs(terms, table)), labels)


class _Inputs:
    """The model's input for a packed table, made of those records that are asked for."""

    def __init__(self, terms: DataSpec, table: Table) -> None:
        self._terms, self._table = terms, table
        self.shape = (len(table), terms.schema.width)
        self.dtype = np.dtype(np.float32)

    def __getitem__(self, chosen: Any) -> Array:
        return self._terms.inputs(self._table.take(chosen).in_memory())


def _chosen(table: Table, share: Share) -> Mask:
    """Choose records by their patient or machine where that is known, and others by a hash of what they say.

    Raises:
        TableError: All records are of one patient or machine (FL-DATA-HOLDOUT).
    """
    if table.groups is None:
        return _chosen_alone(table, share)
    chosen = table.groups < int(share.value * HIGHEST)
    alone = table.groups == missing_in(table.groups)
    if alone.any():
        chosen[alone] = _chosen_alone(table.take(alone), share)
    if chosen.all() or not chosen.any():  # there are so few that chance may take all or none
        if alone.all():
            return chosen
        lowest = table.groups == table.groups[~alone].min()
        if lowest.all():
            raise TableError(
                "all records are of one patient or machine, so that no share of them can be held out",
                code="FL-DATA-HOLDOUT",
                remedy="Name another table with --holdout, or take part without it.",
            )
        return np.asarray(lowest)
    return np.asarray(chosen)


def _chosen_alone(table: Table, share: Share) -> Mask:
    """Choose records by a hash of what they say."""
    is_target = np.array([column.name == table.schema.target for column in table.schema.columns])
    rows = (_comparable(stretch) for stretch in table.stretches())
    hashes: Array = np.fromiter(
        (hash_ for part in rows for hash_ in zip(_hashes(part), _hashes(part[:, ~is_target]), strict=True)),
        np.dtype((np.uint64, 2)),
        len(table),
    )
    return share.by_hashes(hashes[:, 0], hashes[:, 1])


def _hashes(rows: Array) -> list[int]:
    return [int.from_bytes(hashlib.sha256(row.tobytes()).digest()[:8], "big") for row in rows]


def _comparable(table: Table) -> Array:
    """Return what the records say as numbers that are the same for every file, `[n, columns]`."""
    columns = [
        np.where(table.given(column.name), table.values[column.name].astype(np.int64), np.iinfo(np.int64).min)
        for column in table.schema.columns
    ]
    return np.asarray(np.stack(columns, axis=1), "<i8")
