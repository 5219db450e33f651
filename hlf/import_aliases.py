"""An import hook for moved modules: importing an old path returns the same module object as the new path.

An entry for a package covers all its modules, and an entry for a single module takes precedence.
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
    """An import finder and loader that resolves old module paths to new ones.

    It must be first in `sys.meta_path`. Otherwise Python would find a moved package's submodules in the new folder and
    load them a second time, with duplicate classes.

    It is a finder and a loader, but does not inherit from `importlib.abc`, whose import would delay every command.

    Args:
        moved: The new path of each module or package, by its old path.
    """

    def __init__(self, moved: Mapping[str, str]) -> None:
        self.moved = dict(moved)

    def new_path(self, name: str) -> str | None:
        """Return the new path for an old module path, or None if the module has not moved."""
        head, rest = name, ""
        while head:
            if head in self.moved:
                moved = self.moved[head] + rest
                return self.new_path(moved) or moved  # A module of a renamed package may be renamed, too.
            head, _, last = head.rpartition(".")
            rest = f".{last}{rest}"
        return None

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return an import spec that loads a moved module under its old path, or None for any other module."""
        present = self.new_path(fullname)
        spec = find_spec(present) if present is not None else None
        if spec is None:
            return None
        is_package = spec.submodule_search_locations is not None
        return ModuleSpec(fullname, cast("Loader", self), origin=spec.origin, is_package=is_package)

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Import a moved module from its new path and return it, so that Python also registers it under the old one."""
        module = import_module(self._require_new_path(spec.name))
        spec.loader_state = module.__spec__  # the import system is about to replace it by the old path's
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Finish importing a moved module under its old path, without running its code again.

        Python has overwritten the module's `__spec__` with that of the old path, so the original is restored.
        Submodules that are already loaded are added to `sys.modules` under their old paths too.
        """
        spec = module.__spec__
        assert spec is not None
        module.__spec__ = spec.loader_state
        # Python would otherwise set each submodule on the package again, over a function of the same name.
        for name, loaded in list(sys.modules.items()):
            old = spec.name + name.removeprefix(module.__name__)
            if name.startswith(f"{module.__name__}.") and self.new_path(old) == name:
                sys.modules.setdefault(old, loaded)

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the code object of a moved module, so that `python -m` works with the old path."""
        spec = find_spec(self._require_new_path(fullname))
        assert spec is not None
        return cast("InspectLoader", spec.loader).get_code(spec.name)

    def _require_new_path(self, name: str) -> str:
        """Return the new path of a module that is known to have moved."""
        present = self.new_path(name)
        assert present is not None  # only names that `find_spec` resolved reach this point
        return present


def install(moved: Mapping[str, str]) -> None:
    """Install an import hook that keeps the old paths of renamed modules importable, unless it is already installed.

    `moved` maps each old module path to its new path.
    """
    if not any(isinstance(finder, MovedModules) and finder.moved == moved for finder in sys.meta_path):
        sys.meta_path.insert(0, MovedModules(moved))
