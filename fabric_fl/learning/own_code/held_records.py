"""Find out from its attributes whether the `len` of a user's own container counts records."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sized
from dataclasses import fields, is_dataclass
from numbers import Number
from typing import Any

_Shape = tuple[int, ...]


def holds_records(container: Sized) -> bool:
    """Return whether a container's longest attributes have features and a label for each unit of its `len`."""
    attributes = list(_sized_attributes(container))
    if max(map(len, attributes), default=None) != len(container):
        return False
    entries = [_entry_shapes(each) for each in attributes if len(each) == len(container)]
    values = [[math.prod(shape) for shape in shapes] for shapes in entries]
    # A batch has several values in both its features and its labels.
    if not all(sizes and sum(size != 1 for size in sizes) <= 1 for sizes in values):
        return False
    return sum(map(len, values)) > 1 and any(1 in sizes for sizes in values)


def _sized_attributes(container: object) -> Iterator[Any]:
    """Yield the attributes that have a length, except for texts. A tuple or dict stands for its parts."""
    for value in vars(container).values():
        for part in _parts(value) if isinstance(value, tuple | dict) else (value,):
            if isinstance(part, Sized) and not isinstance(part, str | bytes) and getattr(part, "shape", None) != ():
                yield part


def _entry_shapes(attribute: Any) -> list[_Shape]:
    """Return the shape of each part of an attribute's first entry; [] if a part has none."""
    if hasattr(type(attribute), "columns"):  # a data frame
        return [()] * len(attribute.columns)
    if hasattr(attribute, "shape"):
        return [tuple(attribute.shape[1:])]
    parts = _parts(attribute[0]) if isinstance(attribute, list) else []
    if not all(isinstance(part, Number | str) or hasattr(part, "shape") for part in parts):
        return []
    return [(len(part),) if isinstance(part, str) else tuple(getattr(part, "shape", ())) for part in parts]


def _parts(item: Any) -> list[Any]:
    if is_dataclass(item):
        return [getattr(item, field.name) for field in fields(item)]
    if isinstance(item, Mapping):
        return list(item.values())
    return list(item) if isinstance(item, tuple) else [item]
