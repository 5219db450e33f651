"""Nested lists, tuples and dicts of arrays as a `ModelLibrary`. It takes whatever no other library recognises."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Any

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.nested_arrays.convert import dotted_path, keyed_children, leaves
from fabric_fl.learning.own_code.array_weights import ArrayLibrary
from fabric_fl.learning.tff.unwrap import is_from


class NestedArrays(ArrayLibrary):
    """Models that are nested arrays, such as a JAX pytree, and data that are arrays or data frames."""

    def is_model(self, thing: Any) -> bool:
        return isinstance(thing, Mapping | list | tuple) or bool(getattr(thing, "shape", ()))

    def arrays(self, model: Any) -> dict[str, Any]:
        return dict(leaves(model))

    def with_arrays(self, model: Any, arrays: Mapping[str, Any]) -> Any:
        """Return new lists, tuples and dicts, so that the user's are never changed."""
        return _with_leaves(model, arrays)

    def count(self, data: Any) -> int | None:
        if isinstance(shape := getattr(data, "shape", None), tuple) or is_from(shape, "tensorflow"):
            return next(map(int, tuple(shape or ())), None)
        return super().count(data)

    def select(self, data: Any, rows: Array, is_held_out: bool) -> Any:
        if isinstance(data, list):
            return [data[row] for row in rows]
        if hasattr(data, "iloc"):
            return data.iloc[rows]
        if is_from(data, "datasets"):  # of Hugging Face
            return data.select(rows)
        if is_from(data, "tensorflow") and hasattr(data, "shape"):
            return sys.modules["tensorflow"].gather(data, rows)
        return data[rows] if hasattr(data, "shape") and hasattr(data, "__getitem__") else None


def _with_leaves(tree: Any, arrays: Mapping[str, Any], name: str = "") -> Any:
    """Return a copy of nested lists, tuples and dicts, with the array of the same path in place of each leaf."""
    if not isinstance(tree, Mapping | list | tuple):
        return None if tree is None else arrays[name or "weights"]
    changed = {key: _with_leaves(inner, arrays, dotted_path(name, key)) for key, inner in keyed_children(tree)}
    kind: Any = type(tree)
    if isinstance(tree, Mapping):
        return kind(changed)
    return kind(**changed) if hasattr(tree, "_fields") else kind(changed.values())
