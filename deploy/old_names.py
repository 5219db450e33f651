"""Let type checkers and editors know the earlier paths of modules, which each package's `_moved.py` lists.

Python finds these when a program runs. Type checkers read files: the wheel gets one of one line for each path.
"""

from __future__ import annotations

import runpy
import shutil
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

_PACKAGES = ("fabric_fl", "hlf", "chaincode/fl_chaincode")


def stubs(root: Path) -> dict[str, str]:
    """Return the text of each file by its path."""
    moved: dict[str, str] = {}
    files: dict[str, Path] = {}
    for folder in (root / package for package in _PACKAGES):
        moved |= runpy.run_path(str(folder / "_moved.py"))["MOVED"]
        for file in sorted(folder.rglob("*.py")):
            name = ".".join(file.relative_to(folder.parent).with_suffix("").parts)
            files[name.removesuffix(".__init__")] = file
    present = {name: name for name in files if not name.endswith("__main__")} | moved
    earlier = dict(moved)
    for old, new in moved.items():
        if files[new].name == "__init__.py":
            inside = {name.removeprefix(new): place for name, place in present.items() if name.startswith(f"{new}.")}
            renamed = {place for name, place in moved.items() if name.startswith(f"{new}.")}
            for rest, place in inside.items():
                if new + rest in moved or place not in renamed:  # A module's new name never had the old package.
                    earlier.setdefault(old + rest, place)
    return {
        old.replace(".", "/")
        + ("/__init__.pyi" if files[new].name == "__init__.py" else ".pyi"): f"from {new} import *\n"
        for old, new in earlier.items()
    }


class OldNames(BuildHookInterface):  # type: ignore[type-arg]  # hatchling's own, without a configuration
    """Write the files into a folder, and have hatchling take them from there."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Add the files to a wheel; an environment that reads the checkout itself has none."""
        if version == "editable":
            return
        self._folder = Path(tempfile.mkdtemp())
        for number, (path, text) in enumerate(stubs(Path(self.root)).items()):
            file = self._folder / f"{number}.pyi"
            file.write_text(text)
            build_data["force_include"][str(file)] = path

    def finalize(self, version: str, _build_data: dict[str, Any], _artifact: str) -> None:
        """Remove the folder."""
        if version != "editable":
            shutil.rmtree(self._folder)
