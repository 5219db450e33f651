"""Read and write NumPy .npy files a few rows at a time, so that arrays may be larger than memory."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import TracebackType
from typing import Any, BinaryIO, Self

import numpy as np
import numpy.typing as npt

from fabric_fl.data.errors import TableError

Array = npt.NDArray[Any]

_ALIGNMENT = 64  # Bytes to which NumPy pads a header.
_MAX_ROWS = 10**18  # A header leaves room for this number of rows.
_open_memmap: Callable[..., Any] = np.lib.format.open_memmap  # It is untyped in older versions, and never unpickles.
_MAX_HEADER = 1 << 24  # A table's header lists all its columns.
_MAX_SPAN_FACTOR = 4  # If the requested rows span at most this many times their number, the whole span is read at once.
_PACK_AGAIN = (
    "Write the file again, or pack the table again: `fabric-fl data pack FILE --task TASK --out FOLDER`. "
    "Nothing was sent."
)


class ArrayFile:
    """A read-only .npy array whose rows are read on demand, so that the file may be larger than memory.

    The file is not memory-mapped: if it were truncated, reading the mapping would kill the process.

    Args:
        path: A file as `numpy.save` or `numpy.lib.format.open_memmap` writes it, in C order.

    Attributes:
        shape: The array's shape.
        dtype: The array's element type.

    Raises:
        TableError: The file is not a .npy array in C order (FL-DATA-FILE), or was cut short (FL-DATA-SHAPE).
    """

    def __init__(self, path: Path) -> None:
        try:
            mapped = _open_memmap(path, mode="r", max_header_size=_MAX_HEADER)
            self._state = _file_identity(path)
        except OSError as error:
            raise TableError(f"{path} cannot be read: {error.strerror}", code="FL-DATA-FILE") from error
        except Exception as error:  # NumPy raises errors of many kinds on a damaged header.
            if "mmap length" in str(error):
                raise TableError(f"{path} was cut short", code="FL-DATA-SHAPE", remedy=_PACK_AGAIN) from error
            raise TableError(
                f"{path} is not a numpy file: {error}",
                code="FL-DATA-FILE",
                remedy="Write it with numpy.save, or numpy.lib.format.open_memmap.",
            ) from error
        if not mapped.ndim:
            raise TableError(f"{path} holds no rows", code="FL-DATA-SHAPE", remedy=_PACK_AGAIN)
        if not mapped.flags.c_contiguous:
            raise TableError(
                f"{path} is in Fortran order, so it cannot be read row by row",
                code="FL-DATA-SHAPE",
                remedy="Write it in C order: numpy.save(file, numpy.ascontiguousarray(array)).",
            )
        self.path = path
        self.shape: tuple[int, ...] = mapped.shape
        self.dtype: np.dtype[Any] = mapped.dtype
        self._start: int = mapped.offset
        self._row: int = self.dtype.itemsize * int(np.prod(self.shape[1:], dtype=np.int64))

    def __len__(self) -> int:
        return int(self.shape[0])

    @property
    def nbytes(self) -> int:
        """Return the size of the whole array in bytes."""
        return len(self) * self._row

    def __getitem__(self, chosen: Any) -> Array:
        """Return the rows selected by a slice, an array of indices or a boolean mask.

        Raises:
            TableError: The file was cut short or changed since it was opened (FL-DATA-SHAPE).
        """
        if isinstance(chosen, slice):
            start, stop, step = chosen.indices(len(self))
            if step == 1:
                with self._open_if_unchanged() as file:
                    return self._read_consecutive_rows(file, start, max(0, stop - start))
            indices = np.arange(start, stop, step)
        else:
            indices = np.asarray(chosen)
            indices = np.flatnonzero(indices) if indices.dtype == np.bool_ else indices.astype(np.int64)
        if indices.ndim == 0:
            return np.asarray(self[indices[np.newaxis]][0])
        if not len(indices):
            return np.empty((0, *self.shape[1:]), self.dtype)
        first, last = int(indices.min()), int(indices.max())
        if first < 0 or last >= len(self):
            raise IndexError(f"{self.path.name} has {len(self)} rows")
        span = last - first + 1
        with self._open_if_unchanged() as file:
            if span <= _MAX_SPAN_FACTOR * len(indices):
                return np.asarray(self._read_consecutive_rows(file, first, span)[indices - first])
            order = np.argsort(indices, kind="stable")
            seek, read, size = file.seek, file.read, self._row
            # `seek` returns the new offset, which the header keeps above 0, so `read` always follows.
            data = b"".join([seek(start) and read(size) for start in (self._start + indices[order] * size).tolist()])
            if len(data) != len(indices) * size:
                raise self._file_changed_error()
            rows = np.empty((len(indices), *self.shape[1:]), self.dtype)
            rows[order] = np.frombuffer(data, self.dtype).reshape(rows.shape)
            return rows

    def __array__(self, dtype: Any = None) -> Array:
        rows = self[:]
        return rows if dtype is None else rows.astype(dtype)

    @contextmanager
    def _open_if_unchanged(self) -> Iterator[Any]:
        try:
            with self.path.open("rb", buffering=0) as file:
                if _file_identity(self.path) != self._state:
                    raise self._file_changed_error()
                yield file
        except OSError as error:
            raise TableError(f"{self.path} cannot be read: {error.strerror}", code="FL-DATA-FILE") from error

    def _read_consecutive_rows(self, file: Any, first: int, count: int) -> Array:
        file.seek(self._start + first * self._row)
        rows = np.empty(count * self._row, np.uint8)
        done = 0
        while done < len(rows):  # One read returns at most 2 GB.
            if not (read := file.readinto(rows[done:])):
                raise self._file_changed_error()
            done += read
        return rows.view(self.dtype).reshape(count, *self.shape[1:])

    def _file_changed_error(self) -> TableError:
        return TableError(f"{self.path} has changed since it was opened", code="FL-DATA-SHAPE", remedy=_PACK_AGAIN)


class ArrayWriter:
    """Write rows one after another into a new .npy file, whose header is complete when it is closed.

    Args:
        path: The file to create.
        dtype: The array's element type.
        row: The shape of a row.

    Raises:
        OSError: The file cannot be written.
    """

    def __init__(self, path: Path, dtype: np.dtype[Any], row: tuple[int, ...] = ()) -> None:
        self.dtype, self.row, self.count = dtype, row, 0
        self._file: BinaryIO = path.open("xb")
        self._file.write(_header(dtype, (0, *row)))

    def append(self, rows: Array) -> None:
        """Append rows, an array `[n, …]`, to the .npy file."""
        self._file.write(np.ascontiguousarray(rows, self.dtype).tobytes())
        self.count += len(rows)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with self._file:
            if kind is None:
                self._file.seek(0)
                self._file.write(_header(self.dtype, (self.count, *self.row)))


def _file_identity(path: Path) -> tuple[int, int, int]:
    """Return a file's inode, size and modification time, which show whether it was changed or replaced."""
    status = path.stat()
    return status.st_ino, status.st_size, status.st_mtime_ns


def _header(dtype: np.dtype[Any], shape: tuple[int, ...]) -> bytes:
    """Return an .npy header (version 1.0 or 3.0) whose length is the same for any number of rows."""
    to_descr: Callable[[np.dtype[Any]], object] = np.lib.format.dtype_to_descr  # untyped in older versions
    descr = to_descr(dtype)

    def text(rows: int) -> bytes:
        """Return the dictionary text of an .npy header for an array with this many rows."""
        fields = {"descr": descr, "fortran_order": False, "shape": (rows, *shape[1:])}
        return repr(fields).encode()

    room = len(text(_MAX_ROWS)) + 1  # One more byte is for the newline.
    is_short = room + _ALIGNMENT < 1 << 16 and text(0).isascii()
    magic = b"\x93NUMPY" + (b"\1\0" if is_short else b"\3\0")
    length_bytes = 2 if is_short else 4
    padded = -(-(len(magic) + length_bytes + room) // _ALIGNMENT) * _ALIGNMENT - len(magic) - length_bytes
    return magic + padded.to_bytes(length_bytes, "little") + text(shape[0]).ljust(padded - 1) + b"\n"
