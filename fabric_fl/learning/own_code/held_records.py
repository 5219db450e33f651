"""Find out from its attributes whether the `len` of a user's own container counts records."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sized
from dataclasses import fields, is_dataclass
from numbers import Number
from typing import Any

import numpy as np


def holds_records(container: Sized) -> bool:
    """Return whether a container's longest attributes have an array of features and a label for each unit of its `len`.

    Batches have several values in their labels, too. A text is no evidence, because it may name a file of records.
    """
    attributes = list(_sized_attributes(container))
    if max(map(len, attributes), default=None) != len(container):
        return False
    longest = [each for each in attributes if len(each) == len(container)]
    sizes = [size for each in longest if not _is_order(each) for size in _entry_sizes(each)]
    return None not in sizes and 1 in sizes and len(sizes) - sizes.count(1) == 1


def _sized_attributes(container: object) -> Iterator[Any]:
    """Yield the attributes that have a length, except for texts. A tuple or dict stands for its parts."""
    for value in vars(container).values():
        for part in _parts(value) if isinstance(value, tuple | dict) else (value,):
            if isinstance(part, Sized) and not isinstance(part, str | bytes) and getattr(part, "shape", None) != ():
                yield part


def _is_order(attribute: Any) -> bool:
    """Return whether an attribute is a permutation of positions, which looks like labels."""
    return _entry_sizes(attribute) == [1] and np.array_equal(np.sort(attribute, axis=None), np.arange(len(attribute)))


def _entry_sizes(attribute: Any) -> list[int | None]:
    """Return how many values each part of an attribute's first entry has, except for texts; None if that is unclear."""
    if _is_frame(attribute) and not all(dtype.kind in "biuf" for dtype in attribute.dtypes):  # It may list files.
        return [None]
    if hasattr(attribute, "shape"):
        return [math.prod(attribute.shape[1:])]
    if not isinstance(attribute, list):
        return [None]
    if all(map(_has_own_size, attribute[:-1] or attribute)):  # The last batch may be shorter.
        return [None]
    sizes = [_size(part) for part in _parts(attribute[0]) if not isinstance(part, str)]
    return sizes if 1 in sizes or not sizes else [None]  # Without a label, an array in a list may be a batch.


def _size(part: Any) -> int | None:
    if isinstance(part, Number):
        return 1
    return math.prod(part.shape) if hasattr(part, "shape") and not _is_frame(part) else None


def _has_own_size(entry: Any) -> bool:
    """Return whether an entry has an array beside the number of its rows, which looks like a label."""
    parts = _parts(entry)
    rows = [part.shape[0] for part in parts if getattr(part, "shape", ())]
    return any(isinstance(part, int) and part in rows for part in parts)


def _is_frame(part: Any) -> bool:
    return hasattr(type(part), "columns")


def _parts(item: Any) -> list[Any]:
    if is_dataclass(item):
        return [getattr(item, field.name) for field in fields(item)]
    if isinstance(item, Mapping):
        return list(item.values())
    return list(item) if isinstance(item, tuple) else [item]
