"""Append-only buffers for a column's values while a table is read: in memory, or in a file."""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.data.values import Integers

_BYTES_PER_WRITE = 1 << 16
_VALUES_PER_READ = 1 << 18


class ColumnBuffer:
    """An in-memory buffer of one column's values."""

    def __init__(self) -> None:
        self._parts: list[Integers] = []

    def add(self, part: Integers) -> None:
        """Append the values of the next rows."""
        self._parts.append(part)

    def __len__(self) -> int:
        return sum(map(len, self._parts))

    def __iter__(self) -> Iterator[Integers]:
        return iter(self._parts)

    def whole(self) -> Integers:
        """Return all values that were appended to the buffer, as one array."""
        return np.concatenate(self._parts) if self._parts else np.zeros(0, np.int8)


class FileColumnBuffer(ColumnBuffer):
    """A buffer of one column's values in a file, for tables that are larger than memory.

    Args:
        folder: The folder for the file. The caller removes it.
    """

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self._path = folder / secrets.token_hex(8)
        self._count = self._waiting = 0
        self._kind: np.dtype[Any] = np.dtype(np.int8)

    def add(self, part: Integers) -> None:
        """Append the values of the next rows, and write them to the file once enough have accumulated."""
        if not len(part):
            return
        self._kind = part.dtype  # All parts of a column have the same type.
        self._parts.append(part)
        self._count += len(part)
        self._waiting += part.nbytes
        if self._waiting >= _BYTES_PER_WRITE:
            self._flush_to_file()

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Integers]:
        whole = self.whole()
        return (whole[start : start + _VALUES_PER_READ] for start in range(0, len(whole), _VALUES_PER_READ))

    def whole(self) -> Integers:
        """Return all values that were appended to the buffer, as a read-only memory map of its file."""
        self._flush_to_file()
        return np.memmap(self._path, self._kind, "r") if self._count else np.zeros(0, np.int8)

    def _flush_to_file(self) -> None:
        if self._parts:
            with self._path.open("ab") as file:
                file.write(b"".join(part.tobytes() for part in self._parts))
            self._parts.clear()
            self._waiting = 0


def new_buffer(folder: Path | None) -> ColumnBuffer:
    """Return an empty buffer for a column's values: in a file of `folder`, or in memory if that is None."""
    return ColumnBuffer() if folder is None else FileColumnBuffer(folder)
