"""Build the pip commands that install optional dependencies (extras), such as TensorFlow Federated."""

from __future__ import annotations

import re
from importlib.metadata import PackageNotFoundError, requires
from pathlib import Path

from hlf.osutil.pip_hint import package_command

_LISTS = {
    "ca": Path(__file__).parents[2] / "hlf" / "ca.txt",
    "tff": Path(__file__).with_name("tff.txt"),
    "web": Path(__file__).with_name("web.txt"),
}
"""Extras that are installed from a list of tested versions: pip cannot meet the pins that their libraries publish."""
EXTRAS = (*_LISTS, "examples", "flower", "notebook", "opacus", "polars", "s3", "torch")


def pip_arguments(extra: str) -> tuple[str, ...]:
    """Return the arguments of `pip install` for the packages of one extra (a group of optional dependencies).

    The arguments never name fabric-fl itself, because no package index has it.
    """
    if extra in _LISTS:
        return "--no-deps", "-r", str(_LISTS[extra])
    try:
        declared = requires("fabric-fl") or []
    except PackageNotFoundError:  # The checkout is on the path, and is not installed.
        return (f"{Path(__file__).parents[2]}[{extra}]",)
    return tuple(line.partition(";")[0].strip() for line in declared if re.search(f"extra == ['\"]{extra}['\"]", line))


def install_command(extra: str) -> str:
    """Return the shell command that installs one of `EXTRAS` into the current environment."""
    return package_command(*pip_arguments(extra))
