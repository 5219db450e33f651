"""Read and replace the arrays of a model that is a tree: lists, tuples, dicts, and any object that JAX can flatten.

Such a "JAX object" is, for example, a module of Equinox or Flax NNX, or a `TrainState`. Besides its arrays and counters
it holds settings, such as an activation or a rate of dropout, which stay as they are. A "box" is a JAX object that
stands for one array, as `nnx.Param` does. A box at several places is one tied weight.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from fabric_fl.learning.nested_arrays.convert import dotted_path, keyed_children


class Leaf(NamedTuple):
    """A value in a tree.

    Attributes:
        path: Its keys, joined by dots; "" for the tree itself.
        is_in_object: Whether a JAX object other than a box holds it.
        optimizer: The path of the optimizer's state to which it belongs, or None.
    """

    value: Any
    path: str = ""
    is_in_object: bool = False
    optimizer: str | None = None

    @property
    def name(self) -> str:
        """The name by which a task knows the value."""
        return self.path or "weights"

    @property
    def is_setting(self) -> bool:
        """Whether the value is no part of the model's arrays."""
        return self.value is None or (self.is_in_object and not (_is_array(self.value) or type(self.value) is int))


def is_jax_object(thing: Any) -> bool:
    """Return whether JAX can flatten something that is no list, tuple or dict."""
    return not isinstance(thing, Mapping | list | tuple) and _is_jax_node(thing)


def arrays_in(tree: Any) -> Iterator[Leaf]:
    """Yield the leaves of a tree, without its settings and the further places of a tied weight."""
    return _walk(Leaf(tree), {})


def with_arrays(tree: Any, arrays: Mapping[str, Any]) -> Any:
    """Return a copy of a tree, with the array of the same name in place of each leaf that `arrays_in` yields."""
    return _copy(Leaf(tree), arrays, {})


# These two are not inner functions, because a recursive closure would keep a model in memory until the next collection.
def _walk(node: Leaf, boxes: dict[int, Any]) -> Iterator[Leaf]:
    if id(node.value) in boxes:
        return
    if _is_box(node.value):
        boxes[id(node.value)] = node.value
    if opened := _opened(node):
        for child in opened[0]:
            yield from _walk(child, boxes)
    elif not node.is_setting:
        yield node


def _copy(node: Leaf, arrays: Mapping[str, Any], boxes: dict[int, tuple[Any, Any]]) -> Any:
    if id(node.value) in boxes:
        return boxes[id(node.value)][1]
    if not (opened := _opened(node)):
        return node.value if node.is_setting else arrays[node.name]
    children, build = opened
    new = build([_copy(child, arrays, boxes) for child in children])
    if _is_box(node.value):
        boxes[id(node.value)] = node.value, new  # The old box is kept, so that no other object gets its `id`.
    return new


def _opened(node: Leaf) -> tuple[list[Leaf], Callable[[list[Any]], Any]] | None:
    """Return a node's children, and a function that builds such a node from new ones; None for a leaf."""
    tree, is_in_object = node.value, node.is_in_object
    if isinstance(tree, Mapping | list | tuple) and not is_in_object:
        pairs = list(keyed_children(tree))

        def build(values: list[Any]) -> Any:
            kind: Any = type(tree)
            if isinstance(tree, Mapping):
                return kind(dict(zip(tree, values, strict=True)))
            return kind(*values) if hasattr(tree, "_fields") else kind(values)

    elif _is_jax_node(tree):
        found, structure = sys.modules["jax.tree_util"].tree_flatten_with_path(tree, lambda inner: inner is not tree)
        pairs, build = [(_key_of(path[0]), child) for path, child in found], structure.unflatten
        if len(pairs) == 1 and _is_array(tree):
            return [node._replace(value=pairs[0][1])], build
        is_in_object = True
    else:
        return None
    state = node.path if node.optimizer is None and _is_optax_state(tree) else node.optimizer
    paths = ((dotted_path(node.path, key), key == "opt_state" and state is None, child) for key, child in pairs)
    return [Leaf(child, path, is_in_object, path if is_state else state) for path, is_state, child in paths], build


def _is_jax_node(thing: Any) -> bool:
    trees = sys.modules.get("jax.tree_util")
    return trees is not None and thing is not None and not trees.all_leaves([thing])


def _is_array(thing: Any) -> bool:
    return hasattr(thing, "dtype") and isinstance(getattr(thing, "shape", None), tuple)


def _is_box(thing: Any) -> bool:
    return is_jax_object(thing) and _is_array(thing)


def _is_optax_state(thing: Any) -> bool:
    """Return whether this is one of optax's named tuples, apart from the one that holds a model's own weights."""
    kind = type(thing)
    return kind.__module__.partition(".")[0] == "optax" and kind.__name__ != "LookaheadParams"


def _key_of(entry: Any) -> Any:
    """Return the attribute's name, the key or the index in an entry of one of JAX's paths."""
    return next((getattr(entry, field) for field in ("name", "key", "idx") if hasattr(entry, field)), entry)
