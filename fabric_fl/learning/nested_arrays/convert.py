"""Convert the tensors of any library to and from numpy, and walk through nested containers of them."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.tff.unwrap import is_from


def as_array(value: Any) -> Array:
    """Convert a tensor of any library to a numpy array. Narrow floats, such as bfloat16, become float32."""
    if is_from(value, "torch"):
        value = value.detach().cpu().resolve_conj().resolve_neg()
        return np.asarray((value.float() if value.is_floating_point() and value.element_size() < 4 else value).numpy())
    if _is_jax_key(value):
        value = sys.modules["jax"].random.key_data(value)
    array = np.asarray(value.numpy() if hasattr(value, "numpy") else value)
    return array.astype(np.float32) if array.dtype.name.startswith(("bfloat", "float8")) else array


def is_complex(value: Any) -> bool:
    """Return whether a number, or a tensor of any library, has a complex type."""
    return isinstance(value, complex) or "complex" in str(getattr(value, "dtype", ""))


def as_pairs(value: Any) -> Array:
    """Return a tensor's real and imaginary parts along a new last axis, which is how a task holds complex weights."""
    array = as_array(value)
    return np.stack([array.real, array.imag], axis=-1)


def from_pairs(pairs: Array) -> Array:
    """Return the complex array whose parts `as_pairs` has returned."""
    return np.asarray(pairs[..., 0] + 1j * pairs[..., 1], np.result_type(pairs, np.complex64))


def as_real(value: Any) -> Array:
    """Return a tensor as a numpy array, and a complex one as pairs."""
    return as_pairs(value) if is_complex(value) else as_array(value)


def values_at(value: Any, positions: Array) -> Array:
    """Return a tensor's values at these flat positions. A PyTorch tensor is read on its device, and is not copied."""
    values = value.detach() if is_from(value, "torch") else as_array(value)
    return as_array(values.reshape(-1)[positions])


def array_like(leaf: Any, values: Array) -> Any:
    """Convert numpy values to the library (PyTorch, JAX, TensorFlow or numpy) and dtype of the array `leaf`."""
    if is_from(leaf, "torch"):
        return leaf.new_tensor(values, requires_grad=leaf.requires_grad)
    if _is_jax_key(leaf):
        random = sys.modules["jax"].random
        return random.wrap_key_data(values, impl=random.key_impl(leaf))
    if is_from(leaf, "jax", "jaxlib"):
        return sys.modules["jax"].numpy.array(values, leaf.dtype)
    if is_from(leaf, "tensorflow"):
        tensor = sys.modules["tensorflow"].cast(values, leaf.dtype)
        return sys.modules["tensorflow"].Variable(tensor) if hasattr(leaf, "assign") else tensor
    return np.array(values, leaf.dtype) if hasattr(leaf, "dtype") else values.item()


def _is_jax_key(value: Any) -> bool:
    """Return whether this is one of JAX's typed random keys, which numpy cannot read."""
    return is_from(value, "jax") and str(getattr(value, "dtype", "")).startswith("key<")


def leaves(tree: Any, name: str = "") -> Iterator[tuple[str, Any]]:
    """Yield (path, value) for each leaf of nested lists, tuples and dicts, with paths such as `dense.0`."""
    if isinstance(tree, Mapping | list | tuple):
        for key, inner in keyed_children(tree):
            yield from leaves(inner, dotted_path(name, key))
    elif tree is not None:
        yield name or "weights", tree


def keyed_children(tree: Any) -> Iterator[tuple[Any, Any]]:
    """Return the (key, value) pairs of a dict, named tuple, tuple or list; a sequence's keys are its indices."""
    if isinstance(tree, Mapping):
        return iter(tree.items())
    return zip(getattr(tree, "_fields", range(len(tree))), tree, strict=True)


def dotted_path(name: str, key: Any) -> str:
    """Return the path `name.key` of an element in nested containers; only the key if `name` is empty."""
    return f"{name}.{key}" if name else str(key)
