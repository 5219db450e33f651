"""Names of a package whose modules are loaded when somebody first asks for them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from importlib import import_module
from importlib.util import find_spec
from typing import Any


def loader(package: str, modules: Mapping[str, str]) -> Callable[[str], Any]:
    """Return a `__getattr__` for a package: Python calls it for names that the package does not have yet.

    It gives the package's modules, too: `package.module` works without an import of its own, as where a package loads
    them.

    A function that has the name of its module cannot be loaded this way: once the module is imported, Python gives the
    module for that name.

    Args:
        package: the package's name.
        modules: by name, the module that has it, as the package would write it behind the first dot of a `from`:
            ``trainer`` lies in the package, ``.tasks.creating`` in the one beside it.
    """

    def load(name: str) -> Any:
        if name in modules:
            return getattr(import_module(f".{modules[name]}", package), name)
        if not name.startswith("_") and find_spec(f"{package}.{name}") is not None:
            return import_module(f"{package}.{name}")
        raise AttributeError(f"module {package!r} has no attribute {name!r}")

    return load
