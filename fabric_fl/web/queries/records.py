"""Read the contract's records from the copy of the ledger, as typed objects or as JSON.

The JSON is returned unchanged, whichever version wrote it, because the API passes it on in full.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Any, TypeVar, cast

from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.mirror import Snapshot
from fabric_fl.ledger.mirror.records import decoded
from fl_chaincode.codec import Record
from fl_chaincode.records import ChangedProfile, Participant
from fl_chaincode.state import key_range

R = TypeVar("R", bound=Record)


def find_record(reading: Snapshot, kind: type[R], *key: str | int) -> R | None:
    """Return the ledger record of this kind and key as a typed object; None if there is none."""
    value = reading.get(kind.key_of(*key))
    return None if value is None else _current(reading, decoded(kind, value))


def require_record(reading: Snapshot, kind: type[R], *key: str | int) -> R:
    """Return the ledger record of this kind and key as a typed object; raise `LedgerRefused` if there is none."""
    record = find_record(reading, kind, *key)
    if record is None:
        raise _unknown_record_error(kind, key)
    return record


def records_under(reading: Snapshot, kind: type[R], *beginning: str | int) -> Iterator[R]:
    """Yield the ledger records of one kind whose keys begin with the given parts, in the order of their keys."""
    return (_current(reading, decoded(kind, value)) for _, value in reading.scan(*key_range(kind, *beginning)))


def _current(reading: Snapshot, record: R) -> R:
    """Return a record as the contract's queries show it: a participant's with its newest profile."""
    if isinstance(record, Participant) and (profile := find_record(reading, ChangedProfile, record.msp_id)):
        return cast("R", profile.applied_to(record))
    return record


def find_json(reading: Snapshot, kind: type[Record], *key: str | int) -> dict[str, Any] | None:
    """Return the ledger record of this kind and key as a JSON object; None if there is none."""
    value = reading.get(kind.key_of(*key))
    return None if value is None else dict(json.loads(value))


def require_json(reading: Snapshot, kind: type[Record], *key: str | int) -> dict[str, Any]:
    """Return the ledger record of this kind and key as a JSON object; raise `LedgerRefused` if there is none."""
    record = find_json(reading, kind, *key)
    if record is None:
        raise _unknown_record_error(kind, key)
    return record


def _unknown_record_error(kind: type[Record], key: Iterable[str | int]) -> LedgerRefused:
    return LedgerRefused("FL-RECORD-UNKNOWN", f"there is no {kind.PREFIX} {' '.join(map(str, key))}")


def json_under(reading: Snapshot, kind: type[Record], *beginning: str | int) -> Iterator[dict[str, Any]]:
    """Yield, as JSON objects, the ledger records of one kind whose keys begin with the given parts, in key order."""
    for _, value in reading.scan(*key_range(kind, *beginning)):
        yield json.loads(value)
