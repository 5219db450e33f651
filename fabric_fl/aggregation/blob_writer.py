"""Atomic, block-by-block writing of blob files."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from io import FileIO
from pathlib import Path

import numpy as np

from fabric_fl.aggregation.codec import DTYPES
from fabric_fl.aggregation.errors import AggregationError
from fabric_fl.aggregation.files import BlobFile, Fingerprint, fingerprint, write_all
from fabric_fl.aggregation.header import Header
from fabric_fl.aggregation.quantisation import Float64
from hlf.osutil import portability

_CHUNK = 1 << 18  # bytes


class CopyFile:
    """A copy of a blob, written while the blob is read. It gets its final name once the digest is verified."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._temporary = path.with_name(f".{path.name}.part")
        with _convert_storage_errors(path):
            self._file = _create_private_file(self._temporary)

    def write(self, data: bytes | memoryview) -> None:
        """Append bytes to the temporary file that holds the copy."""
        with _convert_storage_errors(self._path):
            write_all(self._file, memoryview(data))

    def finish(self) -> Fingerprint:
        """Rename the copy to its final path, and return its fingerprint: inode, size, mtime and ctime."""
        with _convert_storage_errors(self._path):
            self._temporary.replace(self._path)
            return fingerprint(os.fstat(self._file.fileno()))

    def discard(self) -> None:
        """Close the copy, and delete it unless `finish` was called."""
        self._file.close()
        self._temporary.unlink(missing_ok=True)


class OutputStream:
    """An output blob that is written block by block and then atomically renamed into place.

    The file is not synced here: it can be recomputed until it reaches a blob store, which syncs it. The digest is
    computed during writing, as long as the blocks arrive in file order.
    """

    def __init__(self, path: Path, header: Header) -> None:
        self._path = path
        self._temporary = path.with_name(f".{path.name}.part")
        self._dtype = DTYPES[header.dtype]
        prefix = header.encode()
        self._data = len(prefix)
        self._size = len(prefix) + header.data_size
        self._hash = hashlib.sha256(prefix)
        self._hashed = len(prefix)
        with _convert_storage_errors(path):
            self._file = _create_private_file(self._temporary)
            try:
                write_all(self._file, memoryview(prefix))
            except OSError:
                self.discard()
                raise

    def write(self, offset: int, values: Float64) -> None:
        """Round the values to the file's dtype and write them at `offset`, counted in elements.

        Raises:
            AggregationError: A value is not finite, before or after rounding.
        """
        with np.errstate(over="ignore"):
            block = values.astype(self._dtype, copy=False)
        if not np.isfinite(block).all():
            raise AggregationError(
                "the next model would hold NaN or infinity",
                code="FL-AGGREGATE-NOT-FINITE",
                remedy="Ask the task's creator for lower learning rates: `fabric-fl task replace FILE`.",
            )
        data = np.ascontiguousarray(block).view(np.uint8).data
        start = self._data + self._dtype.itemsize * offset
        with _convert_storage_errors(self._path):
            self._file.seek(start)
            write_all(self._file, data)
        if start == self._hashed:
            self._hash.update(data)
            self._hashed += len(data)

    def finish(self) -> BlobFile:
        """Close the output file, rename it to its final path, and return it with its digest.

        Parts that were written out of order are read back to complete the digest.
        """
        with _convert_storage_errors(self._path):
            self._file.seek(self._hashed)
            while data := self._file.read(_CHUNK):
                self._hash.update(data)
            self._file.close()
            self._temporary.replace(self._path)
            written = fingerprint(self._path.lstat())
        return BlobFile(self._path, self._hash.hexdigest(), self._size, written)

    def discard(self) -> None:
        """Close the file, and delete it unless `finish` was called."""
        self._file.close()
        self._temporary.unlink(missing_ok=True)


def _create_private_file(path: Path) -> FileIO:
    flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | portability.NO_LINK
    return FileIO(os.open(path, flags, 0o600), "r+b")


@contextmanager
def _convert_storage_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise AggregationError(
            f"{path} cannot be written: {error.strerror}",
            code="FL-AGGREGATE-STORAGE",
            remedy="Free space in the directory, or choose another one; what was committed is untouched.",
        ) from error
