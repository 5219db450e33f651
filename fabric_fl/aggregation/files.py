"""Blob files on disk: safe opening, digest verification and atomic writing."""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from io import FileIO
from pathlib import Path

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.codec import Blob, ModelBlob, StateBlob, chunks, decode_model, decode_state
from fabric_fl.aggregation.errors import SIZE, BlobError
from fabric_fl.aggregation.tensors import Layout
from hlf.osutil import portability
from hlf.osutil.atomic_write import PRIVATE, replacing

_HASH_CHUNK = 1 << 20  # bytes that are hashed while they are in the processor's cache
_SYNC_INTERVAL = 1 << 24  # bytes between background syncs, so that the disk writes while the rest is hashed

Fingerprint = tuple[int, int, int, int]
"""A file's inode, size, mtime and ctime. It changes with the content, because an owner cannot set ctime back."""


def fingerprint(status: os.stat_result) -> Fingerprint:
    """Return a file's inode, size, mtime and ctime, which show whether it has changed since it was hashed."""
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


@dataclass(frozen=True)
class BlobFile:
    """A local file of model weights, optimiser state or an update, with its expected digest and size.

    Attributes:
        verified: The file's `Fingerprint` when its digest was verified, or None. An unchanged file is not hashed again.
    """

    path: Path
    digest: str
    size: int
    verified: Fingerprint | None = field(default=None, compare=False)


def open_blob(path: Path, size: int) -> FileIO:
    """Open a regular file of exactly `size` bytes; nothing is read yet.

    Raises:
        BlobError: The file is not a regular file, or has a different size.
        OSError: The file cannot be opened, for example because it is a symbolic link.
    """
    descriptor = os.open(path, os.O_RDONLY | portability.NO_LINK | portability.NO_WAIT)
    status = os.fstat(descriptor)
    if not stat.S_ISREG(status.st_mode) or status.st_size != size:
        os.close(descriptor)
        raise BlobError(f"{path} is not a file of {size} bytes", code=SIZE)
    return FileIO(descriptor, "rb")


def file_digest(file: FileIO) -> str:
    """Return the SHA-256 of a file from its current position to the end, in constant memory."""
    return hashlib.file_digest(file, "sha256").hexdigest()


def read_verified(file: BlobFile) -> memoryview:
    """Return a blob's bytes after verifying their digest, unless the file is unchanged since it was last verified.

    Raises:
        BlobError: Size or digest differ, or the file cannot be read.
    """
    memory = _read_verified_array(file)
    memory.flags.writeable = False
    return memory.data


def read_flat_weights(file: BlobFile) -> tuple[Layout, npt.NDArray[np.float32]]:
    """Return a model's layout, and all its weights as one writable array, without a second copy in memory."""
    memory = _read_verified_array(file)
    layout = decode_model(memory.data).layout
    return layout, memory[file.size - 4 * layout.size :].view("<f4")  # The tensors end the file, in model order.


def _read_verified_array(file: BlobFile) -> npt.NDArray[np.uint8]:
    """Read and verify a blob as `read_verified` does.

    The buffer is allocated by numpy, which gets huge pages from the kernel. For a large model, a page fault every 4 KB
    would take longer than the read.
    """
    try:
        with open_blob(file.path, file.size) as opened:
            memory = np.empty(file.size, np.uint8)
            is_complete = read_into(opened, memory.data)
            unchanged = fingerprint(os.fstat(opened.fileno())) == file.verified
    except OSError as error:
        raise BlobError(f"{file.path} cannot be read: {error.strerror}", code="FL-BLOB-UNREADABLE") from error
    if not (is_complete and (unchanged or hashlib.sha256(memory.data).hexdigest() == file.digest)):
        raise BlobError(f"{file.path} does not have the digest {file.digest}", code="FL-BLOB-DIGEST")
    return memory


def read_model(path: Path, digest: str, size: int, verified: Fingerprint | None = None) -> ModelBlob:
    """Read a model's weights from a file, after checking the file's size and SHA-256 digest."""
    return decode_model(read_verified(BlobFile(path, digest, size, verified)))


def read_state(path: Path, digest: str, size: int) -> StateBlob:
    """Read a server optimiser's state from a file, after checking the file's size and SHA-256 digest."""
    return decode_state(read_verified(BlobFile(path, digest, size)))


def write(blob: Blob, path: Path) -> BlobFile:
    """Write a blob atomically and durably, readable only by its owner."""
    hasher, size = hashlib.sha256(), 0
    with (
        replacing(path, mode=PRIVATE, durable=True) as temporary,
        FileIO(temporary, "r+b") as file,
        ThreadPoolExecutor(1) as disk,
    ):
        syncs: list[Future[None]] = []
        for piece in _cache_sized_chunks(blob):
            write_all(file, piece)
            hasher.update(piece)
            size += len(piece)
            if size >= _SYNC_INTERVAL * (len(syncs) + 1):
                syncs.append(disk.submit(os.fsync, file.fileno()))
        for job in syncs:
            job.result()
    return BlobFile(path, hasher.hexdigest(), size)


def read_into(file: FileIO, view: memoryview) -> bool:
    """Fill `view` with the file's next bytes, and return whether the file had enough."""
    done = file.readinto(view)
    while done < len(view):
        count = file.readinto(view[done:])
        if not count:
            return False
        done += count
    return True


def write_all(file: FileIO, view: memoryview) -> None:
    """Write all of `view` to an unbuffered file, continuing after partial writes."""
    done = 0
    while done < len(view):
        done += file.write(view[done:])


def _cache_sized_chunks(blob: Blob) -> Iterator[memoryview]:
    """Yield a blob's encoded bytes in chunks small enough to stay in the CPU cache while they are hashed."""
    for chunk in chunks(blob):
        view = memoryview(chunk)
        for start in range(0, len(view), _HASH_CHUNK):
            yield view[start : start + _HASH_CHUNK]
