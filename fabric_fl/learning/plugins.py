"""Plug-ins: kinds of model that other packages add through the entry point group `fabric_fl.kinds`.

An entry point's name is the kind as task files write it, and its object is a `Study` or a `ModelKind`. A task's record
names the package, so an organisation that lacks it is shown what to install. Importing this module loads no plug-in.
"""

from __future__ import annotations

import json
from functools import cache
from importlib import import_module
from typing import Any, NamedTuple

from fabric_fl.errors import FabricFLError

GROUP = "fabric_fl.kinds"
PACKAGE = "package"
"""Key of the package's name among the model options in a task's record."""


class AddedKindError(FabricFLError):
    """The plug-in package that provides a task's kind of model is not installed here, or cannot be used."""

    code = "FL-KIND-PACKAGE"
    remedy = "Install the package that adds this kind, where this command runs; the task's creator can name it."


class KindOptionError(FabricFLError):
    """The options in a task's `model` field are not valid for the kind of model that it names."""

    code = "FL-KIND-OPTION"
    remedy = "Correct the task's `model`; `fabric-fl task fields logistic`, for example, lists the fields of a kind."


class Plugin(NamedTuple):
    """A kind of model that another installed package adds to fabric-fl through an entry point.

    Attributes:
        package: The name of that package, as pip installs it.
        target: The entry point's object: a `Study`, which computes a statistical analysis, a `ModelKind` or a `Kind`.
    """

    package: str
    target: Any


def import_object(named: Any) -> Any:
    """Import what the text ``module:name`` names. Anything but text is returned as it is."""
    if not isinstance(named, str):
        return named
    module, _, name = named.partition(":")
    return getattr(import_module(module), name)


@cache
def load_plugin(kind: str) -> Plugin | None:
    """Load the plug-in for a kind of model, or return None if no installed package provides it.

    Raises:
        AddedKindError: Several packages provide this kind, or its package cannot be imported.
    """
    from importlib.metadata import entry_points  # This import is slow, and most programs do not need it.

    entries = {entry.dist.name: entry for entry in entry_points(group=GROUP, name=kind) if entry.dist is not None}
    if len(entries) > 1:
        raise AddedKindError(
            f"the packages {' and '.join(sorted(entries))} both add the kind {kind}",
            remedy="Uninstall the one that the task does not mean.",
        )
    for package, entry in entries.items():
        try:
            return Plugin(package, entry.load())
        except Exception as error:
            raise AddedKindError(
                f"the package {package} adds the kind {kind}, and {entry.value} cannot be imported: {error!r}",
                remedy=f"Reinstall it with its dependencies: pip install --force-reinstall {package}",
            ) from error
    return None


def require_package(kind: str, architecture: str) -> Plugin | None:
    """Load the plug-in that a task's model needs, or return None if the task names no package.

    Args:
        kind: A kind of model that is not built in.
        architecture: The model's options as JSON, from the task's record.

    Raises:
        AddedKindError: The package that the record names is not installed, or cannot be used.
    """
    added = load_plugin(kind)
    if added is not None:
        return added
    try:
        package = json.loads(architecture)[PACKAGE]
    except (ValueError, TypeError, LookupError, RecursionError):  # a custom kind that a program trains itself
        return None
    if not isinstance(package, str):
        return None
    raise AddedKindError(
        f"the kind {kind} comes from the package {package!r}, which is not installed here",
        remedy="Install this package where the command runs, if you trust it, and run the command again. "
        "Ask the task's creator where to get it.",
    )
