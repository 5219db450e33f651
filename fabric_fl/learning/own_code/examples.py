"""Count and split the examples of any data container: arrays, dicts, data frames, data sets and loaders."""

from __future__ import annotations

import hashlib
import os
import sys
from collections.abc import Iterator, Mapping
from numbers import Number
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.holdout import HoldoutFraction
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.library import ModelLibrary, libraries_for
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.nested_arrays.library import NestedArrays

Indices = npt.NDArray[np.intp]

_MAX_COLUMN_ARRAYS = 3  # A list of so many arrays or fewer is [x, y, weights], and a longer one a list of examples.
_INPUTS = 64  # Beside labels, a list of so many arrays or fewer may be the inputs of a model.
_ROWS = 1024  # rows that are hashed at a time


def count_examples(data: Any) -> int | None:
    """Return the number of examples in arrays, pairs, dicts, data frames, data sets or loaders; None if unclear."""
    return next(iter(_candidate_counts(data)), None)


def split(data: Any, share: HoldoutFraction) -> tuple[Any, Any]:
    """Return the data to train on and the held-out data, both in the form of `data`. The second is None if it is empty.

    In arrays and data frames, the content of an example decides whether it is held out. In a data set, the example's
    position decides.

    Raises:
        DataError: The data cannot be split, or nothing is left to train on.
    """
    can_split = _library_of_data(data).can_split(data) and not hasattr(data, "element_spec")  # no tf.data.Dataset
    if not (count := count_examples(data) if can_split else None):
        raise _cannot_split_error(data)
    columns = list(_columns(data, count))
    positions = np.arange(count)
    has_values = all(hasattr(column, "shape") and hasattr(column, "__array__") for column in columns)
    held = share.holdout_mask(_example_bytes_in_chunks(columns, count) if has_values else [(positions, positions)])
    if held.all():
        raise share.empty_side_error(is_held_out=False)
    held_out = _select_examples(data, count, positions[held], is_held_out=True) if held.any() else None
    return _select_examples(data, count, positions[~held], is_held_out=False), held_out


def examples_at(data: Any, count: int, rows: Indices) -> Any:
    """Return some of the `count` examples of arrays, in a container of the same type and nesting as `data`."""
    return _select_examples(data, count, rows, is_held_out=False)


def _candidate_counts(data: Any) -> list[int]:
    """Return the possible numbers of examples in `data`, the most likely first; empty if they cannot be counted.

    There can be several, because a list may hold either the examples or parallel arrays, such as features and labels.
    """
    if _is_scalar(data):
        return []
    if isinstance(data, tuple | Mapping):
        return _shared_example_counts(data)
    if isinstance(data, list):
        are_columns = len(data) <= _INPUTS and all(
            hasattr(part, "shape") or _is_tuple_or_mapping(part) for part in data
        )
        inner = _shared_example_counts(data) if are_columns else []
        return [*inner, len(data)] if len(data) <= _MAX_COLUMN_ARRAYS else [len(data), *inner]
    if hasattr(data, "element_spec"):  # a tf.data.Dataset
        return _count_tf_dataset(data)
    count = _library_of_data(data).count(data)
    return [] if count is None else [count]


def _shared_example_counts(group: Any) -> list[int]:
    """Return the numbers of examples that parallel arrays, such as `(x, y)` or a dict of arrays, could all have.

    An element may have several possible counts if it is itself nested. Scalars and None are ignored.
    """
    first, *others = [_candidate_counts(part) for part in _non_scalar_elements(group)] or [[]]
    return [count for count in first if all(count in counts for counts in others)]


def _non_scalar_elements(group: Any) -> list[Any]:
    return [part for part in (group.values() if isinstance(group, Mapping) else group) if not _is_scalar(part)]


