"""Notes: tiny files in a blob store that their owner overwrites, and that are named by their purpose, not by a digest.

Jobs write notes as heartbeats. Nothing verifies a note, so it must never decide a result. Failures are only logged.
Unlike a blob's timeout, they do not suspend requests to the store: a note that times out on a busy line must not
interrupt the transfer that keeps the line busy.
"""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

from fabric_fl.aggregation.files import open_blob
from fabric_fl.blobs.local import MODE, Directory
from hlf.osutil import http_client
from hlf.osutil.atomic_write import write_atomically
from hlf.osutil.portability import set_mode

if TYPE_CHECKING:
    from fabric_fl.blobs.remote import Remote

NOTE_BYTES = 32
"""The size of every note. A reader takes no more than this from another organisation's store."""
_TIMEOUT_S = 20.0

_Result = TypeVar("_Result")
_log = logging.getLogger(__name__)


def note_name(subject: str, msp_id: str) -> str:
    """Return the file name of an organisation's note on a subject, such as a task's ID for its signs of life.

    Every note has the prefix of the signs of life, because that is all that stores' servers serve besides blobs.
    """
    return "alive-" + hashlib.sha256(f"{subject}/{msp_id}".encode()).hexdigest()[:32]


class Note:
    """One note in a blob store.

    Args:
        place: The store's directory or remote folder.
        name: The file's name.
        may_block: Whether the caller can wait for a directory that hangs. That saves a thread for each call.
    """

    def __init__(self, place: Directory | Remote, name: str, *, may_block: bool = False) -> None:
        self._place, self._name = place, name
        self._has_timeout = not (may_block and isinstance(place, Directory))

    def read(self) -> bytes | None:
        """Return the note's content; None if the store has no such note, or cannot be read."""
        content = self._try(self._read)
        return content if content is not None and len(content) == NOTE_BYTES else None

    def write(self, content: bytes, *, durable: bool = False) -> bool:
        """Replace the note atomically with `NOTE_BYTES` bytes, and return whether the store has accepted them.

        With `durable`, a directory syncs the note to disk.
        """
        return self._try(lambda: self._write(content, durable=durable)) is not None

    def delete(self) -> None:
        """Delete the note, if it exists and the store allows it."""
        self._try(self._delete)

    def _read(self) -> bytes:
        """Return the first `NOTE_BYTES` bytes of the note's file."""
        if isinstance(self._place, Directory):
            with open_blob(self._place.root / self._name, NOTE_BYTES) as file:
                return file.read(NOTE_BYTES)
        filesystem, path = self._remote_file(self._place)
        if "http" not in filesystem.protocol:
            return bytes(filesystem.cat_file(path, start=0, end=NOTE_BYTES))
        # A stream limits what a server can send, and the header keeps a proxy from answering with an old note.
        headers = {**filesystem.kwargs.get("headers", {}), "Cache-Control": "no-cache"}
        with filesystem.open(path, "rb", block_size=0, size=NOTE_BYTES, headers=headers) as stream:
            return bytes(stream.read(NOTE_BYTES))

    def _write(self, content: bytes, *, durable: bool) -> int:
        """Replace the note's file, with the same permissions as a blob, and return its size."""
        if isinstance(self._place, Directory):
            file = self._place.root / self._name
            file.parent.mkdir(parents=True, exist_ok=True)
            write_atomically(file, content, mode=MODE, durable=durable)
            set_mode(file, MODE)  # The umask may have removed the group's right to read.
        else:
            self._place._pipe(*self._remote_file(self._place), content)
        return len(content)

    def _delete(self) -> None:
        if isinstance(self._place, Directory):
            (self._place.root / self._name).unlink(missing_ok=True)
        else:
            self._place._remove(*self._remote_file(self._place))

    def _remote_file(self, place: Remote) -> tuple[Any, str]:
        filesystem, root = place._place
        return filesystem, f"{root}/{self._name}"

    def _try(self, call: Callable[[], _Result]) -> _Result | None:
        """Return the result of a call; None if it fails or takes too long."""
        try:
            return http_client.call_with_timeout(_TIMEOUT_S, call) if self._has_timeout else call()
        except Exception as error:  # noqa: BLE001 -- drivers raise whatever their libraries do
            _log.debug("the note %s in %s is unavailable: %s", self._name, self._place, type(error).__name__)
            return None
