"""A reference-counted local cache of blobs from remote stores, which keeps only the last few unused copies."""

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

_PREFIX = "fabric-fl-copies-"  # A local network's temporary folder begins with fabric-fl-, and has a lock file too.
_LOCK = ".lock"
_MAX_UNUSED_COPIES = 4
"""Unused copies that are kept, because a round asks for the same model and state several times."""


class CachedPath(type(Path())):  # type: ignore[misc]  # whichever class this system's paths have
    """The path of a cached copy. The file is kept for as long as this object is referenced."""


class RefCountedCache(Directory):
    """A per-process cache folder. Copies that no `CachedPath` refers to are evicted, least recently used first.

    The folder is deleted with this object. If the process is killed, the next process removes the folder.

    Args:
        parent: The directory in which the cache folder is created.
    """

    def __init__(self, parent: Path) -> None:
        self._lock = threading.Lock()
        self._users: Counter[str] = Counter()
        self._unused: dict[str, None] = {}  # least recently used first
        self._returned: deque[str] = deque()  # finalisers append digests at any moment, without the lock
        super().__init__(_create_cache_folder(self, parent))

    def path(self, digest: str, size: int) -> Path:
        """Return the verified path of a cached blob, which is not evicted while the returned object is referenced."""
        with self._lock:
            self._users[digest] += 1
            self._unused.pop(digest, None)
        try:
            lent = CachedPath(super().path(digest, size))
        except BaseException:
            self._returned.append(digest)
            raise
        weakref.finalize(lent, self._returned.append, digest).atexit = False
        self._evict_unused_copies()
        return lent

    def adopt(self, digest: str, path: Path, *, durable: bool) -> bool:
        """Move a verified file into the cache, where it counts as unused until `path` is called for it."""
        adopted = super().adopt(digest, path, durable=durable)
        with self._lock:
            if adopted and not self._users[digest]:
                self._unused[digest] = None
        self._evict_unused_copies()
        return adopted

    def _evict_unused_copies(self) -> None:
        """Delete the cached blobs that no caller uses any more, except the few that were used most recently.

        A blob counts as unused once all path objects that the cache handed out for it have been garbage-collected.
        """
        with self._lock:
            while self._returned:
                digest = self._returned.popleft()
                self._users[digest] -= 1
                if not self._users[digest]:
                    del self._users[digest]
                    self._unused[digest] = None
            while len(self._unused) > _MAX_UNUSED_COPIES:
                digest = next(iter(self._unused))
                del self._unused[digest]
                with suppress(BlobStoreError):
                    self.delete(digest)


def temporary_copies(owner: object) -> Directory:
    """Return a temporary blob directory that is deleted when `owner` is garbage-collected."""
    return Directory(_create_cache_folder(owner, Path(tempfile.gettempdir())))


def _create_cache_folder(owner: object, parent: Path) -> Path:
    """Create a locked cache folder that is deleted when `owner` is garbage-collected.

    Cache folders that killed processes left in `parent` are removed first.
    """
    try:
        parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        _remove_stale_folders(parent)
        folder = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=parent))
        lock = _lock_folder(folder)
    except OSError as error:
        raise BlobStoreError(f"no copies of blobs can be kept in {parent}: {error.strerror}") from error
    weakref.finalize(owner, _remove_folder_and_unlock, folder, lock)
    return folder


def _lock_folder(folder: Path) -> IO[bytes]:
    """Lock a folder for this process. The lock file gets its final name only after it is locked."""
    lock = (folder / f"{_LOCK}-new").open("wb")
    portability.lock(lock, wait=False)
    if portability.is_posix():
        (folder / f"{_LOCK}-new").rename(folder / _LOCK)
    return lock


def _remove_folder_and_unlock(folder: Path, lock: IO[bytes]) -> None:
    """Delete a blob cache folder, and release its lock by closing the lock file."""
    shutil.rmtree(folder, ignore_errors=True)
    lock.close()


def _remove_stale_folders(parent: Path) -> None:
    """Remove cache folders whose processes exited without cleaning up."""
    for lock in parent.glob(f"{_PREFIX}*/{_LOCK}"):
        with suppress(OSError), ExitStack() as stack:  # the folder belongs to another user, or its process still runs
            if not lock.parent.is_symlink():
                portability.lock(stack.enter_context(lock.open("r+b")), wait=False)
                shutil.rmtree(lock.parent, ignore_errors=True)
