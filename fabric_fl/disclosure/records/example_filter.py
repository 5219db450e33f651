"""Drop training examples so that comparing a securely aggregated task with earlier ones exposes no single record.

The examples differ from each earlier task's in at least the minimum cell size (ten by default), or in none.

Subtracting the sums of two masked tasks reveals the contribution of the examples in which they differ. So masked
training (secure aggregation) uses the `DifferencingGuard`, as analyses do.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Protocol, Self

from fabric_fl.data import DataSpec
from fabric_fl.data.schema import DEFAULT_MIN_COUNT
from fabric_fl.data.values import Mask
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.disclosure.records.populations import Patients, patients_of
from fabric_fl.disclosure.records.record_hashes import RecordHashes
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.trainer import Trainer, TrainingTask, abilities
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

Parts = Iterable[tuple[Array, Array]]
"""Features and labels of all examples in their order, some at a time."""


class FilterableExamples(Protocol):
    """The interface of a trainer's examples that lets them be hashed, and filtered against differencing attacks."""

    def parts(self) -> Parts:
        """Yield the features and labels of all examples in order, in chunks."""

    def only(self, chosen: Mask) -> Self:
        """Return the examples that a boolean mask selects."""


class ExampleFilter:
    """Choose and record the examples with which an organisation trains in a masked task.

    Args:
        task: The task's training settings.
        trainer: The organisation's trainer. One without the method `select` trains on all examples.
        private: The organisation's private folder.
    """

    def __init__(self, task: TrainingTask, trainer: Trainer, private: Path) -> None:
        self._task, self._trainer = task, trainer
        self._studies = DifferencingGuard(private)
        self._table = None if task.data is None else abilities(trainer).table
        self._terms = None if self._table is None else DataSpec.from_text(task.data or "")
        self._least = DEFAULT_MIN_COUNT if self._terms is None else self._terms.schema.least
        self._name, self._last_notice = "", ""
        self._read: RecordHashes | None = None

    def choose(self) -> bool:
        """Make the trainer exclude examples that would enable a differencing attack; return whether any is excluded.

        Raises:
            DataError: The examples differ so little from an earlier task's that too many would have to be excluded
                (FL-DATA-EARLIER).
        """
        select = abilities(self._trainer).select
        return select is not None and bool(select(self._allowed_examples_mask))

    def begin(self) -> None:
        """Record the hashes of the task's training examples, so that later tasks can be compared with this one.

        They are added to the organisation's history of analyses. Call this after `choose` has selected the examples,
        and before the task's first update is sent.
        """
        if self._read is None:
            return
        with self._studies.locked():
            if not self._studies.begin(self._name, self._task.id, self._read, self._least):
                self.choose()  # Another analysis has begun meanwhile.
                self._studies.begin(self._name, self._task.id, self._read, self._least, compare=False)

    def _allowed_examples_mask(self, parts: Parts) -> Mask:
        """Return a mask of the examples that the task may train on without enabling a differencing attack.

        If the task is resumed and the examples with which it began are all unchanged, exactly these are selected.
        Otherwise, examples are excluded until the rest differ from each of the organisation's earlier analyses in
        enough records or in none. `parts` yields all examples in chunks of (features, labels).
        """
        hasher, patients = self._studies.hasher, Patients()
        if self._table is None or self._terms is None:
            read = RecordHashes.of_arrays(hasher, parts)
        else:
            schema, patients = self._terms.schema, patients_of(self._terms, self._table, self._studies)
            read = RecordHashes.of_table(
                hasher, self._table.parts(schema)[0], [column.name for column in schema.columns]
            )
        self._studies = self._studies.about(patients)
        name, again = self._studies.resume(
            "\n".join((self._task.id, self._task.architecture, self._task.data or "")), read
        )
        if again is None:
            patients.require_answers()
            patients.remember(self._studies.private)
            choice = self._studies.choose(name, read, self._least)
            why = choice.why_of_arrays if self._table is None else choice.why
            again, notice = choice.taken, f"{choice.taken.sum():,} of {len(read):,} records take part. {why}"
            if why and notice != self._last_notice:
                warn(logger, "FL-WARN-EXCLUDED-RECORDS", notice)
                self._last_notice = notice
        self._name, self._read = name, read.take(again)
        return again
