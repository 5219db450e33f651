"""Lazy imports: load a package's public names when they are first used."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from importlib import import_module
from importlib.util import find_spec
from typing import Any


def loader(package: str, modules: Mapping[str, str]) -> Callable[[str], Any]:
    """Return a module-level `__getattr__` (PEP 562) that imports a package's names on demand.

    It also imports submodules, so `package.module` works without a separate import statement.

    A function with the same name as its module cannot be loaded this way, because importing the module binds that name
    to the module.

    Args:
        package: the package's name.
        modules: the module that defines each name, as a relative import without its first dot: ``trainer`` is in the
            package, and ``.tasks.creating`` is in a sibling package.
    """

    def load(name: str) -> Any:
        if name in modules:
            return getattr(import_module(f".{modules[name]}", package), name)
        if not name.startswith("_") and find_spec(f"{package}.{name}") is not None:
            return import_module(f"{package}.{name}")
        raise AttributeError(f"module {package!r} has no attribute {name!r}")

    return load
