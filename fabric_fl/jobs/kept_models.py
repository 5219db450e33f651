"""The models that an organisation's other tasks keep in its blob store, so that a job does not delete them.

Two tasks use the same blob if one continues the other, or if both compute the same weights. A job therefore protects
the models of all running tasks, and of the ended tasks that have a folder in the private folder. What an ended task
keeps never changes, so it is stored there once, and later jobs do not ask the ledger again.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from fabric_fl.jobs.journal import Journal, JournalError, tasks_with_folders
from fabric_fl.ledger import FLLedger
from fl_chaincode.records import RUNNING, Head, Model, Task


@dataclass(frozen=True)
class KeptModels:
    """What an ended task keeps.

    Attributes:
        size: The size of each of its models, in bytes.
        digests: The digests of its initial, best and recent models, and of their optimiser states.
    """

    size: int
    digests: frozenset[str]


def kept_numbers(task: Task, head: Head) -> set[int]:
    """Return the numbers of a task's initial, best and recent models, and of those that can still become the best."""
    first = head.j - task.horizon_rounds
    if task.stop is not None and head.unsettled:
        first = min(first, head.counted + 1)
    return {0, head.best_j or 0, *range(max(0, first), head.j + 1)}


def digests_of(model: Model) -> Iterator[str]:
    """Yield the digests of a model's weights and of its optimiser state."""
    yield from filter(None, (model.digest, model.state))


def stored_kept_models(private: Path, task: str) -> KeptModels | None:
    """Return what `store_kept_models` has stored for a task; None if it has not, or if the file is damaged."""
    with suppress(JournalError, KeyError, TypeError):
        if fields := Journal(private, task).kept_models():
            return KeptModels(fields["size"], frozenset(fields["digests"]))
    return None


def store_kept_models(ledger: FLLedger, private: Path, task: Task, head: Head) -> KeptModels:
    """Read from the ledger what an ended task keeps, store that in the private folder, and return it."""
    journal = Journal(private, task.id)
    models = ledger.stored_models(task.id, kept_numbers(task, head))
    digests = {digest for model in models for digest in digests_of(model)}
    if progress := journal.retention_progress():  # It names the old models that have, or may have, the lowest loss.
        digests.update(filter(None, (progress["best"], *progress["unsettled"].values())))
    journal.record_kept_models({"size": task.model.size, "digests": sorted(digests)})
    return KeptModels(task.model.size, frozenset(digests))


class OtherTasks:
    """The tasks that can use the same blobs as `task`, because their models have the same size.

    Args:
        private: The organisation's private folder.
        task: The task whose blobs are to be deleted.
    """

    def __init__(self, private: Path, task: Task) -> None:
        self._private, self._size = private, task.model.size
        self._done = {task.id}  # These tasks need no further query.
        self._of_ended: set[str] = set()
        self._running: dict[str, tuple[Task, dict[int, Model]]] = {}  # each with the models that it keeps

    def kept_digests(self, ledger: FLLedger) -> set[str]:
        """Return the digests of the models and optimiser states that these tasks keep.

        Raises:
            LedgerFormatError: Only a newer version can read such a task's records.
        """
        running = {head.task for head in ledger.tolerant().running_heads()}
        for name in sorted({*running, *self._running, *tasks_with_folders(self._private)} - self._done):
            # A stored file is outdated if the task runs again, on a ledger that was restored from a backup.
            stored = None if name in running else stored_kept_models(self._private, name)
            if stored is None:
                self._read(ledger, name)
            else:
                self._note_ended(name, stored)
        models = (model for _, kept in self._running.values() for model in kept.values())
        return self._of_ended.union(*map(digests_of, models))

    def _read(self, ledger: FLLedger, name: str) -> None:
        """Read from the ledger what a task keeps now, except for the records of models that are known already."""
        task, known = self._running.get(name) or (ledger.tolerant().find_task(name), {})
        if task is None:  # The folder belongs to another ledger, or to no task.
            self._done.add(name)
        elif (head := (ledger if task.model.size == self._size else ledger.tolerant()).head(name)).status != RUNNING:
            self._note_ended(name, store_kept_models(ledger, self._private, task, head))
        elif task.model.size != self._size:
            self._done.add(name)
        else:
            numbers = kept_numbers(task, head)
            known |= {model.j: model for model in ledger.stored_models(name, numbers - known.keys())}
            self._running[name] = task, {j: model for j, model in known.items() if j in numbers}

    def _note_ended(self, name: str, kept: KeptModels) -> None:
        self._done.add(name)
        self._running.pop(name, None)
        if kept.size == self._size:
            self._of_ended |= kept.digests
