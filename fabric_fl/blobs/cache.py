"""Local copies of what lies behind a URL: nothing is left of them once nobody uses them."""

from __future__ import annotations

import shutil
import tempfile
import threading
import weakref
from collections import Counter, deque
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO

from fabric_fl.blobs.errors import BlobStoreError
from fabric_fl.blobs.local import Directory
from hlf.osutil import portability

_PREFIX = "fabric-fl-"
_LOCK = ".lock"
_AT_HAND = 4
"""Copies that stay although nobody uses them: a round asks for the same model and state several times."""


class LentPath(type(Path())):  # type: ignore[misc]  # whichever class this system's paths have
    """The path of a copy, which stays as long as somebody has this object."""


class LentCopies(Directory):
    """A folder of this process, from which a copy goes when nobody has its path any more and newer ones came.

    The folder ends with this object. What a killed process left is removed by the next one.

    Args:
        parent: Where the folder is made.
    """

    def __init__(self, parent: Path) -> None:
        self._lock = threading.Lock()
        self._users: Counter[str] = Counter()
        self._unused: dict[str, None] = {}  # the longest unused first
        self._returned: deque[str] = deque()  # by the garbage collector, at any moment
        super().__init__(_make_folder(self, parent))

    def path(self, digest: str, size: int) -> Path:
        """As of every directory; the copy stays for as long as what this returns is kept."""
        with self._lock:
            self._users[digest] += 1
            self._unused.pop(digest, None)
        try:
            lent = LentPath(super().path(digest, size))
        except BaseException:
            self._returned.append(digest)
            raise
        weakref.finalize(lent, self._returned.append, digest).atexit = False
        self._remove_unused()
        return lent

    def adopt(self, digest: str, path: Path, *, durable: bool) -> bool:
        """As of every directory; the copy waits for somebody who uses it."""
        adopted = super().adopt(digest, path, durable=durable)
        with self._lock:
            if adopted and not self._users[digest]:
                self._unused[digest] = None
        self._remove_unused()
        return adopted

    def _remove_unused(self) -> None:
        with self._lock:
            while self._returned:
                digest = self._returned.popleft()
                self._users[digest] -= 1
                if not self._users[digest]:
                    del self._users[digest]
                    self._unused[digest] = None
            while len(self._unused) > _AT_HAND:
                digest = next(iter(self._unused))
                del self._unused[digest]
                with suppress(BlobStoreError):
                    self.delete(digest)


def temporary_copies(owner: object) -> Directory:
    """Return a temporary directory that ends with its owner."""
    return Directory(_make_folder(owner, Path(tempfile.gettempdir())))


def _make_folder(owner: object, parent: Path) -> Path:
    """Make a folder that ends with its owner, after those of killed processes were removed."""
    try:
        parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        _remove_left(parent)
        folder = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=parent))
        lock = _locked(folder)
    except OSError as error:
        raise BlobStoreError(f"no copies of blobs can be kept in {parent}: {error.strerror}") from error
    weakref.finalize(owner, _remove, folder, lock)
    return folder


def _locked(folder: Path) -> IO[bytes]:
    """Lock a folder until this process ends; it has the lock's name only once it is locked."""
    lock = (folder / f"{_LOCK}-new").open("wb")
    portability.lock(lock, wait=False)
    if portability.is_posix():
        (folder / f"{_LOCK}-new").rename(folder / _LOCK)
    return lock


def _remove(folder: Path, lock: IO[bytes]) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    lock.close()


def _remove_left(parent: Path) -> None:
    """Remove the folders whose processes have ended without doing so."""
    for lock in parent.glob(f"{_PREFIX}*/{_LOCK}"):
        with suppress(OSError), ExitStack() as stack:  # the folder belongs to another user, or its process still runs
            if not lock.parent.is_symlink():
                portability.lock(stack.enter_context(lock.open("r+b")), wait=False)
                shutil.rmtree(lock.parent, ignore_errors=True)
