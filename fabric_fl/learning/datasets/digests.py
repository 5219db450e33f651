"""Identify examples by their values, whatever their container and their type of number."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from math import prod
from numbers import Number
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.nested_arrays.convert import as_array

_CHUNK_VALUES = 2**18
_NUMBER_TYPES: Mapping[type, type] = {float: np.float64, int: np.int64, bool: np.bool_}


def digests_of(examples: Iterable[Any]) -> list[bytes] | None:
    """Return a digest of each example, which may be nested; None if one holds an object whose values are unknown."""
    return _digests(map(_values, examples))


def digests_of_arrays(chunks: Iterable[Sequence[Any]]) -> list[bytes] | None:
    """Return `digests_of` the rows of parallel arrays, many times as quickly.

    Each chunk has some examples, as arrays or tensors of one length, such as (features, labels).
    """
    return _digests(row for arrays in chunks for row in zip(*map(_rows, arrays), strict=True))


def is_in_memory(part: Any) -> bool:
    """Return whether this is an array, a tensor or a data frame, and not a reader of a file such as HDF5."""
    is_convertible = any(hasattr(type(part), name) for name in ("numpy", "to_numpy", "block_until_ready"))
    return isinstance(part, np.ndarray) or (is_convertible and hasattr(part, "__array__"))


def comparable(numbers: Array) -> Array:
    """Return real numbers as float32, so that their type does not matter."""
    return np.asarray(numbers.astype(np.float32) + np.float32(0))  # The sum turns -0 into 0.


def _digests(examples: Iterable[Iterable[bytes]]) -> list[bytes] | None:
    try:
        with np.errstate(over="ignore"):
            return [hashlib.sha256(b"".join(values)).digest() for values in examples]
    except TypeError:
        return None


def _values(example: Any) -> Iterator[bytes]:
    if isinstance(example, Mapping):
        example = [example[key] for key in sorted(example, key=str)]
    if isinstance(example, tuple | list):
        for part in example:
            yield from _values(part)
        return
    if hasattr(example, "toarray"):  # a row of a sparse matrix
        example = example.toarray()
    array = _array(example)
    if array.dtype.kind in "biuf":
        yield comparable(array).tobytes()
    elif array.dtype.kind == "O" and array.ndim:  # such as a row of a DataFrame with several types
        yield from map(_cell, array.flat)
    elif array.dtype.kind != "O" or example is None or isinstance(example, Number):
        yield repr(array.tolist()).encode()
    else:
        raise TypeError(type(example))


def _array(value: Any) -> Array:
    is_plain = isinstance(value, np.ndarray | np.generic) or type(value) in (str, *_NUMBER_TYPES)
    return np.asarray(value) if is_plain else as_array(value)


def _cell(cell: Any) -> bytes:
    has_values = type(cell) is not str and (isinstance(cell, Number) or np.ndim(cell))
    return b"".join(_values(cell)) if has_values else repr(cell).encode()


def _rows(array: Any) -> Iterator[bytes]:
    """Yield the `_values` of each row. Only a part of the array is converted at a time."""
    width = prod(array.shape[1:])
    step = max(1, _CHUNK_VALUES // max(1, width))
    for start in range(0, array.shape[0], step):
        rows = _array(given := array[start : start + step])
        if rows.dtype.kind in "biuf":
            yield from _number_rows(rows.reshape(len(rows), width))
        elif rows.dtype.kind == "O" and rows.ndim > 1 and width:
            yield from map(b"".join, zip(*map(_cells, rows.reshape(len(rows), width).T), strict=True))
        else:
            yield from (b"".join(_values(row)) for row in given)


def _number_rows(rows: Array) -> list[bytes]:
    """Return the bytes of each row of numbers, `[rows, width]`."""
    if not rows.size:
        return [b""] * len(rows)
    numbers = np.ascontiguousarray(comparable(rows))
    return list(numbers.view(f"V{numbers[0].nbytes}").ravel().tolist())


def _cells(column: Array) -> Iterable[bytes]:
    """Return the bytes of each cell in a column of objects. Numbers of one type are converted together."""
    kind, *others = set(map(type, column))
    if kind in _NUMBER_TYPES and not others:
        with suppress(OverflowError):
            return _number_rows(column.astype(_NUMBER_TYPES[kind])[:, None])
    return map(_cell, column)
