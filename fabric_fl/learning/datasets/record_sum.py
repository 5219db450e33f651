"""Identify a whole set of records by one number, which does not depend on their order."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.digests import comparable, digests_of_arrays, is_in_memory
from fabric_fl.learning.nested_arrays.convert import as_array, leaves

_MOST_BYTES = 10**9  # Hashing more would delay every start of a job.
_MOST_PARTS = 3  # A longer list holds records or batches, and not features, labels and weights.
_CHUNK_BYTES = 2**22


def record_sum(data: Any) -> int | None:
    """Return the sum of the records' digests; None unless the data are parallel arrays or data frames.

    A data set is not read: it may augment its records, and reading may change its state.
    """
    columns = _columns(data)
    if not columns or len({len(each) for each in columns}) > 1 or sum(each.nbytes for each in columns) > _MOST_BYTES:
        return None
    return sum(int.from_bytes(hashlib.sha256(row).digest()) for row in _rows(columns))


def _columns(data: Any) -> list[Array]:
    sampler = getattr(getattr(data, "batch_sampler", None), "sampler", None)
    if type(sampler).__name__ in ("SequentialSampler", "RandomSampler"):  # Another one may select records.
        data = data.dataset
    if type(data).__name__ == "TensorDataset":
        data = data.tensors
    if isinstance(data, list) and (len(data) > _MOST_PARTS or not all(hasattr(part, "shape") for part in data)):
        return []
    parts = [part for _, part in sorted(leaves(data), key=lambda named: named[0])]
    return [as_array(part) for part in parts] if all(map(is_in_memory, parts)) else []


def _rows(columns: list[Array]) -> Iterator[bytes]:
    """Yield the bytes of each record. Numbers count as float32, so that their type does not matter."""
    count = len(columns[0])
    step = max(1, _CHUNK_BYTES * count // max(1, sum(column.nbytes for column in columns)))
    for start in range(0, count, step):
        parts = [_as_bytes(column[start : start + step]) for column in columns]
        yield from map(bytes, np.hstack(parts))


def _as_bytes(rows: Array) -> Array:
    if rows.dtype.kind in "biuf":
        with np.errstate(over="ignore"):
            rows = comparable(rows)
    elif rows.dtype.kind != "c":
        if (digests := digests_of_arrays([[rows]])) is None:
            raise TypeError("the values of an object are unknown")
        rows = np.frombuffer(b"".join(digests), np.uint8).reshape(len(digests), -1)
    return np.ascontiguousarray(rows.reshape(len(rows), -1)).view(np.uint8)
