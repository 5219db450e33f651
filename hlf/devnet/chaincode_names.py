"""What Fabric lets a chaincode be called."""

from __future__ import annotations

import re

_NAME = re.compile(r"[a-zA-Z0-9]+([-_][a-zA-Z0-9]+)*")
_VERSION = re.compile(r"[A-Za-z0-9_.+-]+")
_RESERVED = ("cscc", "escc", "lscc", "qscc", "vscc")


def naming_problem(name: str, version: str) -> str | None:
    """Return why Fabric refuses a chaincode's name or version, in its words; None where it does not."""
    if _NAME.fullmatch(name) is None:
        return (
            f"invalid chaincode name '{name}'. Names can only consist of alphanumerics, '_', and '-' and can only "
            "begin with alphanumerics"
        )
    if name in _RESERVED:
        return f"chaincode name '{name}' is the name of a system chaincode"
    if _VERSION.fullmatch(version) is None:
        return (
            f"invalid chaincode version '{version}'. Versions can only consist of alphanumerics, '_', '-', '+', and '.'"
        )
    return None
