"""Decode typed records from the local ledger copy, ignoring fields that only a newer contract knows."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import lru_cache
from typing import Any, TypeVar, cast

from fabric_fl.ledger.newer_fields import known_part
from fl_chaincode.codec import SCHEMA, Record
from fl_chaincode.errors import FLError

R = TypeVar("R", bound=Record)


def typed(kind: type[R], value: dict[str, Any]) -> R:
    """Build a ledger record of class `kind` from parsed JSON, dropping fields that a newer contract has added."""
    try:
        return kind.from_json(value)
    except FLError:
        return kind.from_json({**known_part(kind, value, []), "schema": SCHEMA})


def decoded(kind: type[R], value: bytes) -> R:
    """Decode a ledger record of class `kind` from JSON bytes, dropping fields that a newer contract has added."""
    read = cast("Callable[[type[R], bytes], R]", _decode_cached)  # `lru_cache` loses the generic type.
    return read(kind, value)


@lru_cache(512)
def _decode_cached(kind: type[Record], value: bytes) -> Record:
    """Decode a record, with an LRU cache: lists show the same records repeatedly, and a task is slow to decode."""
    return typed(kind, json.loads(value))
