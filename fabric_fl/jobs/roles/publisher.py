"""Committed models in the store of every organisation that computed them: each publishes them after the commit."""

from __future__ import annotations

from contextlib import suppress

from fabric_fl.blobs import BlobCorruptError
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.journal import MODEL, STATE
from fl_chaincode.records import COMMITTED, Model


class ModelPublisher:
    """Put committed models and their states into the own store, where this organisation has computed them.

    The files lie in the journal of their round until then. So neither a restart loses them nor a commit that happened
    while this process was busy or away. One publisher serves all roles of an organisation in a task.

    Args:
        participation: the organisation's means.
    """

    def __init__(self, participation: JobContext) -> None:
        self._part = participation
        self._written: dict[int, tuple[str, ...]] = {}
        self._models = 0  # how many committed models have been looked after
        self._rounds = 0  # the round of the last of them
        self._unsynced: list[str] = []

    def wrote(self, number: int, *digests: str) -> None:
        """Note what this process wrote last into a round's folder: it need not be hashed again."""
        self._written = {key: value for key, value in self._written.items() if key >= number - 1} | {number: digests}

    def publish(self, j: int) -> None:
        """Publish what was computed of the models up to the j-th and is not in the store yet."""
        if j <= self._models:
            return
        newest = self._part.models.record(j)
        for number in self._part.journal.computed(range(self._rounds + 1, newest.round + 1)):
            record = newest if number == newest.round else self._committed(number)
            if record is None:
                self._part.journal.forget_computed(number)
            else:
                self.publish_model(record)
        self._models, self._rounds = j, newest.round

    def publish_model(self, record: Model) -> None:
        """Publish what was computed in a committed round, and discard files whose digest was not committed."""
        folder, written = self._part.journal.folder(record.round), self._written.get(record.round, ())
        for name, digest in ((MODEL, record.digest), (STATE, record.state)):
            path = folder / name
            if digest is None or not path.exists():
                continue
            if digest in written:
                self._part.store.adopt(path, digest, durable=False)
                self._unsynced.append(digest)
                continue
            with suppress(BlobCorruptError):  # another model than was committed: a dissent, or an attempt
                self._part.store.put(path, digest)
            path.unlink()
        self._part.done("published", record.round)

    def sync(self) -> None:
        """Wait until all that was published is on the disk.

        Others can read a model at once, and training from it starts; but this organisation says nothing more to the
        ledger before a power cut cannot take it back.
        """
        self._part.store.sync(self._unsynced)
        self._unsynced.clear()

    def _committed(self, number: int) -> Model | None:
        """Return what a round committed; None where it was aborted."""
        round_ = self._part.ledger.round(self._part.task.id, number)
        return self._part.models.record(round_.j) if round_.status == COMMITTED else None
