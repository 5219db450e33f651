"""Identify examples by their values, whatever their container and their type of number."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from numbers import Number
from typing import Any

import numpy as np

from fabric_fl.learning.nested_arrays.convert import as_array


def digests_of(examples: Iterable[Any]) -> list[bytes] | None:
    """Return a digest of each example, which may be nested; None if one holds an object whose values are unknown."""
    try:
        with np.errstate(over="ignore"):
            return [hashlib.sha256(b"".join(_values(example))).digest() for example in examples]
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
    array = np.asarray(example) if isinstance(example, np.ndarray | np.generic) else as_array(example)
    if array.dtype.kind in "biuf":
        yield (array.astype(np.float32) + np.float32(0)).tobytes()  # The sum turns -0 into 0.
    elif array.dtype.kind == "O" and array.ndim:  # such as a row of a DataFrame with several types
        for cell in array.flat:
            yield from _values(cell) if isinstance(cell, Number) or np.ndim(cell) else [repr(cell).encode()]
    elif array.dtype.kind != "O" or example is None or isinstance(example, Number):
        yield repr(array.tolist()).encode()
    else:
        raise TypeError(type(example))