def _count_tf_dataset(dataset: Any) -> list[int]:
    tf = sys.modules["tensorflow"]
    if dataset.cardinality() == tf.data.INFINITE_CARDINALITY:
        return []
    shapes = [spec.shape for spec in tf.nest.flatten(dataset.element_spec)]
    is_batched = all(shape.rank for shape in shapes) and (
        all(shape[0] is None for shape in shapes) or _was_batched(dataset)
    )
    return [sum(int(tf.nest.flatten(element)[0].shape[0]) if is_batched else 1 for element in dataset)]


def _was_batched(dataset: Any) -> bool:
    """Return whether a `tf.data.Dataset` yields batches, judged by the steps of its pipeline.

    With `drop_remainder`, the elements' shapes do not show whether they are batches.
    """
    name = type(dataset).__name__.lower()
    return "unbatch" not in name if "batch" in name else any(map(_was_batched, dataset._inputs()))


def _columns(data: Any, count: int) -> Iterator[Any]:
    """Yield the innermost arrays or data sets of a nested data container, each with one row per example."""
    if _holds_columns(data, count):
        for part in _non_scalar_elements(data):
            yield from _columns(part, count)
    else:
        yield data


def _example_bytes_in_chunks(columns: list[Any], count: int) -> Iterator[tuple[Array, Array]]:
    for start in range(0, count, _ROWS):
        rows = np.arange(start, min(count, start + _ROWS))
        *features, labels = (
            _rows_as_bytes(_select_examples(column, count, rows, is_held_out=True)) for column in columns
        )
        yield np.hstack([np.empty((len(rows), 0), np.uint8), *features]), labels


def _rows_as_bytes(column: Any) -> Array:
    """Return each row of an array as bytes for hashing, uint8 `[examples, bytes]`."""
    array = as_array(column)
    if array.dtype.kind not in "biufcmM":  # The bytes of text depend on the longest one, and objects are addresses.
        array = np.array([list(hashlib.sha256(repr(np.asarray(row).tolist()).encode()).digest()) for row in array])
    return np.ascontiguousarray(array.reshape(len(array), -1)).view(np.uint8)


def _select_examples(data: Any, count: int, rows: Indices, *, is_held_out: bool) -> Any:
    """Return the examples at the indices `rows`, in a container of the same type and nesting as `data`."""
    if _is_scalar(data):
        return data
    if _holds_columns(data, count):
        kind: Any = type(data)
        if isinstance(data, Mapping):
            return kind(
                {name: _select_examples(part, count, rows, is_held_out=is_held_out) for name, part in data.items()}
            )
        parts = [_select_examples(part, count, rows, is_held_out=is_held_out) for part in data]
        return kind(*parts) if hasattr(data, "_fields") else kind(parts)
    if (selected := _library_of_data(data).select(data, rows, is_held_out)) is None:
        raise _cannot_split_error(data)
    return selected


def _holds_columns(data: Any, count: int) -> bool:
    """Return whether `data` is a container of parallel arrays, such as `(x, y)`, and not a list of examples.

    `count` is the number of examples. A list of that length is taken for a list of examples.
    """
    return _is_tuple_or_mapping(data) or (isinstance(data, list) and len(data) != count)


def _is_tuple_or_mapping(data: Any) -> bool:
    return isinstance(data, tuple | Mapping)


def _is_scalar(data: Any) -> bool:
    """Return whether `data` is a single value, such as an option that is passed beside the examples."""
    return data is None or isinstance(data, str | bytes | Number | os.PathLike)


def _library_of_data(data: Any) -> ModelLibrary:
    """Return the library that counts and selects the examples of a container. It need not be the model's."""
    return next((library for library in libraries_for(data) if library.is_data(data)), NestedArrays())


def _cannot_split_error(data: Any) -> DataError:
    return DataError(
        f"a share cannot be held out of this {type(data).__name__.strip('_')}",
        code="FL-DATA-HOLDOUT",
        remedy="Split the data yourself, and pass the held-out part as `holdout`.",
    )
