"""Find out from its attributes whether the `len` of a user's own container counts records."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sized
from dataclasses import fields, is_dataclass
from numbers import Number
from typing import Any

import numpy as np


def holds_records(container: Sized) -> bool:
    """Return whether a container's longest attributes are a table with `len` rows: a vector of features, and labels.

    Features with more dimensions are no evidence, because images with labels look like batches with a number each.
    """
    attributes = list(_sized_attributes(container))
    if max(map(len, attributes), default=None) != len(container):
        return False
    columns = [column for each in attributes if len(each) == len(container) for column in _columns(each)]
    features = [column for column in columns if not _has_single_values(column)]
    if len(features) != 1 or features[0] is None or len(features[0].shape) != 2:
        return False
    return any(_are_labels(column, *features[0].shape) for column in columns if _has_single_values(column))


def _sized_attributes(container: object) -> Iterator[Any]:
    """Yield the attributes that have a length, except for texts. A tuple or dict stands for its parts."""
    for value in vars(container).values():
        for part in _parts(value) if isinstance(value, tuple | dict) else (value,):
            if isinstance(part, Sized) and not isinstance(part, str | bytes) and getattr(part, "shape", None) != ():
                yield part


def _columns(attribute: Any) -> list[Any]:
    """Return an attribute as arrays with a row for each entry, except for texts. None stands for an unclear part."""
    if _is_frame(attribute) and not all(dtype.kind in "biuf" for dtype in attribute.dtypes):  # It may list files.
        return [None]
    if hasattr(attribute, "shape"):
        return [attribute]
    if not isinstance(attribute, list):
        return [None]
    columns = [_stacked(parts) for parts in zip(*map(_parts, attribute), strict=True) if not isinstance(parts[0], str)]
    # Without a label, an array in a list may be a batch.
    return columns if not columns or any(map(_has_single_values, columns)) else [None]


def _stacked(parts: tuple[Any, ...]) -> Any:
    """Return single values as an array, and larger arrays of one shape as a placeholder, so that nothing is copied."""
    if isinstance(parts[0], Number):
        return np.array(parts)
    if not hasattr(parts[0], "shape") or any(part.shape != parts[0].shape for part in parts):
        return None
    shape = (len(parts), *parts[0].shape)
    return np.array(parts) if math.prod(shape) == len(parts) else np.broadcast_to(0, shape)


def _has_single_values(column: Any) -> bool:
    return column is not None and math.prod(column.shape[1:]) == 1


def _are_labels(column: Any, rows: int, width: int) -> bool:
    """Return whether single values are neither an order of the rows nor their width, which batches may carry, too."""
    values = np.sort(column, axis=None)
    return not (np.array_equal(values, np.arange(rows)) or np.array_equal(values, np.full(rows, width)))


def _is_frame(part: Any) -> bool:
    return hasattr(type(part), "columns")


def _parts(item: Any) -> list[Any]:
    if is_dataclass(item):
        return [getattr(item, field.name) for field in fields(item)]
    if isinstance(item, Mapping):
        return list(item.values())
    return list(item) if isinstance(item, tuple) else [item]
