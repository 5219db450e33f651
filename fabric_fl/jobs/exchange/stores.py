"""Keep a round's messages of the score exchange in the organisations' blob stores, and delete them afterwards."""

from __future__ import annotations

import hashlib
import logging
import re
from collections.abc import Callable
from contextlib import closing, suppress

from fabric_fl.blobs import BlobReader, BlobRefusedError, BlobStore, StoreWaitError
from fabric_fl.blobs.notes import note_name
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.exchange.journal import ExchangeJournal
from fabric_fl.scoring.exchange.protocol import SealedRound

_log = logging.getLogger(__name__)


class RoundStores:
    """The stores as one holder uses them in one round. It keeps no copy of another's message.

    Attributes:
        written: The bytes that it has put into its own store.
    """

    def __init__(self, round_: SealedRound, own: BlobStore, reader: BlobReader, journal: ExchangeJournal) -> None:
        self._round, self._own, self._reader, self._journal = round_, own, reader, journal
        self.written = 0

    def put(self, content: bytes) -> bytes:
        """Put a blob into the own store, and return its digest. A power cut can lose it, and so a round's scores."""
        digest = hashlib.sha256(content)
        self._journal.note_sent(self._round.number, digest.hexdigest())
        self._own.put(content, digest.hexdigest(), durable=False)
        self.written += len(content)
        return digest.digest()

    def announce(self, subject: str, digest: bytes) -> None:
        """Write a digest into the own note on a subject."""
        name = self._note_name(self._reader.msp_id, subject)
        self._journal.note_sent(self._round.number, name)
        if not self._own.note(name, may_block=True).write(digest):
            raise StoreWaitError(f"{self._own} has not accepted a note")

    def find(self, owner: str, subject: str) -> bytes | None:
        """Return the digest in a holder's note; None if there is none, or its store cannot be read."""
        name = self._note_name(owner, subject)
        return self._read(owner, lambda store: store.note(name, may_block=True).read())

    def get(self, owner: str, digest: bytes, size: int) -> bytes | None:
        """Return a holder's blob; None if its store gives none with this digest and size."""

        def verified(store: BlobStore) -> bytes | None:
            with closing(store.chunks(digest.hex(), size)) as chunks:
                content = b"".join(chunks)
            return content if len(content) == size and hashlib.sha256(content).digest() == digest else None

        return self._read(owner, verified)

    def _read(self, owner: str, read: Callable[[BlobStore], bytes | None]) -> bytes | None:
        try:
            store = self._reader.store_of(owner)
            return None if store is None else read(store)
        except Exception as error:  # noqa: BLE001 -- Whatever the cause, the reader looks again until its wait ends.
            _log.debug("no message from %s: %r", owner, error)
            return None

    def _note_name(self, owner: str, subject: str) -> str:
        return note_name(f"{self._round.task}/scores/{self._round.seed.hex()}/{subject}", owner)


def delete_messages(number: int, own: BlobStore, journal: ExchangeJournal) -> None:
    """Delete this organisation's messages of a round. If its store fails, the task's next job tries again."""
    try:
        with suppress(BlobRefusedError):  # A guest may not delete at its operator.
            for name in journal.sent(number):
                if re.fullmatch("[0-9a-f]{64}", name):
                    own.delete(name)
                elif re.fullmatch("alive-[0-9a-f]{32}", name):
                    own.note(name, may_block=True).delete()
        journal.forget(number)
    except (FabricFLError, OSError) as error:
        _log.info("the messages of round %d stay for now: %s", number, error)
