"""The statement that an organisation leaves in its store before it frees an ended task's files.

It is a note, so it has no signature: an audit attributes it to the store's owner, who alone can write there. It only
explains why a blob is absent, and never makes a round count as recomputed.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Self

from fabric_fl.blobs.errors import BlobStoreError
from fabric_fl.blobs.notes import NOTE_BYTES, Note, note_name
from fabric_fl.blobs.store import BlobStore
from fl_chaincode.records import Head

_CONTENT = re.compile(rb"freed(?: updates|(?P<numbers>(?: [0-9]{1,7})*)) *")


@dataclass(frozen=True)
class FreeingStatement:
    """States that a task's updates were deleted on purpose, and so were its models, except for some.

    Attributes:
        best: Numbers of models that stay besides the initial and the last one; None if all stay.
    """

    best: frozenset[int] | None

    @classmethod
    def keeping(cls, numbers: Sequence[int]) -> Self:
        """Return a statement that names the first of these models, as many as a note has room for."""
        ends = accumulate(len(f" {number}") for number in numbers)
        return cls(frozenset(numbers[: sum(len("freed") + end <= NOTE_BYTES for end in ends)]))

    def keeps(self, head: Head, number: int) -> bool:
        """Return whether a model of the task stays, with its server step's state."""
        return self.best is None or number in (0, head.j, *self.best)

    @classmethod
    def read(cls, store: BlobStore, owner: str, head: Head) -> Self | None:
        """Return the statement about a task in the store of `owner`; None if there is none, or it cannot be read."""
        match = _CONTENT.fullmatch(_note(store, owner, head).read() or b"")
        if match is None:
            return None
        return cls(None if match["numbers"] is None else frozenset(map(int, match["numbers"].split())))

    def publish(self, store: BlobStore, owner: str, head: Head) -> None:
        """Write the statement durably to the store of `owner`, and read it back.

        Raises:
            BlobStoreError: The store did not take it.
        """
        words = ["updates"] if self.best is None else map(str, sorted(self.best))
        note, content = _note(store, owner, head), " ".join(("freed", *words)).encode().ljust(NOTE_BYTES)
        if not (note.write(content, durable=True) and note.read() == content):
            raise BlobStoreError(
                f"your store did not take the statement that you free {head.task}, so nothing of it was deleted",
                code="FL-STORE-STATEMENT",
                remedy="Check that the store is online and lets you write. If its disk is full, first delete another "
                "file there, such as an old log: 100 kB are enough. Then try again.",
            )


def _note(store: BlobStore, owner: str, head: Head) -> Note:
    # With the last model in its name, the note does not apply to a namesake on a restored ledger.
    return store.note(note_name(f"{head.task}/freed/{head.model}", owner))
