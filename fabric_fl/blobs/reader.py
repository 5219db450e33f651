"""Fetch blobs from other organisations' stores, and keep a copy in this organisation's store for others to read."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from fabric_fl.aggregation.files import Fingerprint
from fabric_fl.blobs.errors import (
    BlobCorruptError,
    BlobMissingError,
    BlobStoreError,
    BlobUnavailableError,
    BlobUnreachableError,
    StoreDriverError,
)
from fabric_fl.blobs.store import BlobStore

_READ_ERRORS = (BlobMissingError, BlobCorruptError, BlobUnreachableError)

_log = logging.getLogger(__name__)


class BlobReader:
    """Read blobs from this organisation's store, falling back to the stores of other organisations.

    Args:
        own: This organisation's store.
        others: The other organisations' stores, by MSP id. Entries may be added later.
        msp_id: This organisation's MSP id. If it is given, errors name the organisations with no configured store.
    """

    def __init__(self, own: BlobStore, others: Mapping[str, BlobStore], msp_id: str = "") -> None:
        self._own = own
        self._others = others
        self.msp_id = msp_id

    def fetch(self, digest: str, size: int, sources: Iterable[str]) -> Path:
        """Return a blob as a verified local file, from this organisation's store or the first source that has it.

        Args:
            digest: The blob's SHA-256, in hex.
            size: The blob's size in bytes. A file of any other size is not read.
            sources: MSP ids in the order to try: the author, then the validators.

        Raises:
            BlobUnavailableError: No store could supply the blob; `reasons` has each store's error code.
            StoreFullError: The blob was found, but this organisation's store is full.
            StoreWaitError: The blob was found, but this organisation's store does not accept writes at the moment.
        """
        sources = tuple(sources)
        reasons: dict[str, str] = {}
        details: dict[str, str] = {}
        remedies: list[str] = []
        unreadable: dict[str, BlobStoreError] = {}
        away = False
        try:
            return self._own.path(digest, size)
        except _READ_ERRORS as error:
            reasons["own"] = details["own"] = error.code
            remedies += _specific_remedy(error)
            away = _is_temporarily_unreachable(self._own, error)
        for source, store in self._configured_stores(sources):
            try:
                self._own.copy_from(store, digest, size, durable=False)  # the other store has it, too
                return self._own.path(digest, size)
            except _READ_ERRORS as error:
                _log.info("no blob %s from %s: %s", digest[:16], source, error)
                reasons[source], details[source] = error.code, f"{error.code}, {error.message}"
                remedies += _specific_remedy(error)
                away = away or _is_temporarily_unreachable(store, error)
                if isinstance(error, BlobUnreachableError):
                    unreadable[source] = error
        raise BlobUnavailableError(
            *(digest, reasons, details),
            away=away,
            unknown=self.unknown(sources),
            remedy=next(iter(remedies), None),
            unreadable=unreadable,
        )

    def spread(self, sources: Sequence[str], readers: Iterable[str]) -> tuple[str, ...]:
        """Rotate `sources` by this organisation's rank among `readers`, so that not all ask the same store first."""
        place = sorted({*readers, self.msp_id}).index(self.msp_id) % max(1, len(sources))
        return (*sources[place:], *sources[:place])

    def is_remote(self, source: str) -> bool:
        """Return whether another organisation's store is configured, and is not a directory on this machine."""
        store = self._others.get(source)
        return store is not None and not store.is_directory

    def store_of(self, msp_id: str) -> BlobStore | None:
        """Return an organisation's store, which may be this one's own; None if it is not configured."""
        return self._own if msp_id == self.msp_id else self._others.get(msp_id)

    def sharers(self) -> list[str]:
        """Return the other organisations that write to this one's store, in which nothing may then be deleted."""
        return [other for other, store in self._others.items() if other != self.msp_id and store.is_same(self._own)]

    def unknown(self, organisations: Iterable[str]) -> tuple[str, ...]:
        """Return the MSP IDs, among those given, of other organisations whose blob store is not configured."""
        if not self.msp_id:
            return ()
        others = (organisation for organisation in organisations if organisation != self.msp_id)
        return tuple(dict.fromkeys(other for other in others if other not in self._others))

    def held(self, digest: str, size: int) -> Path | None:
        """Return the blob's verified file if this organisation's store has it on this machine, else None."""
        try:
            return self._own.held(digest, size)
        except _READ_ERRORS:
            return None

    def verified(self, digest: str) -> Fingerprint | None:
        """Return the file metadata that this organisation's copy of a blob had when its digest was last verified.

        While the metadata stays the same, a reader need not hash the file again. None means that none is remembered.
        """
        return self._own.verified(digest)

    def nearby(self, digest: str, size: int, sources: Iterable[str]) -> Path | None:
        """Return a blob's unverified path in the first source whose store is a local directory that has it, or None."""
        paths = (store.nearby(digest, size) for _, store in self._configured_stores(sources))
        return next((path for path in paths if path is not None), None)

    def awaits(self, digest: str, size: int, source: str) -> bool:
        """Return whether the blob store of organisation `source` is a local directory that still lacks this blob.

        A caller can then wait briefly for the file to appear, which is faster than fetching it.
        """
        store = self._others.get(source)
        return store is not None and store.is_directory and store.nearby(digest, size) is None

    def keep(self, path: Path, digest: str, size: int) -> Path:
        """Move an already verified file into this organisation's store, and return its new path.

        The file is not synced to disk, because other organisations also have the blob.

        Raises:
            StoreFullError: This organisation's store is full.
        """
        return self._own.keep(path, digest, size)

    def _configured_stores(self, sources: Iterable[str]) -> Iterator[tuple[str, BlobStore]]:
        """Return (MSP ID, blob store) for each listed organisation whose store is configured, in order and once."""
        known = ((source, self._others.get(source)) for source in dict.fromkeys(sources))
        return ((source, store) for source, store in known if store is not None)


def _specific_remedy(error: BlobStoreError) -> list[str]:
    """Return the error's remedy as a list, or an empty list if it is the default remedy of its class."""
    return [] if error.remedy == type(error).remedy else [error.remedy]


def _is_temporarily_unreachable(store: BlobStore, error: BlobStoreError) -> bool:
    """Return whether a remote store did not answer. A missing directory or driver is a configuration error instead."""
    waits = isinstance(error, BlobUnreachableError) and not isinstance(error, StoreDriverError)
    return waits and not store.is_directory
