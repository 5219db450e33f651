"""Kinds of models that other installed packages add, by the entry point `fabric_fl.kinds`.

The name of the entry point is the kind that task files name, and it leads to a `Study`, or to a `Kind`. A task's record
names the package, so that whoever lacks it reads what to install. Importing this loads none of these packages.
"""

from __future__ import annotations

import json
from functools import cache
from typing import Any, NamedTuple

from fabric_fl.errors import FabricFLError

GROUP = "fabric_fl.kinds"
PACKAGE = "package"
"""Under this name the options in a task's record have the package."""


class AddedKindError(FabricFLError):
    """Another package adds this kind of model, and it is not installed here or cannot be used."""

    code = "FL-KIND-PACKAGE"
    remedy = "Install the package that adds this kind, where this command runs; the task's creator can name it."


class KindOptionError(FabricFLError):
    """A kind of model cannot be made with the options that a task gives it."""

    code = "FL-KIND-OPTION"
    remedy = "Correct the task's `model`; `fabric-fl task fields logistic`, for example, lists the fields of a kind."


class AddedKind(NamedTuple):
    """What an installed package adds.

    Attributes:
        package: Its name, as pip knows it.
        made: What the entry point leads to.
    """

    package: str
    made: Any


@cache
def added_kind(kind: str) -> AddedKind | None:
    """Return what an installed package adds for a kind; None where none does.

    Raises:
        AddedKindError: Several packages add it, or the one that does cannot be imported.
    """
    from importlib.metadata import entry_points  # which takes some time, and few need it

    entries = {entry.dist.name: entry for entry in entry_points(group=GROUP, name=kind) if entry.dist is not None}
    if len(entries) > 1:
        raise AddedKindError(
            f"the packages {' and '.join(sorted(entries))} both add the kind {kind}",
            remedy="Uninstall the one that the task does not mean.",
        )
    for package, entry in entries.items():
        try:
            return AddedKind(package, entry.load())
        except Exception as error:
            raise AddedKindError(
                f"the package {package} adds the kind {kind}, and {entry.value} cannot be imported: {error!r}",
                remedy=f"Reinstall it with its dependencies: pip install --force-reinstall {package}",
            ) from error
    return None


def require_package(kind: str, architecture: str) -> AddedKind | None:
    """Return what a package adds for the kind of a task's model; None where the task needs no package.

    Args:
        kind: One that fabric-fl itself does not know.
        architecture: As the task's record has it.

    Raises:
        AddedKindError: The package that the record names is not installed, or cannot be used.
    """
    added = added_kind(kind)
    if added is not None:
        return added
    try:
        package = json.loads(architecture)[PACKAGE]
    except (ValueError, TypeError, LookupError, RecursionError):  # a kind of somebody's own, trained from a program
        return None
    if not isinstance(package, str):
        return None
    raise AddedKindError(
        f"the kind {kind} comes from the package {package!r}, which is not installed here",
        remedy="Install this package where the command runs, if you trust it, and run the command again. "
        "Ask the task's creator where to get it.",
    )
