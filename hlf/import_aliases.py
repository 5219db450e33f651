"""Python finds modules by the paths that they had: importing one gives the module that took its place, the same object.

A line for a package holds for all that is in it, and a line for a single module wins over it.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import TYPE_CHECKING, cast

if TYPE_CHECKING:
    from importlib.abc import InspectLoader, Loader


class MovedModules:
    """Find modules by earlier paths.

    Python asks it before everything else. A package that has moved knows the folder that it is in now, and Python would
    load a module from there a second time, with classes of its own.

    It is a finder and a loader, but does not inherit from `importlib.abc`, whose import would delay every command.

    Args:
        moved: Where each module or package is now, by the path that it had.
    """

    def __init__(self, moved: Mapping[str, str]) -> None:
        self.moved = dict(moved)

    def present(self, name: str) -> str | None:
        """Return the present path of a module that is asked for by an earlier one, None for any other name."""
        head, rest = name, ""
        while head:
            if head in self.moved:
                moved = self.moved[head] + rest
                return self.present(moved) or moved  # A module of a renamed package may be renamed, too.
            head, _, last = head.rpartition(".")
            rest = f".{last}{rest}"
        return None

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        present = self.present(fullname)
        spec = find_spec(present) if present is not None else None
        if spec is None:
            return None
        is_package = spec.submodule_search_locations is not None
        return ModuleSpec(fullname, cast("Loader", self), origin=spec.origin, is_package=is_package)

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Return the module from its new place, for `exec_module` to put under the old name as well."""
        module = import_module(self._present(spec.name))
        spec.loader_state = module.__spec__  # the import system is about to replace it by the old path's
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Run nothing again; the module keeps the spec of its new place."""
        spec = module.__spec__
        assert spec is not None
        module.__spec__ = spec.loader_state
        # Python would otherwise set each submodule on the package again, over a function of the same name.
        for name, loaded in list(sys.modules.items()):
            old = spec.name + name.removeprefix(module.__name__)
            if name.startswith(f"{module.__name__}.") and self.present(old) == name:
                sys.modules.setdefault(old, loaded)

    def get_code(self, fullname: str) -> CodeType | None:
        """Return what ``python -m`` runs."""
        spec = find_spec(self._present(fullname))
        assert spec is not None
        return cast("InspectLoader", spec.loader).get_code(spec.name)

    def _present(self, name: str) -> str:
        present = self.present(name)
        assert present is not None  # the import system asks about what was found here alone
        return present


def install(moved: Mapping[str, str]) -> None:
    """Have Python find modules by their earlier paths, too."""
    if not any(isinstance(finder, MovedModules) and finder.moved == moved for finder in sys.meta_path):
        sys.meta_path.insert(0, MovedModules(moved))
