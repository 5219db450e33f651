"""Say what was changed in an export that fails its checks, and in which round.

A hash or a signature shows only that bytes were changed. A changed record is identified by executing its transaction
again, and a changed blob by looking up its digest on the ledger.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from fabric_fl.audit.finding import Finding
from fabric_fl.audit.rebuilt_state import SnapshotState
from fabric_fl.audit.reexecute import describe_deviation, written_values
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from fl_chaincode.record_types import KINDS
from fl_chaincode.records import Model, Reveal, Round
from hlf.ledger.rwset import RWSetError, TxRWSet
from hlf.protoutil import MalformedMessage, unpack_envelope, unpack_transaction

CHANGED = "changed"
_MAX_VALUE_LENGTH = 80  # characters; enough for a digest


def changed_records(state: SnapshotState, envelope: bytes, level: int) -> list[Finding]:
    """Return a finding for each record that a transaction writes with another value than the contract computes.

    Args:
        state: The contract's state before the transaction's block.
        envelope: The transaction, which may be malformed.
        level: The highest level of the rules that earlier transactions have shown.
    """
    try:
        unpacked = unpack_envelope(envelope)
        call = unpack_transaction(unpacked.payload.data)
        invoked, rwset = call.chaincode_action.chaincode_id.name, TxRWSet.parse(call.chaincode_action.results)
    except (MalformedMessage, RWSetError):
        return []
    describe_deviation(state, invoked, unpacked.signature_header.creator, call.spec.input.args, rwset, level)
    written = written_values(rwset, state.chaincode)
    round_ = next(filter(None, map(_round_of, state.writes)), "")
    return [
        Finding(CHANGED, None, difference, _round_of(key) or round_)
        for key, computed in state.writes.items()
        if key in written and (difference := _first_difference(key, written[key], computed))
    ]


def changed_blob(ledger: FLLedger, task: str, digest: str) -> list[Finding]:
    """Return findings that name the task's updates and models with this digest, whose blob has other bytes."""
    try:
        updates, models = list(ledger.records(Reveal, {"task": task})), list(ledger.records(Model, {"task": task}))
    except FabricFLError:
        return []  # Malformed records are reported when the rounds are recomputed.
    blobs = [(each.round, f"the update of {each.participant}") for each in updates if each.digest == digest]
    blobs += [(each.round, f"model {each.j}") for each in models if each.digest == digest]
    blobs += [(each.round, f"the optimiser's state of model {each.j}") for each in models if each.state == digest]
    return [
        Finding(CHANGED, None, f"{what} is not the one that the ledger records", _place(task, number))
        for number, what in blobs
    ]


def _place(task: str, number: int | None) -> str:
    return f"round {number} of {task}" if number else task


def _round_of(key: str) -> str:
    """Return the round to which a ledger key belongs, as in "round 3 of digits"; "" if it names none."""
    prefix, *parts = key.split("/")
    kind = KINDS.get(prefix)
    fields = dict(zip(kind.KEY, parts, strict=False)) if kind else {}
    number = fields.get("number" if kind is Round else "round")
    return _place(fields["task"], int(number)) if number and "task" in fields else ""


def _first_difference(key: str, written: bytes | None, computed: bytes | None) -> str:
    """Describe the first field in which two versions of a record differ; "" if they are equal, or are not JSON."""
    try:
        actual, expected = (dict(_fields(json.loads(value or b"null"))) for value in (written, computed))
    except (ValueError, RecursionError):
        return ""
    prefix, *parts = key.split("/")
    record = f"the {prefix}" if len(parts) == 2 and _round_of(key) else key  # The finding's place names the round.
    for field in {**expected, **actual}:
        if actual.get(field) != expected.get(field):
            is_, should_be = (values.get(field, "absent")[:_MAX_VALUE_LENGTH] for values in (actual, expected))
            return f"{'.'.join(field) or 'the value'} in {record} is {is_}, but the contract computes {should_be}"
    return ""


def _fields(value: Any, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield the path and the JSON text of each value in nested objects."""
    if isinstance(value, Mapping):
        for name, part in value.items():
            yield from _fields(part, (*path, name))
    else:
        yield path, json.dumps(value)
