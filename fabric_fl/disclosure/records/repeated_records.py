"""Choose the records on which a user's own code trains in a masked task that repeats another from the same model.

The difference of the two tasks' first models shows the records in which they differ. So these must be at least ten, or
none.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

import numpy as np

from fabric_fl.data.schema import DEFAULT_MIN_COUNT
from fabric_fl.disclosure.records.cohort_difference import RecordChoice
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.disclosure.records.history_store import TRAINING, PastAnalysis, task_of_file
from fabric_fl.disclosure.records.record_hashes import RecordHashes
from fabric_fl.learning.errors import DataError

_COUNT = "<count>"
"""The only column of an entry whose records could not be read. Its one value is their number."""


class RepeatedRecords(DifferencingGuard):
    """The history of the records on which the organisation's own code has trained under masks.

    Args:
        private: The organisation's private folder.
        task: The ID of the task that is about to train.
        repeated: The IDs of the tasks with which it is compared.
    """

    def __init__(self, private: Path, task: str, repeated: Collection[str]) -> None:
        super().__init__(private, TRAINING)
        self._task, self._repeated = task, repeated

    def others(self, study: str = "") -> Iterator[PastAnalysis]:
        """Yield the entries of the repeated tasks, the newest first."""
        return (self._load_cached_analysis(file) for file in self._files() if task_of_file(file) in self._repeated)

    def hashes_of(self, digests: Sequence[bytes]) -> RecordHashes:
        """Return keyed hashes of records with these digests."""
        return RecordHashes.of_digests(self.hasher, digests)

    def allowed(self, read: RecordHashes) -> RecordChoice:
        """Return the records that the task may train on.

        Raises:
            DataError: Too many would have to be excluded (FL-DATA-EARLIER).
        """
        return self.choose(self._task, read, DEFAULT_MIN_COUNT)

    def with_nearly(self, count: int) -> str | None:
        """Return a repeated task that had nearly, but not exactly, this number of records; None if there is none."""
        for earlier in self.others():
            before = int(earlier.read.columns[_COUNT][0]) if _COUNT in earlier.read.columns else len(earlier.read)
            if 0 < abs(count - before) < DEFAULT_MIN_COUNT:
                return earlier.task
        return None

    def earlier_tasks(self) -> str:
        """Return the IDs of the repeated tasks that have an entry, separated by commas."""
        return ", ".join(sorted({earlier.task for earlier in self.others()}))

    def note(self, records: RecordHashes | int, *, compare: bool = False) -> bool:
        """Store the records on which the task trains, or only their number; return whether they are stored.

        With `compare`, they are stored only if all of them are still allowed.
        """
        if isinstance(records, int):
            records = RecordHashes({_COUNT: np.array([records], np.uint64)}, np.zeros(1, np.uint64))
        content = np.sort(records.combined_hashes(list(records.columns))).tobytes()
        entry = f"{self._task}\n{hashlib.sha256(content).hexdigest()}"
        with self.locked():
            try:
                return self.begin(entry, self._task, records, DEFAULT_MIN_COUNT, compare=compare)
            except DataError as error:
                if error.code != "FL-DATA-EARLIER":
                    raise
                return False
