"""Find the functions and variables of an app that are reachable from an object, to identify or to restore them.

The search follows containers, closures, the global names that a function mentions, and the attributes of the app's and
Flower's objects. It enters no other library, whose state only that library understands.
"""

from __future__ import annotations

import hashlib
import linecache
import sys
import sysconfig
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from operator import is_
from types import CellType, CodeType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any

import numpy as np

_NOT_THE_APPS = ("flwr", "fabric_fl", "fl_chaincode", "hlf")
_STANDARD_LIBRARY = sysconfig.get_path("stdlib")
_LARGEST_ARRAY_BYTES = 1 << 20  # Larger arrays are taken for data, which a strategy does not change.
_UNSET = object()


@dataclass(frozen=True)
class _Global:
    """A global name, which may not be set yet."""

    namespace: dict[str, Any]
    name: str


def source_digest(*roots: object) -> str:
    """Return a short digest of the files, or the cells of a notebook, that define the app's reachable functions."""
    codes = [item.__code__ for item in _reachable(roots) if isinstance(item, FunctionType) and _is_the_apps(item)]
    sources = {"".join(linecache.getlines(code.co_filename)).encode() or code.co_code for code in codes}
    return hashlib.sha256(b"".join(sorted(hashlib.sha256(source).digest() for source in sources))).hexdigest()[:16]


@contextmanager
def restoring_variables(roots: Iterable[object]) -> Iterator[None]:
    """Undo what a block does to the app's variables, containers and small arrays that are reachable from `roots`."""
    with ExitStack() as undo:
        for restore in filter(None, map(_restorer, _reachable(roots))):
            undo.callback(restore)
        yield


def _reachable(roots: Iterable[object]) -> Iterable[Any]:
    by_id: dict[int, Any] = {}
    stack = list(roots)
    while stack:
        item = stack.pop()
        if id(item) not in by_id and item is not sys.modules and not isinstance(item, str | bytes | int | float):
            by_id[id(item)] = item
            stack += _contents(item)
    return by_id.values()


def _contents(item: Any) -> list[Any]:
    """Return the objects to which an object refers, as far as the search follows them."""
    inside: list[Any] = []
    match item:
        case dict():
            inside += dict.values(item)
        case list() | tuple() | set() | frozenset() | deque():
            inside += item
        case _Global():
            inside += [item.namespace.get(item.name)]
        case CellType():
            with suppress(ValueError):  # It is empty.
                inside += [item.cell_contents]
        case FunctionType():
            inside += item.__closure__ or ()  # A library's decorator keeps the app's function there.
            if _is_the_apps(item):
                inside += [item.__defaults__, item.__kwdefaults__, vars(item)]
                inside += (_Global(item.__globals__, name) for name in _names_in(item.__code__))
        case MethodType() | staticmethod() | classmethod():
            inside += [item.__func__, getattr(item, "__self__", None)]
        case partial():
            inside += [item.func, item.args, item.keywords]
        case ModuleType() if _is_the_apps(item):
            inside += (_Global(vars(item), name) for name in vars(item) if not name.startswith("__"))
        case type() if _is_the_apps(item):
            inside += [*item.__bases__, *vars(item).values()]
    kind = type(item)
    if kind is SimpleNamespace or str(kind.__module__).startswith("flwr.") or _is_the_apps(kind):
        inside += [kind, getattr(item, "__dict__", None)]
    return inside


def _names_in(code: CodeType) -> set[str]:
    return {*code.co_names}.union(*(_names_in(inner) for inner in code.co_consts if isinstance(inner, CodeType)))


def _is_the_apps(item: ModuleType | FunctionType | type) -> bool:
    """Return whether a module, function or class is defined outside Python's own and the installed libraries."""
    if isinstance(item, FunctionType):  # A library's wrapper takes on the `__module__` of the app's function.
        name = item.__globals__.get("__name__")
    else:
        name = item.__name__ if isinstance(item, ModuleType) else item.__module__
    top = str(name).partition(".")[0]
    if top in _NOT_THE_APPS or top in sys.builtin_module_names:
        return False
    files = (getattr(sys.modules.get(each), "__file__", None) for each in (top, str(name)))
    file = top != "__main__" and next(filter(None, files), None)
    return not file or not ("-packages" in file or file.startswith(_STANDARD_LIBRARY))


def _restorer(item: Any) -> Callable[[], object] | None:
    """Return a function that gives an object its present content again; None if it has none that can change."""
    match item:
        case dict():
            return partial(_refill, item, dict(item), item.update)
        case list() | deque():
            return partial(_refill, item, list(item), item.extend)
        case set():
            return partial(_refill, item, list(item), item.update)
        case _Global():
            return partial(_rebind, item, item.namespace.get(item.name, _UNSET))
        case CellType():
            with suppress(ValueError):
                return partial(setattr, item, "cell_contents", item.cell_contents)
        case type() if _is_the_apps(item):
            return partial(_reset_class, item, dict(vars(item)))
        case np.ndarray() if item.flags.writeable and item.nbytes <= _LARGEST_ARRAY_BYTES:
            return partial(np.copyto, item, item.copy())
    return None


def _refill(container: Any, before: Any, fill: Callable[[Any], object]) -> None:
    is_same = len(container) == len(before) and all(map(is_, container, before))
    if not is_same or (isinstance(before, dict) and not all(map(is_, container.values(), before.values()))):
        container.clear()
        fill(before)


def _rebind(variable: _Global, before: object) -> None:
    if before is _UNSET:
        variable.namespace.pop(variable.name, None)
    else:
        variable.namespace[variable.name] = before


def _reset_class(kind: type, before: dict[str, Any]) -> None:
    for name in {*vars(kind), *before}:
        if name not in before:
            delattr(kind, name)
        elif vars(kind).get(name, _UNSET) is not before[name]:
            setattr(kind, name, before[name])
