"""Typed records from the copy's bytes, also if a newer contract wrote them."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import fields
from functools import lru_cache
from typing import Any, TypeVar, cast

from fl_chaincode.codec import SCHEMA, Record, Value
from fl_chaincode.errors import FLError

R = TypeVar("R", bound=Record)


def typed(kind: type[R], value: dict[str, Any]) -> R:
    """Return a record from its JSON, without the fields that only a newer contract knows."""
    try:
        return kind.from_json(value)
    except FLError:
        return kind.from_json({**_known(kind, value), "schema": SCHEMA})


def decoded(kind: type[R], value: bytes) -> R:
    """Return a record from its bytes, without the fields that only a newer contract knows."""
    read = cast("Callable[[type[R], bytes], R]", _remembered)  # the cache hides that the record is of this kind
    return read(kind, value)


@lru_cache(512)
def _remembered(kind: type[Record], value: bytes) -> Record:
    """Return a record from its bytes. A list shows the same ones again and again, and a task takes long to read."""
    return typed(kind, json.loads(value))


def _known(kind: type[Value], value: dict[str, Any]) -> dict[str, Any]:
    names = {field.name for field in fields(kind)}  # type: ignore[arg-type]  # all subclasses are data classes
    return {
        name: _known(kind.NESTED[name], item) if item is not None and name in kind.NESTED else item
        for name, item in value.items()
        if name in names
    }
