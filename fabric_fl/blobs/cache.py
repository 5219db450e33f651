"""A reference-counted local cache of blobs from remote stores, which keeps only the last few unused copies."""

from __future__ import annotations

import re
import shutil
import tempfile
import threading
import weakref
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO

from fabric_fl.blobs.errors import BlobStoreError
from fabric_fl.blobs.local import Directory
from hlf.osutil import portability
from hlf.osutil.atomic_write import sync

_PREFIX = "fabric-fl-copies-"  # It must not match a local network's temporary folder, which also has a lock file.
_LOCK = ".lock"
_UNSENT = ".unsent"
_MARK = re.compile(r"[0-9a-f]{64}\.\d")
_MAX_UNUSED_COPIES = 4
"""Unused copies that are kept, because a round asks for the same model and state several times."""


class CachedPath(type(Path())):  # type: ignore[misc]  # whichever class this system's paths have
    """The path of a cached copy. The file is kept for as long as this object is referenced."""


class Copies(Directory):
    """The local copies of a remote store's blobs, with a mark on each that the store does not have yet."""

    def mark_unsent(self, digest: str, priority: int) -> None:
        """Record that a blob still has to be uploaded, so that its copy outlasts this process."""
        with self.translate_write_errors():
            (self.root / _UNSENT).mkdir(parents=True, exist_ok=True)
            (self.root / _UNSENT / f"{digest}.{priority}").touch()

    def mark_sent(self, digest: str) -> None:
        """Record that a blob need not be uploaded any more."""
        with self.translate_write_errors():
            for mark in (self.root / _UNSENT).glob(f"{digest}.*"):
                mark.unlink(missing_ok=True)

    def unsent(self) -> dict[str, int]:
        """Return the priority of each blob that still has to be uploaded, by digest."""
        return {mark.stem: int(mark.suffix[1:]) for mark in _marks(self.root)}

    def sync_unsent(self, digests: Iterable[str]) -> None:
        """Sync to disk those of these blobs that are not uploaded yet, and their marks."""
        if unsent := [digest for digest in self.unsent().keys() & digests if self.has(digest)]:
            self.sync(unsent)
            with self.translate_write_errors():
                sync(self.root / _UNSENT)
                sync(self.root.parent)


class RefCountedCache(Copies):
    """A per-process cache folder. Copies that no `CachedPath` refers to are evicted, least recently used first.

    The folder is deleted with this object. If the process is killed, the next process removes the folder. Only blobs
    that still have to be uploaded stay in it, until `take_over_unsent` moves them to another cache.

    Attributes:
        spare: The number of unused copies that are kept.

    Args:
        parent: The directory in which the cache folder is created.
    """

    def __init__(self, parent: Path) -> None:
        self._lock = threading.Lock()
        self._users: Counter[str] = Counter()
        self._recent: dict[str, None] = {}  # all copies, least recently used first
        self._returned: deque[str] = deque()  # finalisers append digests at any moment, without the lock
        self.spare = _MAX_UNUSED_COPIES
        super().__init__(_create_cache_folder(self, parent))

    def path(self, digest: str, size: int) -> Path:
        """Return the verified path of a cached blob, which is not evicted while the returned object is referenced."""
        with self._lock:
            self._users[digest] += 1
        try:
            lent = CachedPath(super().path(digest, size))
        except BaseException:
            self._returned.append(digest)
            raise
        weakref.finalize(lent, self._returned.append, digest).atexit = False
        self._note_use(digest)
        return lent

    def adopt(self, digest: str, path: Path, *, durable: bool) -> bool:
        """Move a verified file into the cache, where it counts as unused until `path` is called for it."""
        adopted = super().adopt(digest, path, durable=durable)
        if adopted:
            self._note_use(digest)
        return adopted

    def take_over_unsent(self) -> None:
        """Move into this cache the blobs that ended processes left without uploading them."""
        for folder in _stale_folders(self.root.parent):
            for mark in _marks(folder):
                if (folder / mark.stem).exists():
                    self.mark_unsent(mark.stem, int(mark.suffix[1:]))
                    with self.translate_write_errors():
                        (folder / mark.stem).replace(self.root / mark.stem)
                    self._note_use(mark.stem)
            self.sync_unsent(self.unsent())
            _remove_folder(folder)

    def _note_use(self, digest: str) -> None:
        """Make a blob the most recently used one, and delete the oldest unused blobs beyond the `spare` ones.

        A blob counts as unused once it is uploaded, and all path objects that the cache handed out for it have been
        garbage-collected.
        """
        with self._lock:
            self._recent.pop(digest, None)
            self._recent[digest] = None
            while self._returned:
                returned = self._returned.popleft()
                self._users[returned] -= 1
                if not self._users[returned]:
                    del self._users[returned]
            unsent = self.unsent()
            unused = [known for known in self._recent if known not in self._users and known not in unsent]
            for oldest in unused[: -self.spare]:
                del self._recent[oldest]
                with suppress(BlobStoreError):
                    self.delete(oldest)


