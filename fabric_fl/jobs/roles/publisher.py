"""Publish the models that a validator computed to its own blob store, once they are committed."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from contextlib import AbstractContextManager
from pathlib import Path

from fabric_fl.aggregation.files import file_digest, open_blob
from fabric_fl.aggregation.masking.narrow import needs_state
from fabric_fl.blobs import Priority
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.journal import MODEL, STATE
from fabric_fl.ledger.taskgroup import name_of
from fabric_fl.notices import Notice
from fabric_fl.notices.codes import WAITING
from fl_chaincode.records import COMMITTED, Model

_MODEL_FILES = 4  # beside its updates, a round uses the model and the state before and after it


class ModelPublisher:
    """Move committed models and server states that this organisation computed from its journal to its store.

    Until then the files stay in the journal of their round, so they survive a restart, or a commit that happens while
    this process is busy or stopped. All roles of a job share one publisher.
    """

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._written: dict[int, tuple[str, ...]] = {}
        self._models = 0  # the number of committed models handled so far
        self._rounds = 0  # the round of the last of them
        self._unsynced: list[str] = []
        self._newest: Model | None = None  # of the published models

    def background_uploads(self) -> AbstractContextManager[object]:
        """Return the context in which the store uploads in the background, and reports how slow uploads get on."""
        member, task = self._context.organisation, self._context.task
        return member.store.background_uploads(
            lambda progress: member.notify(Notice(WAITING, f"{name_of(task)} {progress}")), task.k + _MODEL_FILES
        )

    def note_written(self, number: int, *digests: str) -> None:
        """Record the digests of files that this process wrote to a round's folder, so they are not hashed again."""
        self._written = {key: value for key, value in self._written.items() if key >= number - 1} | {number: digests}

    def publish(self, j: int) -> None:
        """Publish the locally computed models up to model `j` that are not yet in the store."""
        if j <= self._models:
            return
        newest = self._context.models.record(j)
        for number in self._context.journal.computed(range(self._rounds + 1, newest.round + 1)):
            record = newest if number == newest.round else self._committed_model(number)
            if record is None:
                self._context.journal.forget_computed(number)
            else:
                self.publish_model(record)
        self._models, self._rounds = j, newest.round

    def publish_model(self, record: Model) -> None:
        """Move a committed round's model and optimiser state from the journal to this organisation's blob store.

        Files whose digest differs from the committed one are discarded. A remote store uploads the others in the
        background. Usually only a validator that did not compute the state needs it, so it goes last.
        """
        context = self._context
        folder, written = context.journal.folder(record.round), self._written.get(record.round, ())
        self._newest = record if self._newest is None or record.j > self._newest.j else self._newest
        for name, digest, priority in (
            (MODEL, record.digest, Priority.NEEDED),
            (STATE, record.state, self._priority_of_state(record)),
        ):
            path = folder / name
            if digest is None or not path.exists():
                continue
            if digest in written or _digest_of(path) == digest:
                context.store.keep(path, digest, path.lstat().st_size, priority)
                self._unsynced.append(digest)
            else:  # This validator computed a different model from the committed one.
                path.unlink()
        self._context.done("published", record.round)

    def has_published(self, record: Model) -> bool:
        """Return whether this organisation's store has a committed model and its optimiser state.

        Raises:
            BlobUnreachableError: The store does not answer.
        """
        store = self._context.store

        def has(digest: str) -> bool:
            if store.is_directory:  # A power cut leaves empty or short files, so the content is checked, once.
                return (size := store.size(digest)) is not None and self._context.reader.held(digest, size) is not None
            return store.verified(digest) is not None or store.has(digest)

        return all(has(digest) for digest in (record.digest, record.state) if digest is not None)

    def sync(self, also: Iterable[str] = ()) -> None:
        """Wait until all published files, and the blobs in `also`, are on this machine's disk; not for uploads.

        Other organisations can read a model, and train from it, at once. This organisation sends its next transaction
        only when a power cut can no longer lose the files.
        """
        self._context.store.sync(dict.fromkeys((*self._unsynced, *also)))
        self._unsynced.clear()

    def finish(self, stop: threading.Event | None) -> None:
        """Wait for all uploads; once `stop` is set, only for the newest state and for what others lack."""
        self.sync()
        newest = None if self._newest is None else self._newest.state
        self._context.store.finish_uploads(stop, also=[newest] if newest else [])

    def _priority_of_state(self, record: Model) -> Priority:
        """Return how soon another organisation may need a committed optimiser state.

        Trainers may need it to scale their next 16-bit update, so it is urgent unless all have computed it themselves.
        """
        task = self._context.task
        if task.bits == 16 and not set(task.trainers) <= set(record.attested_by) and needs_state(task.server.to_json()):
            return Priority.NEEDED
        return Priority.SPARE if set(task.validators) <= set(record.attested_by) else Priority.MISSED

    def _committed_model(self, number: int) -> Model | None:
        round_ = self._context.ledger.round(self._context.task.id, number)
        return self._context.models.record(round_.j) if round_.status == COMMITTED else None


def _digest_of(path: Path) -> str:
    with open_blob(path, path.lstat().st_size) as file:
        return file_digest(file)
