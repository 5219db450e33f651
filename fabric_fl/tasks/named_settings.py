"""Record which training settings a task's creator has named.

A data set has its own batch size, and a compiled Keras model its own optimizer. They keep these unless the creator has
named another value, which may equal the default.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from fl_chaincode.records import Task
from fl_chaincode.specification import NAMEABLE, SETTINGS

_KINDS = ("keras", "torch", "weights")
"""The kinds whose models or data can have settings of their own. Any other always trains with the task's."""


def with_named_settings(spec: Mapping[str, Any], written: Collection[str], earlier: Task | None) -> dict[str, Any]:
    """Return a task's `training` with the list `named`, unless that would be empty.

    Args:
        spec: The task's fields.
        written: The settings under `training` in the file or the call. If `named` is one, that list counts.
        earlier: The task whose settings this one inherits, if any.
    """
    training = dict(spec["training"])
    named = training.pop("named", [])
    if "named" not in written:
        is_same_optimizer = earlier is None or earlier.training.optimizer == training["optimizer"]
        inherited = [name for name in named if is_same_optimizer or name not in ("learning_rate", *SETTINGS)]
        named = sorted(name for name in NAMEABLE if name in (*written, *inherited))
    return training | {"named": named} if named and spec["model"]["kind"] in _KINDS else training


def with_explicit_names(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return a task's `training` for a file that has every setting, but is to name no more of them than the task."""
    return ({"named": []} if spec["model"]["kind"] in _KINDS else {}) | dict(spec["training"])
