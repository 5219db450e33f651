"""Download a blob so that neither a broken connection nor a restart loses the bytes that have arrived."""

from __future__ import annotations

import hashlib
import math
import os
import re
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from io import FileIO
from pathlib import Path

from fabric_fl.blobs.errors import BlobCorruptError, BlobMissingError, BlobUnreachableError
from fabric_fl.blobs.local import CHUNK, MODE, Directory
from fabric_fl.blobs.progress import Meter
from hlf.osutil import portability, scheduler

Source = Callable[[int], Iterator[bytes]]
"""A function that yields a blob's bytes from a position to the end."""

_ABANDONED_S = 7 * 86_400
"""The age in seconds at which a partial file is deleted: its round has long ended."""
_UNFINISHED_S = 3600
"""The same for a temporary file, which no later download continues."""
_TEMPORARY = re.compile(r"\.[0-9a-f]{16}-\w+\.part")


class Downloads:
    """Download blobs into a directory, and keep the beginning of an unfinished one in a partial file.

    A partial file is continued from any store, because a digest names the same bytes everywhere.

    Attributes:
        meter: The progress of the running downloads.
        failed_at: When a source was last unreachable, by `scheduler.monotonic`; -inf after a download has succeeded.

    Args:
        folder: The folder of the partial files, which outlasts the process. None keeps no such files.
    """

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder if portability.is_posix() else None  # Windows cannot rename a locked file.
        self._is_swept = False
        self.failed_at = -math.inf
        self.meter = Meter("downloads")

    def receive(self, target: Directory, digest: str, size: int, source: Source, *, durable: bool) -> None:
        """Download a blob into `target`, and verify its digest.

        Raises:
            BlobMissingError: The source does not have the blob. A partial file is kept.
            BlobUnreachableError: The source does not answer. A partial file is kept.
            BlobCorruptError: The source's bytes are wrong, and were discarded.
            StoreFullError: There is no room; nothing was kept.
        """
        self.meter.start(digest, size)
        try:
            self._receive(target, digest, size, source, durable=durable)
        except BlobUnreachableError:
            self.failed_at = scheduler.monotonic()
            raise
        finally:
            self.meter.end(digest)
        self.failed_at = -math.inf

    def _receive(self, target: Directory, digest: str, size: int, source: Source, *, durable: bool) -> None:
        opened = self._open(digest) if size > CHUNK else None
        if opened is None:
            target.receive(digest, self.meter.counted(digest, source(0)), durable=durable)
            return
        path, file = opened
        with file:
            try:
                self._complete(target, file, digest, size, source)
            except BaseException as error:
                is_resumable = isinstance(error, BlobMissingError | BlobUnreachableError | BlobCorruptError)
                if not os.fstat(file.fileno()).st_size or (isinstance(error, Exception) and not is_resumable):
                    path.unlink(missing_ok=True)
                raise
            if not target.adopt(digest, path, durable=durable):  # It is on another file system.
                file.seek(0)
                target.receive(digest, iter(lambda: file.read(CHUNK), b""), durable=durable)
                path.unlink()

    def forget(self, digest: str) -> None:
        """Delete a blob's partial file, if there is one."""
        if self._folder is not None:
            with suppress(OSError):
                (self._folder / f".{digest}.partial").unlink()

    def _complete(self, target: Directory, file: FileIO, digest: str, size: int, source: Source) -> None:
        """Append the rest of a blob to its partial file, and verify the whole."""
        if os.fstat(file.fileno()).st_size > size:
            file.truncate(0)
        file.seek(0)
        hasher = hashlib.file_digest(file, "sha256")
        start = file.tell()
        self.meter.start(digest, size, start)
        try:
            for chunk in self.meter.counted(digest, source(start) if start < size else ()):
                target.append(file, chunk)
                hasher.update(chunk)
        except BlobCorruptError:
            file.truncate(start)
            raise
        if hasher.hexdigest() == digest:
            return
        file.truncate(0)
        if not start:
            raise BlobCorruptError(f"what was sent as {digest} has the digest {hasher.hexdigest()}")
        # The wrong bytes may have come from another store, so this one gets the chance to send all of the blob.
        self._complete(target, file, digest, size, source)

    def _open(self, digest: str) -> tuple[Path, FileIO] | None:
        """Return the path of a blob's partial file and the locked file; None if it is in use or cannot be created."""
        if self._folder is None:
            return None
        path = self._folder / f".{digest}.partial"
        try:
            self._folder.mkdir(parents=True, exist_ok=True)
            if not self._is_swept:
                self.delete_abandoned()
            file = FileIO(os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND | portability.NO_LINK, MODE), "r+")
        except OSError:
            return None
        with suppress(OSError):
            portability.lock(file, wait=False)
            if os.path.samestat(os.fstat(file.fileno()), path.lstat()):  # Otherwise another download just finished it.
                return path, file
        file.close()
        return None

    def delete_abandoned(self) -> None:
        """Delete old partial files, and the temporary files that killed processes have left in the folder."""
        self._is_swept = True
        for path in self._folder.glob(".*.part*") if self._folder is not None else ():
            with suppress(OSError):
                if _is_abandoned(path):
                    path.unlink()


def _is_abandoned(path: Path) -> bool:
    status = path.lstat()
    if path.suffix == ".partial":
        return time.time() - status.st_mtime > _ABANDONED_S
    # A temporary file may be a new link to an old file, which only the time of its last change of status shows.
    return _TEMPORARY.fullmatch(path.name) is not None and time.time() - status.st_ctime > _UNFINISHED_S
