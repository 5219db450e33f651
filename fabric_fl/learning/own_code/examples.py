"""Count and split the examples of any data container: arrays, dicts, data frames, data sets and loaders."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.holdout import HoldoutFraction
from fabric_fl.learning.library_lookup import CONTAINERS
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.containers import cannot_split_error, columns_of

_ROWS = 1024  # rows that are hashed at a time


def count_examples(data: Any) -> int | None:
    """Return the number of examples in arrays, pairs, dicts, data frames, data sets or loaders; None if unclear."""
    return CONTAINERS.count(data)


def count_without_reading(data: Any) -> int | None:
    """Return the number of examples; None if counting fails or would read them, which could change their order."""
    try:
        return count_examples(data) if _has_known_length(data) else None
    except Exception:  # noqa: BLE001 - A container's own `__len__` may raise anything, and the count is only a hint.
        return None


def split(data: Any, share: HoldoutFraction) -> tuple[Any, Any]:
    """Return the data to train on and the held-out data, both in the form of `data`. The second is None if it is empty.

    In arrays and data frames, the content of an example decides whether it is held out. In a data set, the example's
    position decides.

    Raises:
        DataError: The data cannot be split, or nothing is left to train on.
    """
    if not (count := _count_if_divisible(data)):
        raise cannot_split_error(data)
    columns = list(columns_of(data, count))
    positions = np.arange(count)
    has_values = all(hasattr(column, "shape") and hasattr(column, "__array__") for column in columns)
    held = share.holdout_mask(_example_bytes_in_chunks(columns, count) if has_values else [(positions, positions)])
    if held.all():
        raise share.empty_side_error(is_held_out=False)
    held_out = CONTAINERS.select(data, count, positions[held], is_held_out=True) if held.any() else None
    return CONTAINERS.select(data, count, positions[~held], is_held_out=False), held_out


def without_each_group(holdout: Any, groups: int) -> Iterator[Any]:
    """Divide held-out examples into random groups, at most one each, and yield the holdout without each group in turn.

    The groups are the same in every call. Nothing is yielded if the holdout cannot be divided.
    """
    count = _count_if_divisible(holdout) or 0
    group_of = np.random.default_rng(0).permutation(count) % groups
    for group in range(min(groups, count) if count > 1 else 0):
        yield CONTAINERS.select(holdout, count, np.flatnonzero(group_of != group), is_held_out=True)


def _count_if_divisible(data: Any) -> int | None:
    return count_examples(data) if _is_divisible(data) else None


def _is_divisible(data: Any) -> bool:
    return CONTAINERS.library_of(data).can_split(data) and not hasattr(data, "element_spec")  # no tf.data.Dataset


def _has_known_length(data: Any) -> bool:
    if isinstance(data, Mapping):  # Other mappings, such as that of `np.load`, may read each value from a file.
        return isinstance(data, dict) and all(map(_has_known_length, data.values()))
    return all(map(_has_known_length, data)) if isinstance(data, tuple) else _is_divisible(data)


def _example_bytes_in_chunks(columns: list[Any], count: int) -> Iterator[tuple[Array, Array]]:
    for start in range(0, count, _ROWS):
        rows = np.arange(start, min(count, start + _ROWS))
        *features, labels = (
            _rows_as_bytes(CONTAINERS.select(column, count, rows, is_held_out=True)) for column in columns
        )
        yield np.hstack([np.empty((len(rows), 0), np.uint8), *features]), labels


def _rows_as_bytes(column: Any) -> Array:
    """Return each row of an array as bytes for hashing, uint8 `[examples, bytes]`."""
    array = as_array(column)
    if array.dtype.kind not in "biufcmM":  # The bytes of text depend on the longest one, and objects are addresses.
        array = np.array([list(hashlib.sha256(repr(np.asarray(row).tolist()).encode()).digest()) for row in array])
    return np.ascontiguousarray(array.reshape(len(array), -1)).view(np.uint8)
