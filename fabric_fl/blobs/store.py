"""A content-addressed store of one organisation."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fabric_fl.aggregation.codec import digest as digest_of
from fabric_fl.aggregation.files import Fingerprint, file_digest, open_blob
from fabric_fl.blobs.drivers import driver_of
from fabric_fl.blobs.errors import BlobStoreError
from fabric_fl.blobs.local import Directory, file_chunks

if TYPE_CHECKING:
    from fabric_fl.blobs.remote import Remote

_DIGEST = re.compile(r"[0-9a-f]{64}")
_LOCAL = re.compile(r"(?:file|local)://(.*)", re.DOTALL)

_SERVERS = ("endpoint_url", "account_name")
"""Options that tell apart buckets of one name."""


@dataclass(frozen=True)
class StoredBlob:
    """What is public about a blob: its digest and its size in bytes."""

    digest: str
    size: int


class BlobStore:
    """Blobs by their SHA-256, in a directory or behind any URL that fsspec can open.

    Nothing is returned before its digest was found right, and nothing stands under a digest before all of it does.

    Args:
        url: A directory, or a URL.
        cache: For a URL: where local copies are kept. Default: a temporary directory that ends with the store.
        scratch: For a URL, in place of `cache`: under which folder local copies lie for as long as they are used, which
            means for as long as somebody keeps the object that `path` has returned.
        options: What fsspec's driver needs besides, e.g. credentials.
    """

    def __init__(
        self, url: str | Path, *, cache: Path | None = None, scratch: Path | None = None, **options: Any
    ) -> None:
        local = _LOCAL.fullmatch(str(url))
        if local or "://" not in str(url):
            root = Path(local[1] if local else url)
            self._location, self._server = str(root.resolve()), ""
            self._place: Directory | Remote = Directory(root)
        else:
            from fabric_fl.blobs.object_stores import Bucket  # with fsspec, which a directory does not need
            from fabric_fl.blobs.remote import Remote

            self._location = str(url).partition("://")[2].rpartition("@")[2].rstrip("/")
            self._server = next((str(options[name]) for name in _SERVERS if name in options), "")
            kind = Remote if driver_of(str(url)) is None else Bucket
            self._place = kind(str(url), cache, scratch, options)

    def __repr__(self) -> str:
        return f"BlobStore({str(self._place)!r})"

    def put(self, data: bytes | Path, digest: str | None = None) -> StoredBlob:
        """Publish bytes or a file, which must not be written to afterwards. Publishing again repairs what is damaged.

        Args:
            data: The blob.
            digest: What it must have; found out where it is not given.

        Raises:
            BlobCorruptError: It has another digest.
            StoreFullError: There is no room. Nothing was changed.
            StoreWaitError: The store takes nothing at the moment.
            BlobStoreError: The store cannot be written.
        """
        if isinstance(data, bytes):
            expected = _checked(digest or digest_of(data))
            return StoredBlob(expected, self._place.write(expected, data))
        try:
            size = data.lstat().st_size
            if digest is None:
                with open_blob(data, size) as file:
                    digest = file_digest(file)
        except OSError as error:
            raise BlobStoreError(f"{data} cannot be read: {error.strerror}") from error
        taken = self._place.take(_checked(digest), data)
        if taken is None:
            taken = self._place.receive(digest, file_chunks(data, size))
        return StoredBlob(digest, taken)

    def adopt(self, path: Path, digest: str, *, durable: bool = True) -> None:
        """Publish a file whose digest was taken while it was written and that may be moved away.

        If it can be moved, it is not read again.

        Args:
            path: The file.
            digest: What it has.
            durable: Whether it must be on the disk when this returns, instead of after `sync`. What a power cut damaged
                is found when it is read again, so not where it can be had from others then.

        Raises:
            As `put`.
        """
        if not self._place.adopt(_checked(digest), path, durable=durable):
            self.put(path, digest)
            path.unlink()

    def keep(self, path: Path, digest: str, size: int) -> Path:
        """Adopt a file without waiting, and return where it is now.

        It needs to be neither on the disk nor behind a URL before `sync` returns.

        Raises:
            As `put`, but for StoreWaitError.
        """
        if not isinstance(self._place, Directory):
            return self._place.keep(_checked(digest), path)
        self.adopt(path, digest, durable=False)
        return self.path(digest, size)

    def sync(self, digests: Iterable[str]) -> None:
        """Wait until blobs that were adopted without waiting are on the disk, and all that was kept behind the URL.

        Raises:
            StoreWaitError: The store behind the URL takes nothing at the moment.
            BlobStoreError: One is gone, or the disk reports an error.
        """
        self._place.sync([_checked(digest) for digest in digests])

    def has(self, digest: str) -> bool:
        """Whether something stands under this digest; it is verified when it is read.

        Raises:
            BlobUnreachableError: The store does not answer.
        """
        return self._place.has(_checked(digest))

    def path(self, digest: str, size: int) -> Path:
        """Return a local file with exactly this blob.

        Raises:
            BlobMissingError: The store does not have it.
            BlobCorruptError: What it has is something else; by its size, without reading it.
            BlobUnreachableError: The store does not answer.
        """
        return self._place.path(_checked(digest), size)

    def held(self, digest: str, size: int) -> Path:
        """As `path`, of what lies on this machine already.

        Raises:
            As `path`.
            StoreWaitError: The store behind a URL still lacks what was fetched for it, and takes nothing at the moment.
        """
        return self._place.held(_checked(digest), size)

    def verified(self, digest: str) -> Fingerprint | None:
        """Return the fingerprint of the file that `path` gives, as it was when its digest was found right."""
        return self._place.verified(_checked(digest))

    def nearby(self, digest: str, size: int) -> Path | None:
        """Return the unverified local file with this name and size."""
        return self._place.nearby(_checked(digest), size)

    @property
    def is_directory(self) -> bool:
        """Whether its files can be read where they lie; those behind a URL cannot."""
        return isinstance(self._place, Directory)

    def is_same(self, other: BlobStore) -> bool:
        """Whether both are one place, as far as their URLs tell: what is deleted in one is then gone from the other."""
        elsewhere = self._server and other._server and self._server != other._server
        return self._location == other._location and not elsewhere

    def read(self, digest: str, size: int) -> bytes:
        """Return the blob itself; see `path`."""
        return self.path(digest, size).read_bytes()

    def release(self, digest: str) -> None:
        """Free the memory in which the machine caches this blob, because nobody will read it soon.

        Otherwise every round would take more memory from training. What is not on the disk yet is waited for.
        """
        self._place.release(_checked(digest))

    def delete(self, digest: str) -> None:
        """Remove a blob, here and from the local copies; one that is not there is no error.

        Raises:
            BlobRefusedError: The store does not let this organisation delete.
            BlobUnreachableError: The store does not answer.
        """
        self._place.delete(_checked(digest))

    def copy_from(self, other: BlobStore, digest: str, size: int, *, durable: bool = True) -> None:
        """Copy a blob from another store into this one, a block at a time, verified on the way.

        Args:
            other: The store that has it.
            digest: The blob's.
            size: The blob's, in bytes.
            durable: Whether it is on the disk when this returns; otherwise `sync` waits for that.

        Raises:
            BlobMissingError: The other does not have it.
            BlobCorruptError: What the other has is something else.
            BlobUnreachableError: The other does not answer.
            StoreFullError: There is no room in this one.
        """
        self._place.receive(_checked(digest), other._place.chunks(digest, size), durable=durable)


def _checked(digest: str) -> str:
    """Refuse text that is not a digest: it could be a path."""
    if not _DIGEST.fullmatch(digest):
        raise BlobStoreError(f"{digest[:80]!r} is not a SHA-256 in lower-case hex", code="FL-BLOB-DIGEST")
    return digest
