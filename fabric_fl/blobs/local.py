"""A blob store in a local directory, with one file per blob, named by its digest."""

from __future__ import annotations

import errno
import hashlib
import os
import stat
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from io import FileIO
from pathlib import Path

from fabric_fl.aggregation.errors import BlobError
from fabric_fl.aggregation.files import Fingerprint, file_digest, fingerprint, open_blob, write_all
from fabric_fl.blobs.errors import (
    DELETION_REFUSED,
    BlobCorruptError,
    BlobMissingError,
    BlobRefusedError,
    BlobStoreError,
    BlobUnreachableError,
    StoreFullError,
)
from hlf.osutil import portability
from hlf.osutil.atomic_write import sync

CHUNK = 1 << 20
MODE = 0o640
"""File mode of blobs. The owner's group may read them, so that an operator can grant access; other users may not."""


class Directory:
    """A blob store in a local directory, with one file per blob, named by its digest.

    Writes are atomic, and are synced to disk before a call returns unless `durable` is false. A file is hashed while it
    is written. Any other process hashes it before the first read, because it could have been modified, and again only
    if its inode, size or timestamps change.
    """

    def __init__(self, root: Path) -> None:
        self.root = root
        self._verified: dict[str, Fingerprint] = {}

    def __str__(self) -> str:
        return str(self.root)

    def has(self, digest: str) -> bool:
        """Return whether the directory has a regular file named by this digest, without checking its content."""
        path = self.root / digest
        return path.is_file() and not path.is_symlink()

    def size(self, digest: str) -> int | None:
        """Return the bytes of the regular file named by this digest; None if there is none."""
        with suppress(BlobMissingError), self._translate_read_errors(digest):
            status = (self.root / digest).lstat()
            return status.st_size if stat.S_ISREG(status.st_mode) else None
        return None

    def path(self, digest: str, size: int) -> Path:
        """Return the path of a blob after verifying its digest. An unchanged file is hashed only once."""
        path = self.root / digest
        with self._translate_read_errors(digest), open_blob(path, size) as file:
            present = fingerprint(os.fstat(file.fileno()))
            if self._verified.get(digest) != present:
                if file_digest(file) != digest:
                    raise BlobCorruptError(f"{path} does not have the digest in its name")
                self._verified[digest] = present
        return path

    def held(self, digest: str, size: int) -> Path:
        """Return a blob's verified path, as `path` does. Only a remote store's `path` differs: it may download."""
        return self.path(digest, size)

    def verified(self, digest: str) -> Fingerprint | None:
        """Return the file metadata that a blob had when this object last verified its digest; None if it has not.

        While the metadata stays the same, a reader need not hash the file again.
        """
        return self._verified.get(digest)

    def nearby(self, digest: str, size: int) -> Path | None:
        """Return the path of a blob's file without verifying its digest, or None if no file of this size exists."""
        path = self.root / digest
        try:
            status = path.lstat()
        except OSError:
            return None
        return path if stat.S_ISREG(status.st_mode) and status.st_size == size else None

    def chunks(self, digest: str, size: int, start: int = 0) -> Iterator[bytes]:
        """Yield the bytes of a blob of this size, from position `start`. The caller must verify the digest."""
        with self._translate_read_errors(digest), open_blob(self.root / digest, size) as file:
            file.seek(start)
            while chunk := file.read(CHUNK):
                yield chunk

    def receive(self, digest: str, chunks: Iterable[bytes], *, durable: bool = True) -> int:
        """Write a blob atomically from a stream of chunks, verifying its digest, and return its size.

        Raises:
            BlobCorruptError: The chunks do not match the digest; nothing was kept.
            StoreFullError: There is no room; nothing was kept.
        """
        hasher, size = hashlib.sha256(), 0
        with self._temporary_path(digest) as temporary:
            with temporary.open("wb", buffering=0) as file:
                for chunk in chunks:
                    self.append(file, chunk)
                    hasher.update(chunk)
                    size += len(chunk)
                if hasher.hexdigest() != digest:
                    raise BlobCorruptError(f"what was sent as {digest} has the digest {hasher.hexdigest()}")
                if durable:
                    with self.translate_write_errors():
                        os.fsync(file.fileno())
            self._publish_temporary_file(temporary, digest, durable=durable)
        return size

    def append(self, file: FileIO, chunk: bytes) -> None:
        """Write a chunk to an open file that is to become a blob of this store."""
        with self.translate_write_errors():
            write_all(file, memoryview(chunk))

    def put_file(self, digest: str, path: Path) -> int | None:
        """Add a local file to the store as a hard link. Return its size, or None if it cannot be linked.

        Raises:
            BlobCorruptError: The file does not match the digest; nothing was kept.
        """
        with self._temporary_path(digest, create=False) as temporary:
            try:
                os.link(path, temporary, follow_symlinks=False)
            except (OSError, NotImplementedError):  # the second on Windows
                return None
            size = temporary.lstat().st_size
            with self._translate_read_errors(digest), open_blob(temporary, size) as file:
                if file_digest(file) != digest:
                    raise BlobCorruptError(f"{path} does not have the digest {digest}")
                with self.translate_write_errors():
                    portability.set_mode(file.fileno(), MODE)
                    os.fsync(file.fileno())
            self._publish_temporary_file(temporary, digest)
        return size

    def adopt(self, digest: str, path: Path, *, durable: bool) -> bool:
        """Move a verified file into the store without reading it; return False if it is on another filesystem."""
        with self.translate_write_errors():
            self.root.mkdir(parents=True, exist_ok=True)
        with (
            self._translate_read_errors(digest),
            open_blob(path, path.lstat().st_size) as file,
            self.translate_write_errors(),
        ):
            portability.set_mode(file.fileno(), MODE)
            if durable:
                os.fsync(file.fileno())
        try:
            self._rename_to_digest(path, digest, durable=durable)
        except OSError as error:
            if error.errno == errno.EXDEV:
                return False
            raise
        return True

    def sync(self, digests: Sequence[str]) -> None:
        """Sync these blobs and their directory entries to disk."""
        for digest in digests:
            with self.translate_write_errors():
                sync(self.root / digest)
        if digests:
            with self.translate_write_errors():
                sync(self.root)

    def delete(self, digest: str) -> None:
        """Remove a blob."""
        self._verified.pop(digest, None)
        try:
            (self.root / digest).unlink(missing_ok=True)
        except OSError as error:
            if isinstance(error, PermissionError) or error.errno == errno.EROFS:
                refusal = f"{self.root} does not allow deletion: {error.strerror}"
                raise BlobRefusedError(refusal, remedy=DELETION_REFUSED) from error
            raise BlobUnreachableError(f"{self.root / digest} cannot be deleted: {error.strerror}") from error

    def release(self, digest: str) -> None:
        """Sync a blob to disk and evict it from the operating system's page cache."""
        if not hasattr(os, "posix_fadvise"):  # macOS
            return
        with suppress(OSError):
            descriptor = os.open(self.root / digest, os.O_RDONLY | portability.NO_LINK | portability.NO_WAIT)
            try:
                os.fdatasync(descriptor)
                os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
            finally:
                os.close(descriptor)

    def _publish_temporary_file(self, temporary: Path, digest: str, *, durable: bool = True) -> None:
        with self.translate_write_errors():
            self._rename_to_digest(temporary, digest, durable=durable)

    def _rename_to_digest(self, path: Path, digest: str, *, durable: bool = True) -> None:
        """Rename a verified file to its digest, and remember it as verified. `durable` syncs the directory, too."""
        path.replace(self.root / digest)
        if durable:
            sync(self.root)
        self._verified[digest] = fingerprint((self.root / digest).lstat())

    @contextmanager
    def _temporary_path(self, digest: str, *, create: bool = True) -> Iterator[Path]:
        """Yield a temporary path in the store. Any file left at that path afterwards is deleted."""
        with self.translate_write_errors():
            self.root.mkdir(parents=True, exist_ok=True)
            descriptor, name = tempfile.mkstemp(dir=self.root, prefix=f".{digest[:16]}-", suffix=".part")
        temporary = Path(name)
        portability.set_mode(descriptor, MODE)
        os.close(descriptor)
        if not create:
            temporary.unlink()
        try:
            yield temporary
        finally:
            temporary.unlink(missing_ok=True)

    @contextmanager
    def translate_write_errors(self) -> Iterator[None]:
        """Convert an `OSError` within this context to `StoreFullError` if space ran out, or else `BlobStoreError`."""
        try:
            yield
        except OSError as error:
            raise disk_error(self.root, error) from error

    @contextmanager
    def _translate_read_errors(self, digest: str) -> Iterator[None]:
        """Convert read failures within this context to the errors for a missing, corrupt or unreachable blob."""
        try:
            yield
        except BlobError as error:
            raise BlobCorruptError(error.message) from error
        except FileNotFoundError as error:
            if not self.root.is_dir():
                raise BlobUnreachableError(f"there is no directory {self.root}") from error
            raise BlobMissingError(f"{self.root} does not have the blob {digest}") from error
        except OSError as error:
            if error.errno == errno.ELOOP:
                raise BlobCorruptError(f"{self.root / digest} is a symbolic link") from error
            raise BlobUnreachableError(f"{self.root / digest} cannot be read: {error.strerror}") from error


def disk_error(root: Path, error: OSError) -> BlobStoreError:
    """Return the error of the store in the directory `root` that stands for an error of the operating system."""
    if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
        return StoreFullError(f"the blob store {root} is full ({error.strerror})")
    if isinstance(error, FileNotFoundError):
        return BlobStoreError(
            f"the blob store {root} cannot be written: {error.filename} has vanished",
            remedy="Let no other program delete files there, and run the command again: it continues where it stopped.",
        )
    return BlobStoreError(f"the blob store {root} cannot be written: {error.strerror}")


def file_chunks(path: Path, size: int) -> Iterator[bytes]:
    """Yield a file's bytes in chunks of 1 MiB, after checking that it is a regular file of the expected size."""
    with open_blob(path, size) as file:
        while chunk := file.read(CHUNK):
            yield chunk
