"""Find out from its attributes whether the `len` of a user's own container counts records."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sized
from dataclasses import fields, is_dataclass
from typing import Any

import numpy as np


def holds_records(container: Sized) -> bool:
    """Return whether a container holds `len` vectors of features with a label each, and nothing else.

    Any further attribute could select some of the records, or name files that hold them. Features with more dimensions,
    such as images, are not accepted, because they cannot be told from batches.
    """
    attributes = list(_contents(container))
    if not all(isinstance(attribute, Sized) and len(attribute) == len(container) for attribute in attributes):
        return False
    if len(attributes) == 1 and isinstance(attributes[0], list):
        return _are_pairs([_parts(entry) for entry in attributes[0]])
    return len(attributes) == 2 and any(
        _are_features(x, dimensions=2) and _are_labels(y, x.shape[1]) for x, y in (attributes, attributes[::-1])
    )


def _contents(container: Sized) -> Iterator[Any]:
    """Yield the attributes, except for None and a stored `len`. A tuple or dict stands for its parts."""
    for value in vars(container).values():
        for part in _parts(value) if isinstance(value, tuple | dict) else (value,):
            if not (part is None or (isinstance(part, int) and part == len(container))):
                yield part


def _are_pairs(entries: list[list[Any]]) -> bool:
    """Return whether each entry is a vector of features and a label, and all vectors have the same length."""
    if {len(entry) for entry in entries} != {2} or not all(_are_features(x, dimensions=1) for x, _ in entries):
        return False
    width, *other_widths = {len(x) for x, _ in entries}
    return not other_widths and _are_labels([y for _, y in entries], width)


def _are_features(array: Any, dimensions: int) -> bool:
    """Return whether this is an array of floats. Whole numbers may be positions, and a data frame may list files."""
    return hasattr(type(array), "dtype") and len(array.shape) == dimensions and "float" in str(array.dtype)


def _are_labels(values: Any, width: int) -> bool:
    """Return whether there is one number for each row, and these numbers can be labels.

    Booleans could select rows, a permutation could be the order of batches, and a constant `width` their size.
    """
    shape = values.shape[1:] if hasattr(values, "shape") else np.shape(values[0])
    if shape not in ((), (1,)):
        return False
    numbers = np.sort(values, axis=None)
    is_order = np.array_equal(numbers, np.arange(len(numbers)))
    return numbers.dtype.kind in "iuf" and not (is_order or (numbers == width).all())


def _parts(item: Any) -> list[Any]:
    if is_dataclass(item):
        return [getattr(item, field.name) for field in fields(item)]
    if isinstance(item, Mapping):
        return list(item.values())
    return list(item) if isinstance(item, tuple) else [item]
