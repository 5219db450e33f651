"""Find out whether a round lacks files only because organisations have freed them, and have stated so."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache

from fabric_fl.aggregation import BlobError
from fabric_fl.blobs import BlobCorruptError, BlobMissingError, BlobReader, BlobUnavailableError
from fabric_fl.blobs.statements import FreeingStatement
from fabric_fl.ledger.status import SubmittedUpdate
from fabric_fl.models import CommittedModels
from fl_chaincode.records import RUNNING, Head, Model, Reveal


class FreedFiles:
    """Compares the files that a task's rounds lack with the statements in the organisations' stores.

    A file's keepers are its author and the validators whose attestations committed it. It counts as freed only if each
    keeper has stated so, and no store has a damaged copy. One organisation's statement thus hides no other's loss.
    """

    def __init__(self, reader: BlobReader, models: CommittedModels, head: Head) -> None:
        self._reader, self._models, self._head = reader, models, head
        self._statement_of = cache(self._read_statement)

    def freed_by(self, record: Model, updates: Iterable[SubmittedUpdate]) -> tuple[str, ...]:
        """Return who freed the files that a committed round lacks; nobody if it lacks none, or any other file."""
        if self._head.status == RUNNING:
            return ()
        owners: set[str] = set()
        for error, keepers, model in self._absent_files(record, updates):
            if not keepers or not all(self._has_freed(keeper, model, error) for keeper in keepers):
                return ()
            owners.update(map(self._owner_of, keepers))
        return tuple(sorted(owners))

    def _absent_files(
        self, record: Model, updates: Iterable[SubmittedUpdate]
    ) -> Iterator[tuple[BlobUnavailableError, Sequence[str], int | None]]:
        """Yield the error, the keepers and, for a model, the number of each input of a round that no store returns."""
        for reveal in summed_reveals(record, updates):
            keepers = (reveal.participant, *record.attested_by)
            try:
                self._reader.fetch(reveal.digest, reveal.size, self._models.sources(keepers))
            except BlobUnavailableError as error:
                yield error, keepers, None
        base = self._models.record(record.j - 1)
        try:
            with suppress(BlobError):  # The replay reports a malformed model.
                self._models.files(base.j)
        except BlobUnavailableError as error:
            yield error, base.attested_by, base.j

    def _has_freed(self, keeper: str, model: int | None, error: BlobUnavailableError) -> bool:
        """Return whether a keeper's statement explains an absent update, or the absent model with this number."""
        answer = error.reasons.get(keeper, error.reasons["own"])
        if answer != BlobMissingError.code or BlobCorruptError.code in error.reasons.values():
            return False
        statement = self._statement_of(self._owner_of(keeper))
        return statement is not None and (model is None or not statement.keeps(self._head, model))

    def _owner_of(self, keeper: str) -> str:
        """Return who can delete an organisation's blobs: the organisation itself or, for a guest, its operator."""
        store = self._reader.store_of(keeper)
        return keeper if store is None else store.operator or keeper

    def _read_statement(self, owner: str) -> FreeingStatement | None:
        store = self._reader.store_of(owner)
        return None if store is None else FreeingStatement.read(store, owner, self._head)


def summed_reveals(record: Model, updates: Iterable[SubmittedUpdate]) -> list[Reveal]:
    """Return the reveals of the updates that validators read for a model: not those rejected for their size."""
    read = {*record.included, *(name for name, code in record.refused.items() if code != "FL-BLOB-SIZE")}
    return [reveal for _, reveal in updates if reveal is not None and reveal.participant in read]
