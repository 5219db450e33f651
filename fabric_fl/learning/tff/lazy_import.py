"""Packages that are imported only when somebody needs what is in them.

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

_ASKED_BY_PEOPLE = frozenset({"__all__", "__version__"})  # other such names are asked by whoever looks through modules

Running = Callable[[ModuleType], AbstractContextManager[None]]

_lock = threading.RLock()
_loading: set[str] = set()


def postpone(*names: str, running: Running) -> None:
    """Make packages known without running them; each runs as soon as it is asked for more than a module of its own.

    Args:
        names: The outermost first. If that has been imported or is not there, nothing is done.
        running: Is given each package and returns the context in which that runs.
    """
    if names[0] in sys.modules or find_spec(names[0]) is None:
        return
    for name in names:
        spec = find_spec(name)
        assert spec is not None
        package = module_from_spec(spec)
        vars(package)["__getattr__"] = partial(_asked, package, running)
        sys.modules[name] = package
        parent, _, own = name.rpartition(".")
        if parent:
            setattr(sys.modules[parent], own, package)


def _asked(package: ModuleType, running: Running, name: str) -> Any:
    """Return a module of a package, or what the package itself says."""
    own = f"{package.__name__}.{name}"
    if name.startswith("__") and name not in _ASKED_BY_PEOPLE:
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
def called_later(name: str, function: str) -> Iterator[None]:
    """Let others take a function from a module that is not imported yet; the first call of it imports that.

    Whoever asks for more of the module meanwhile gets the module itself.
    """
    spec = find_spec(name) if name not in sys.modules else None
    if spec is None:
        yield
        return

    def asked(wanted: str) -> Any:
        if wanted.startswith("__"):
            raise AttributeError(f"module {name!r} has no attribute {wanted!r} yet")
        leave()
        return getattr(import_module(name), wanted)

    def call(*given: Any, **named: Any) -> Any:
        return asked(function)(*given, **named)

    def leave() -> None:
        if sys.modules.get(name) is stand_in:
            del sys.modules[name]

    stand_in = ModuleType(name)
    stand_in.__spec__ = spec
    vars(stand_in)["__getattr__"] = asked
    setattr(stand_in, function, call)
    sys.modules[name] = stand_in
    try:
        yield
    finally:
        leave()
