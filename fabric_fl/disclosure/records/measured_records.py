"""Choose the held-out records on which an organisation publishes a model's metrics, by the rules of an analysis.

A loss on 30 records and one on 31 give the loss of the added record, and so its outcome. So the records must be at
least `least`, and differ from those of each earlier task's metrics in at least `least`, or in none.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path

import numpy as np

from fabric_fl.aggregation import ModelBlob
from fabric_fl.data import DataSpec
from fabric_fl.data.schema import DEFAULT_MIN_COUNT
from fabric_fl.data.values import Mask
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.disclosure.records.history_store import METRICS
from fabric_fl.disclosure.records.record_hashes import RecordHashes
from fabric_fl.disclosure.records.rules import OwnRules
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.trainer import Trainer, TrainingTask, abilities


class MeasuredRecords:
    """A trainer's held-out records in a task that publishes metrics.

    Args:
        task: ID of that task.
        trainer: The trainer that has the records.
        training: The settings with which it reads them.
        model: A model that it can measure.
        private: The organisation's private folder.
        rules: The organisation's privacy rules.
    """

    def __init__(
        self,
        task: str,
        trainer: Trainer,
        training: TrainingTask,
        model: ModelBlob,
        private: Path,
        rules: OwnRules | None,
    ) -> None:
        self._task, self._trainer, self._training, self._model = task, abilities(trainer), training, model
        self._guard = DifferencingGuard(private, METRICS)
        self._schema = None if training.data is None else DataSpec.from_text(training.data).schema
        usual = DEFAULT_MIN_COUNT if self._schema is None else self._schema.least
        self._least = max(usual, (rules or OwnRules()).least or 0)
        self._too_few = f"it has fewer than {self._least} held-out {'records' if self._schema is None else 'people'}"
        self._taken: Mask | None = None  # None if the records cannot be told apart, or none may be used.
        self._name, self._why, self._obstacle = "", "", ""

    @property
    def is_compared(self) -> bool:
        """Whether the records can be compared with earlier ones. Those of a client or a stream cannot."""
        return self._read is not None

    def choose(self) -> None:
        """Choose the records without recording that.

        Raises:
            DataError: There are no held-out records (FL-DATA-HOLDOUT), or they do not fit the model.
        """
        if (read := self._read) is None:
            return
        self._name, taken = self._guard.resume(self._task, read)
        self._taken, self._why, self._obstacle = None, "The task began with these.", ""
        if taken is None:
            try:
                choice = self._guard.choose(self._name, read, self._least)
            except DataError as error:
                self._obstacle = error.message
                return
            taken, self._why = choice.taken, choice.why_of_arrays if self._schema is None else choice.why
        if len(np.unique(read.patients[taken])) < self._least:
            self._obstacle = self._too_few
        else:
            self._taken = taken

    def begin(self) -> bool:
        """Choose the records and record them for later tasks; return whether they are those of the last `choose`."""
        if (read := self._read) is None:
            return True
        before = self._taken
        with self._guard.locked():
            self.choose()
            if self._taken is not None:
                self._guard.begin(self._name, self._task, read.take(self._taken), self._least, compare=False)
        return before is self._taken if before is None or self._taken is None else np.array_equal(before, self._taken)

    @contextmanager
    def chosen_only(self) -> Iterator[None]:
        """Make the trainer measure models on the chosen records only."""
        limit = self._trainer.limit_holdout
        if limit is None or self._taken is None or self._taken.all():
            yield
            return
        limit(self._taken)
        try:
            yield
        finally:
            limit(None)

    def obstacle(self, examples: int | None) -> str:
        """Return why metrics on the chosen records, whose number is `examples`, must not be published; else ""."""
        if examples is None and (length := self._trainer.uncounted_holdout_length):
            examples = length()
        return self._obstacle or (self._too_few if examples is not None and examples < self._least else "")

    def notice(self, examples: int | None) -> str:
        """Return sentences for the user if metrics are withheld or records excluded; otherwise ""."""
        if obstacle := self.obstacle(examples):
            return f"Your organisation withholds its metrics in {self._task}: {obstacle}."
        if self._taken is None or self._taken.all():
            return ""
        return f"{self._task} measures {self._taken.sum():,} of your {len(self._taken):,} held-out records. {self._why}"

    @cached_property
    def _read(self) -> RecordHashes | None:
        count, digests, table = self._trainer.holdout_examples, self._trainer.holdout_digests, self._trainer.table
        if count is None or digests is None or self._trainer.limit_holdout is None:
            return None
        count(self._training, self._model)  # The trainer now reads its records, or raises that it has none.
        if table is not None and self._schema is not None:  # Unlike its examples, a table's values are not scaled.
            held = table.parts(self._schema)[1]
            columns = [column.name for column in self._schema.columns]
            return None if held is None else RecordHashes.of_table(self._guard.hasher, held, columns)
        found = digests()
        return None if found is None else RecordHashes.of_digests(self._guard.hasher, found)
