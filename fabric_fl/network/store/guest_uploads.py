"""Receive guests' uploads into an operator's folder of blobs, in parts, each guest within its quota.

A guest is a member without servers, which stores its blobs with another member, its operator. A blob gets its name only
after its digest has been checked, so a guest can neither replace nor delete anything. The folder `.guests/MSP` holds a
guest's unfinished uploads, its notes (the heartbeats of its jobs), and an empty file for each blob that it has added.
"""

from __future__ import annotations

import hashlib
import os
import threading
import time
from pathlib import Path

from hlf.osutil.atomic_write import write_atomically

_SMALLEST_CHARGE = 256 * 1024
"""Bytes of the quota that each file takes at least, which limits their number."""
_ABANDONED_S = 24 * 3600
_PART = ".part"


class QuotaExceededError(Exception):
    """An upload would take more room than its guest has."""


class WrongContentError(Exception):
    """The uploaded bytes do not have the announced digest or size, and were discarded."""


class GuestFolder:
    """One guest's share of a folder of blobs."""

    def __init__(self, blobs: Path, msp_id: str) -> None:
        self._blobs = blobs
        self.path = blobs / ".guests" / msp_id
        self._lock = threading.Lock()

    def receive(self, digest: str, size: int, start: int, data: bytes, quota: int) -> int | None:
        """Append a part to an upload, unless it does not continue that upload.

        Returns:
            The position at which the next part must start; None if the store has the whole blob.

        Raises:
            QuotaExceededError: The blob does not fit into `quota` bytes beside the guest's others.
            WrongContentError: The upload is larger than `size`, or has another digest.
        """
        with self._lock:
            if (self._blobs / digest).exists():
                return None
            part = self.path / f"{digest}.{size}{_PART}"
            if not part.exists():
                self._require_room(size, quota)
                part.touch()
            with part.open("ab") as file:
                if file.tell() == start and start + len(data) <= size:
                    file.write(data)
                elif start + len(data) > size:
                    raise WrongContentError(f"more than {size} bytes came")
                if file.tell() < size:
                    return file.tell()
                file.flush()
                os.fsync(file.fileno())
            self._complete(part, digest)
            return None

    def write_note(self, name: str, content: bytes, quota: int) -> None:
        """Replace one of the guest's notes.

        Raises:
            QuotaExceededError: The note is new, and the guest has no room left.
        """
        with self._lock:
            if not (self.path / name).exists():
                self._require_room(len(content), quota)
            write_atomically(self.path / name, content)

    def _complete(self, part: Path, digest: str) -> None:
        with part.open("rb") as file:
            actual = hashlib.file_digest(file, "sha256").hexdigest()
        if actual != digest:
            part.unlink()
            raise WrongContentError(f"the bytes have the digest {actual}")
        (self.path / f"{digest}.blob").touch()
        part.replace(self._blobs / digest)

    def _require_room(self, size: int, quota: int) -> None:
        self.path.mkdir(parents=True, exist_ok=True)
        used = sum(map(self._charge, self.path.iterdir()))
        if used + max(size, _SMALLEST_CHARGE) > quota:
            raise QuotaExceededError(f"{size} more bytes do not fit: {used} of {quota} are in use")

    def _charge(self, file: Path) -> int:
        """Return what a file of the guest's folder takes of its quota, after deleting it if it is out of date."""
        try:  # DIGEST.blob marks a finished upload, DIGEST.SIZE.part reserves its whole size, and others are notes.
            if file.suffix == ".blob":
                return max((self._blobs / file.stem).stat().st_size, _SMALLEST_CHARGE)
            if file.stat().st_mtime > time.time() - _ABANDONED_S:
                return max(int(file.suffixes[0][1:]) if file.suffix == _PART else 0, _SMALLEST_CHARGE)
        except FileNotFoundError:  # The operator has deleted the blob.
            pass
        file.unlink(missing_ok=True)
        return 0


class OwnFolder(GuestFolder):
    """The share of the operator's own jobs on other machines. They can do what a job with the folder itself can."""

    def write_note(self, name: str, content: bytes, quota: int) -> None:
        """Replace a note beside the blobs, where partners look for it."""
        with self._lock:
            if not (self._blobs / name).exists():
                self._require_room(len(content), quota)
                (self.path / f"{name}.blob").touch()
            write_atomically(self._blobs / name, content, durable=True)

    def delete(self, name: str) -> None:
        """Delete a blob or a note, if it exists. That includes guests' blobs, which their operator's jobs free."""
        with self._lock:
            (self._blobs / name).unlink(missing_ok=True)
            (self.path / f"{name}.blob").unlink(missing_ok=True)
