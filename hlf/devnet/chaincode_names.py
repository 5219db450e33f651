"""Fabric's rules for valid chaincode names and versions."""

from __future__ import annotations

import re

_NAME = re.compile(r"[a-zA-Z0-9]+([-_][a-zA-Z0-9]+)*")
_VERSION = re.compile(r"[A-Za-z0-9_.+-]+")
_RESERVED = ("cscc", "escc", "lscc", "qscc", "vscc")


def naming_problem(name: str, version: str) -> str | None:
    """Return Fabric's error message for an invalid chaincode name or version, or None if both are valid."""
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
