"""Read and write the JSON files in which the project keeps its own state.

Each caller says what damage means: `read_json` raises an error that names the file, and `read_cache` starts afresh.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from types import EllipsisType
from typing import Any, TypeVar

from hlf.errors import FabricError
from hlf.osutil.atomic_write import PRIVATE, write_atomically

_Value = TypeVar("_Value")


class DamagedFileError(FabricError):
    """A file that fabric-fl has written is missing, damaged or unreadable."""

    code = "FL-FILE-DAMAGED"
    remedy = "Restore this file from a backup."


def read_json(
    path: Path,
    parse: Callable[[Any], _Value],
    *,
    missing: _Value | EllipsisType = ...,
    error: Callable[..., FabricError] = DamagedFileError,
    remedy: str = DamagedFileError.remedy,
) -> _Value:
    """Return what a JSON file holds, or raise an error that names the file, but does not quote it.

    Args:
        path: The file.
        parse: Converts the JSON value. If it fails for a missing field or a wrong type, the file counts as damaged.
        missing: The result if there is no such file. By default, that is an error, too.
        error: The error's class, which gets the message and `remedy`.
        remedy: What the user can do about a damaged file.
    """
    try:
        return parse(json.loads(path.read_bytes()))
    except OSError as cause:
        if isinstance(cause, FileNotFoundError) and not isinstance(missing, EllipsisType):
            return missing
        if isinstance(cause, PermissionError):
            remedy = "Run this as the file's owner, or correct its permissions."
        raise error(f"{path} cannot be read: {cause.strerror}", remedy=remedy) from cause
    except (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError) as cause:
        raise error(f"{path} cannot be read: it is damaged", remedy=remedy) from cause


def read_cache(path: Path, parse: Callable[[Any], _Value], default: _Value) -> _Value:
    """Return what a JSON file holds, or `default` if it is missing or damaged.

    Use this only for what is computed or asked for again, and never for a record that protects privacy.
    """
    try:
        return read_json(path, parse, missing=default)
    except DamagedFileError:
        return default


def write_json(path: Path, value: object, *, mode: int = PRIVATE, durable: bool = False, **style: Any) -> None:
    """Write a JSON file as `write_atomically` does, by default for its owner only. `style` goes to `json.dumps`."""
    end = "\n" if "indent" in style else ""
    write_atomically(path, json.dumps(value, **style) + end, mode=mode, durable=durable)


def json_object(value: object) -> dict[str, Any]:
    """Return a JSON object, or raise TypeError. `dict` would take an empty list for an empty object."""
    if not isinstance(value, dict):
        raise TypeError("expected an object")
    return value


def json_strings(value: object) -> list[str]:
    """Return a JSON list of strings, or raise TypeError."""
    if not isinstance(value, list) or not all(isinstance(each, str) for each in value):
        raise TypeError("expected a list of strings")
    return value
