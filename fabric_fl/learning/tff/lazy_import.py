"""Import packages lazily, on the first access to one of their attributes.

`import tensorflow_federated` loads 1,600 modules, whole libraries of statistics among them. Training uses a sixth.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from importlib import import_module
from importlib.util import find_spec, module_from_spec
from types import ModuleType
from typing import Any

_DUNDERS_THAT_LOAD = frozenset({"__all__", "__version__"})  # Introspection tools probe other dunder names.

Running = Callable[[ModuleType], AbstractContextManager[None]]

_lock = threading.RLock()
_loading: set[str] = set()


def postpone(*names: str, running: Running) -> None:
    """Put packages into `sys.modules` for lazy import, without running their `__init__.py`.

    A package's code runs when an attribute other than a submodule is first read, so that its submodules can be imported
    without the cost of the whole package.

    Args:
        names: Package names, the top-level package first. Nothing happens if that package is already imported or is
            missing.
        running: Called with a package; returns the context manager in which the package's code will run.
    """
    if names[0] in sys.modules or find_spec(names[0]) is None:
        return
    for name in names:
        spec = find_spec(name)
        assert spec is not None
        package = module_from_spec(spec)
        vars(package)["__getattr__"] = partial(_lazy_attribute, package, running)
        sys.modules[name] = package
        parent, _, own = name.rpartition(".")
        if parent:
            setattr(sys.modules[parent], own, package)


def _lazy_attribute(package: ModuleType, running: Running, name: str) -> Any:
    """Return an attribute of a lazily imported package; this serves as the package's `__getattr__`.

    A submodule is imported without running the package's `__init__.py`. For any other name, that file is run first.
    """
    own = f"{package.__name__}.{name}"
    if name.startswith("__") and name not in _DUNDERS_THAT_LOAD:
        raise AttributeError(f"module {package.__name__!r} has no attribute {name!r}")
    if find_spec(own) is not None:
        return import_module(own)
    with _lock:  # others wait until it has run
        if package.__name__ in _loading:
            raise AttributeError(f"module {package.__name__!r} has no attribute {name!r} yet")
        if "__getattr__" in vars(package):
            _loading.add(package.__name__)
            try:
                assert package.__spec__ is not None
                assert package.__spec__.loader is not None
                with running(package):
                    package.__spec__.loader.exec_module(package)
                del vars(package)["__getattr__"]
            finally:
                _loading.discard(package.__name__)
    return getattr(package, name)


@contextmanager
def stub_module(name: str, function: str) -> Iterator[None]:
    """Replace a module by a stub in the block. Calling `function` or reading another attribute imports the real one."""
    spec = find_spec(name) if name not in sys.modules else None
    if spec is None:
        yield
        return

    def real_attribute(wanted: str) -> Any:
        if wanted.startswith("__"):
            raise AttributeError(f"module {name!r} has no attribute {wanted!r} yet")
        leave()
        return getattr(import_module(name), wanted)

    def call(*given: Any, **named: Any) -> Any:
        return real_attribute(function)(*given, **named)

    def leave() -> None:
        if sys.modules.get(name) is stand_in:
            del sys.modules[name]

    stand_in = ModuleType(name)
    stand_in.__spec__ = spec
    vars(stand_in)["__getattr__"] = real_attribute
    setattr(stand_in, function, call)
    sys.modules[name] = stand_in
    try:
        yield
    finally:
        leave()
