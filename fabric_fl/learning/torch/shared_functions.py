"""Find out whether `deepcopy` can copy a PyTorch module wrongly, without running any of the user's code.

A copy shares the original's functions, such as lambdas and hooks. That matters only if one of them can reach the
original's layers or tensors, through its closure, its defaults or the global variables that it names.
"""

from __future__ import annotations

import dis
import gc
import sys
import weakref
from collections.abc import Iterator, Sequence
from functools import partial
from types import CodeType, FunctionType, ModuleType
from typing import Any

from fabric_fl.learning.nested_arrays.convert import leaves
from fabric_fl.learning.torch.runtime import torch

_COPY_METHODS = ("__deepcopy__", "__getstate__", "__setstate__", "__reduce__", "__reduce_ex__")
_IMPLICIT_METHODS = frozenset({"__call__", "__getattr__", "__getitem__", "forward"})
_LIBRARIES = sys.stdlib_module_names | {"numpy", "torch"}
"""Packages whose global variables hold no user's model, but lead to all of a process, as `sys.modules` does."""


def is_copied_exactly(net: Any) -> bool:
    """Return whether `deepcopy` gives a module that is independent of the original, and lacks nothing."""
    layers = list(net.modules())
    if any(_is_users(getattr(type(layer), name, None)) for layer in layers for name in _COPY_METHODS):
        return False
    values = (value for layer in layers for _, value in leaves(vars(layer)))
    functions = [value.func if isinstance(value, partial) else value for value in values]
    shared = list(filter(_is_users, functions))
    return not shared or not _reaches(shared, [*layers, *net.parameters(), *net.buffers()])


def _is_users(function: Any) -> bool:
    return isinstance(function, FunctionType) and not str(function.__module__).startswith("torch.")


def _reaches(functions: Sequence[Any], parts: Sequence[Any]) -> bool:
    """Return whether the functions' variables lead to one of a module's parts."""
    own = set(map(id, parts))
    # Each value comes with the attribute names in the code that has led to it.
    pending: list[tuple[Any, frozenset[str]]] = [(function, _IMPLICIT_METHODS) for function in functions]
    seen: dict[object, Any] = {}  # It holds the values, so that no other one gets their ID.
    while pending:
        value, names = pending.pop()
        kind = type(value)  # `isinstance` would call a proxy's `__class__`.
        is_namespace = issubclass(kind, type | ModuleType)
        key = (id(value), names) if is_namespace else id(value)
        if key in seen:
            continue
        seen[key] = value
        if id(value) in own:
            return True
        if kind is FunctionType:
            names |= {name for code in _nested_code(value.__code__) for name in code.co_names}
            inner = list(_variables_of(value))
        elif is_namespace:
            inner = list(_attributes_of(value, names))
        elif issubclass(kind, weakref.ref):
            inner = [weakref.ref.__call__(value)]
        else:
            inner = [] if issubclass(kind, torch.Tensor) else gc.get_referents(value)
        pending += ((each, names) for each in inner)
    return False


def _variables_of(function: FunctionType) -> Iterator[Any]:
    yield from (function.__closure__, function.__defaults__, function.__kwdefaults__, vars(function))
    if not _is_library(function.__globals__.get("__name__")):
        steps = (step for code in _nested_code(function.__code__) for step in dis.get_instructions(code))
        yield from (function.__globals__.get(step.argval) for step in steps if step.opname == "LOAD_GLOBAL")


def _attributes_of(namespace: Any, names: frozenset[str]) -> Iterator[Any]:
    """Yield the attributes with these names of a Python module, or of a class and its bases."""
    is_class = issubclass(type(namespace), type)
    for attributes in map(vars, namespace.__mro__ if is_class else [namespace]):
        if not _is_library(attributes.get("__module__" if is_class else "__name__")):
            yield from (attributes[name] for name in names if name in attributes)


def _nested_code(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _nested_code(constant)


def _is_library(module_name: object) -> bool:
    return str(module_name).partition(".")[0] in _LIBRARIES
