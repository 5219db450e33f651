"""Read the settings that decide what a Keras model computes besides its weights, such as bins and activations."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from numbers import Real
from typing import Any

import numpy as np

from fabric_fl.learning.nested_arrays.convert import as_array, leaves
from fabric_fl.learning.own_code.settings import Setting

PACKAGES = ("keras", "tf_keras")

_IGNORED = re.compile("name|seed|initializer|dtype|trainable|batch_|(in|out)put_shape|vocabulary|^(function|module)")
"""What may differ between equal models. Vocabularies and frozen weights are compared as arrays."""


def is_users(definition: Any) -> bool:
    """Return whether a class or function is defined outside Keras."""
    return str(getattr(definition, "__module__", "")).partition(".")[0] not in PACKAGES


def settings_of_layer(layer: Any, version: str) -> Iterator[Setting]:
    """Yield a layer's or a loss's settings that are text or numbers, without those of the layers inside it.

    Args:
        layer: The layer, or a model or loss.
        version: Keras's major version. Keras 2 and 3 write only the settings of fixed preprocessing alike.
    """
    base = next((kind for kind in type(layer).__mro__ if not is_users(kind)), object)
    is_portable = "preprocessing" in base.__module__ and not base.__name__.startswith("Random")
    key = base.__name__ + ("" if is_portable else version)
    for name, value in _values_by_name(layer).items():
        if not _IGNORED.search(name):
            yield Setting(f"{key}.{name}", f"`{name}` of {type(layer).__name__}", _as_bytes(value))
    if base.__name__ not in ("InputLayer", "Functional", "Sequential", "Model"):
        yield Setting(f"layers{version}", "the kinds of layers", base.__name__.encode())
    for nodes in getattr(layer, "_nodes_by_depth", {}).values():  # as in `(inputs - mean) / deviation`
        for node in nodes:
            given = node.arguments.args if hasattr(node, "arguments") else (node.call_args, node.call_kwargs)
            if constants := _numbers_in(given):
                yield Setting(f"constants{version}", "the constants between layers", constants)


def variables_of(function: Any) -> dict[str, Any]:
    """Return the global and enclosing variables that a user's function or method reads, by name."""
    with suppress(TypeError, ValueError):  # It is no Python function, or a variable has no value yet.
        if is_users(function):
            found = inspect.getclosurevars(function)
            return {**found.globals, **found.nonlocals}
    return {}


def _values_by_name(layer: Any) -> dict[str, Any]:
    values: dict[str, Any] = {}
    if not hasattr(layer, "fit"):  # A model's configuration repeats those of its layers.
        with suppress(Exception):  # The user's class need not have a configuration.
            values |= layer.get_config()
    attributes = {name.lstrip("_"): value for name, value in vars(layer).items()}
    for kind in filter(is_users, type(layer).__mro__):  # `get_config` may omit the arguments of such a class.
        if inspect.isfunction(vars(kind).get("__init__")) and not kind.__module__.startswith(("tensorflow", "torch")):
            arguments = inspect.signature(vars(kind)["__init__"]).parameters
            values |= {name: attributes[name] for name in arguments if name in attributes}
    if is_users(type(layer)):  # It may have drawn a mask, or computed bins.
        values |= {name: value for name, value in attributes.items() if isinstance(value, np.ndarray)}
    if type(layer).__name__ == "Lambda":
        values["constants"] = [*variables_of(layer.function).values(), getattr(layer.function, "__defaults__", None)]
    return values


def _as_bytes(value: Any) -> bytes:
    if isinstance(value, Mapping) and isinstance(value.get("config"), Mapping) and "name" in value["config"]:
        return b""  # It is an inner layer.
    return str(value).encode() if isinstance(value, str | bool) else _numbers_in(value)


def _numbers_in(value: Any) -> bytes:
    """Return the constants in nested containers as float32, so that a list equals an array with the same numbers."""
    numbers = []
    for _, leaf in leaves(value):
        is_constant = isinstance(leaf, Real) or (hasattr(leaf, "__array__") and not hasattr(leaf, "assign"))
        if is_constant and not isinstance(leaf, bool):
            with suppress(Exception), np.errstate(over="ignore"):  # A symbolic tensor has no values.
                numbers.append(as_array(leaf).astype("<f4").tobytes())
    return b"".join(numbers)