def temporary_copies(owner: object) -> Copies:
    """Return a temporary blob directory that is deleted when `owner` is garbage-collected."""
    return Copies(_create_cache_folder(owner, Path(tempfile.gettempdir())))


def _create_cache_folder(owner: object, parent: Path) -> Path:
    """Create a locked cache folder that is deleted when `owner` is garbage-collected.

    Cache folders that killed processes left in `parent` are removed first.
    """
    try:
        parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        for stale in _stale_folders(parent):
            _remove_folder(stale)
        folder = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=parent))
        lock = _lock_folder(folder)
    except OSError as error:
        raise BlobStoreError(f"no copies of blobs can be kept in {parent}: {error.strerror}") from error
    weakref.finalize(owner, _remove_folder_and_unlock, folder, lock)
    return folder


def _lock_folder(folder: Path) -> IO[bytes]:
    """Lock a folder for this process, which shows others that it is in use.

    The lock file gets its final name only once it is locked, so that no other process takes the new folder for stale.
    Windows cannot rename it, so there a folder never counts as stale.
    """
    lock = (folder / f"{_LOCK}-new").open("wb")
    portability.lock_if_possible(lock, wait=False)
    if portability.is_posix():
        (folder / f"{_LOCK}-new").rename(folder / _LOCK)
    return lock


def _remove_folder_and_unlock(folder: Path, lock: IO[bytes]) -> None:
    _remove_folder(folder)
    lock.close()


def _remove_folder(folder: Path) -> None:
    """Delete a cache folder. If it has blobs that are not uploaded yet, delete only the other blobs."""
    unsent = {mark.stem for mark in _marks(folder) if (folder / mark.stem).exists()}
    if not unsent:
        shutil.rmtree(folder, ignore_errors=True)
        return
    for path in folder.iterdir():
        if path.name not in {*unsent, _UNSENT, _LOCK}:
            with suppress(OSError):
                path.unlink()


def _marks(folder: Path) -> list[Path]:
    """Return the empty files, named DIGEST.PRIORITY, that mark a cache folder's blobs as not uploaded yet."""
    try:
        return [mark for mark in (folder / _UNSENT).iterdir() if _MARK.fullmatch(mark.name)]
    except OSError:
        return []


def _stale_folders(parent: Path) -> Iterator[Path]:
    """Yield the cache folders that no process uses. Each is locked until the next one is asked for."""
    for lock in parent.glob(f"{_PREFIX}*/{_LOCK}"):
        with ExitStack() as stack:
            try:
                if lock.parent.is_symlink():
                    continue
                portability.lock(stack.enter_context(lock.open("r+b")), wait=False)
            except OSError:  # the folder belongs to another user, or its process still runs
                continue
            yield lock.parent
