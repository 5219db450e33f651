"""Reading the contract's records out of the copy: typed for whoever uses their fields, as JSON for whoever shows them.

The JSON stays as the ledger has it, whichever version wrote it: the API hands it on whole.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from dataclasses import fields
from functools import lru_cache
from typing import Any, TypeVar, cast

from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.mirror import Reading
from fl_chaincode.codec import SCHEMA, Record, Value
from fl_chaincode.errors import FLError
from fl_chaincode.state import span

R = TypeVar("R", bound=Record)


def find_record(reading: Reading, kind: type[R], *key: str | int) -> R | None:
    """Return one record, or None."""
    value = reading.get(kind.key_of(*key))
    return None if value is None else _decoded(kind, value)


def needed_record(reading: Reading, kind: type[R], *key: str | int) -> R:
    """Return one record.

    Raises:
        LedgerRefused: FL-RECORD-UNKNOWN where there is none.
    """
    record = find_record(reading, kind, *key)
    if record is None:
        raise _unknown(kind, key)
    return record


def records_under(reading: Reading, kind: type[R], *beginning: str | int) -> Iterator[R]:
    """Yield the records whose keys begin with these parts, in the order of their keys."""
    return (_decoded(kind, value) for _, value in reading.scan(*span(kind, *beginning)))


def typed(kind: type[R], value: dict[str, Any]) -> R:
    """Return a record from its JSON, without the fields that only a newer contract knows."""
    try:
        return kind.from_json(value)
    except FLError:
        return kind.from_json({**_known(kind, value), "schema": SCHEMA})


def _decoded(kind: type[R], value: bytes) -> R:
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


def find(reading: Reading, kind: type[Record], *key: str | int) -> dict[str, Any] | None:
    """Return the JSON of one record, or None."""
    value = reading.get(kind.key_of(*key))
    return None if value is None else dict(json.loads(value))


def needed(reading: Reading, kind: type[Record], *key: str | int) -> dict[str, Any]:
    """Return the JSON of one record.

    Raises:
        LedgerRefused: FL-RECORD-UNKNOWN where there is none.
    """
    record = find(reading, kind, *key)
    if record is None:
        raise _unknown(kind, key)
    return record


def _unknown(kind: type[Record], key: Iterable[str | int]) -> LedgerRefused:
    return LedgerRefused("FL-RECORD-UNKNOWN", f"there is no {kind.PREFIX} {' '.join(map(str, key))}")


def under(reading: Reading, kind: type[Record], *beginning: str | int) -> Iterator[dict[str, Any]]:
    """Yield the JSON of the records whose keys begin with these parts, in the order of their keys."""
    for _, value in reading.scan(*span(kind, *beginning)):
        yield json.loads(value)
