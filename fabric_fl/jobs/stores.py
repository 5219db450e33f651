"""Open the blob stores that an organisation's participant.json names, and reload them when the file changes."""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path

from fabric_fl.blobs import BlobStore, StoreDriverError
from fabric_fl.blobs.drivers import require_driver
from hlf.mspdir import make_private
from hlf.profile import ParticipantFile, ProfileError

_CACHE_FOLDER = ".blobs"
"""The cache of remote blobs, in the private folder. No task can have this name as its ID."""

_log = logging.getLogger(__name__)


class NamedStores(Mapping[str, BlobStore]):
    """The other organisations' stores by MSP id, as participant.json names them now.

    The channel's members change while jobs run. So the file is reloaded whenever it changes, and a new or changed entry
    in `stores` takes effect at once.

    Args:
        settings: The contents of participant.json when the job started.

    Raises:
        The same errors as the function `other_stores`.
    """

    def __init__(self, settings: ParticipantFile) -> None:
        self._settings = settings
        self._seen = _file_signature(settings.file)
        self._stores = other_stores(settings)
        self._lock = threading.Lock()

    def __getitem__(self, msp_id: str) -> BlobStore:
        return self._current_stores()[msp_id]

    def __iter__(self) -> Iterator[str]:
        return iter(self._current_stores())

    def __len__(self) -> int:
        return len(self._current_stores())

    def _current_stores(self) -> Mapping[str, BlobStore]:
        """Return the other organisations' blob stores, reloading participant.json first if it has changed."""
        with self._lock:
            state = _file_signature(self._settings.file)
            if self._settings.file is not None and state != self._seen:
                self._seen = state
                self._reload_stores(self._settings.file)
            return self._stores

    def _reload_stores(self, file: Path) -> None:
        """Reload participant.json and open new or changed blob stores. Keep the old ones if the file is invalid."""
        before = self._settings
        try:
            now = ParticipantFile.load(file)
        except ProfileError as error:  # the file may be half written
            _log.warning("the list of stores is unchanged: %s", error.message)
            return
        kept = {
            msp_id: store
            for msp_id, store in self._stores.items()
            if now.others.get(msp_id) == before.others[msp_id]
            and now.store_options.get(msp_id) == before.store_options.get(msp_id)
        }
        self._stores = other_stores(now, kept)
        self._settings = now
        if changed := [msp_id for msp_id in self._stores if msp_id not in kept]:
            _log.info("%s now names the blob store of %s", file, ", ".join(changed))


def own_store(settings: ParticipantFile) -> BlobStore:
    """Return the store in which the organisation publishes.

    Raises:
        StoreDriverError: The store's driver package is not installed.
    """
    store = store_of(settings, settings.msp_id)
    if "://" in settings.store:
        make_private(settings.private)
    return store


def store_of(settings: ParticipantFile, msp_id: str) -> BlobStore:
    """Return an organisation's blob store, at the location that participant.json gives for it.

    Raises:
        StoreDriverError: The store's driver package is not installed.
    """
    require_driver(settings.place_of(msp_id))
    return _open_blob_store(settings, msp_id)


def other_stores(settings: ParticipantFile, known: Mapping[str, BlobStore] | None = None) -> dict[str, BlobStore]:
    """Return the other organisations' stores by MSP ID, and warn about those whose driver is not installed.

    Args:
        settings: The contents of participant.json.
        known: Stores that are already open, which are reused.
    """
    stores = dict(known or {})
    for msp_id, url in settings.others.items():
        if msp_id in stores:
            continue
        try:
            require_driver(url)
        except StoreDriverError as error:
            _log.warning("nothing can be read from %s: %s. %s", msp_id, error.message, error.remedy)
        stores[msp_id] = _open_blob_store(settings, msp_id)
    return stores


def _open_blob_store(settings: ParticipantFile, msp_id: str) -> BlobStore:
    """Open an organisation's blob store at the folder or URL that participant.json gives for it."""
    url = settings.place_of(msp_id)
    if "://" not in url:
        return BlobStore(url)
    return BlobStore(url, scratch=settings.private / _CACHE_FOLDER, **settings.store_options.get(msp_id, {}))


def _file_signature(file: Path | None) -> tuple[int, ...]:
    """Return a file's modification time, size and inode, which change when it is rewritten."""
    try:
        status = None if file is None else file.stat()
    except OSError:
        return ()
    return () if status is None else (status.st_mtime_ns, status.st_size, status.st_ino)
