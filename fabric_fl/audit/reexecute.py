"""Re-execute a valid transaction, and compare its read/write set with what the contract produces.

Colluding endorsers can sign any read/write set. So the writes must equal those of the call, re-executed on the state
before the block. The read set must also hold every key that the call reads, because a peer checks only recorded reads
for conflicts with earlier transactions of the block. Omitting them would allow double spending within one block.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence

from fabric_fl.audit.rebuilt_state import SnapshotState
from fl_chaincode.caller import Caller
from fl_chaincode.dispatching import dispatch
from fl_chaincode.errors import FLError
from fl_chaincode.function_spec import Query, Write
from fl_chaincode.levels import signed_level
from fl_chaincode.records import Consortium, Outsider
from fl_chaincode.routes import FUNCTIONS
from hlf.ledger.rwset import NsRWSet, TxRWSet, is_delete

_log = logging.getLogger(__name__)


def endorsed_level(chaincode: str, invoked: str, args: Sequence[bytes], rwset: TxRWSet) -> int:
    """Return the level of the contract's rules that a transaction's endorsers have signed; 0 if it shows none."""
    function = args[0].decode(errors="replace") if args else ""
    # A query reads any key that its caller names, so a single member could make it show any level.
    if invoked != chaincode or not (isinstance(FUNCTIONS.get(function), Write) or written_values(rwset, chaincode)):
        return 0
    return signed_level(read.key for part in rwset.namespaces if part.namespace == chaincode for read in part.kv.reads)


def describe_deviation(
    state: SnapshotState, invoked: str, creator: bytes, args: Sequence[bytes], rwset: TxRWSet, level: int = 0
) -> str | None:
    """Return a description of how a transaction's read/write set deviates from the contract, or None if it does not.

    Args:
        state: The contract's state before the block.
        invoked: The chaincode that was called.
        creator: Serialised identity of the caller.
        args: Function name and arguments of the call.
        rwset: Read/write set that the endorsers signed.
        level: The highest level of the rules that earlier transactions have shown. Endorsers cannot go below it.
    """
    own = [part for part in rwset.namespaces if part.namespace == state.chaincode]
    if invoked != state.chaincode:
        if any(map(_has_writes, own)):
            return f"{invoked} was called, and wrote what only the contract may write: {_format_written_keys(own)}"
        return None
    if elsewhere := [part.namespace for part in rwset.namespaces if part not in own and _has_writes(part)]:
        return f"the contract was called, and {', '.join(elsewhere)} was written, which it never writes"
    if any(part.writes_metadata or part.collections for part in own):
        return "the contract was called, and wrote metadata or private data, which it never writes"
    level = max(level, endorsed_level(state.chaincode, invoked, args, rwset))
    return _compare_execution(state, creator, args, own, written_values(rwset, state.chaincode), level)


def written_values(rwset: TxRWSet, chaincode: str) -> dict[str, bytes | None]:
    """Return the values that a transaction writes to a chaincode's keys; None for a deletion."""
    writes = (write for part in rwset.namespaces if part.namespace == chaincode for write in part.kv.writes)
    return {write.key: None if is_delete(write) else write.value for write in writes}


def _compare_execution(
    state: SnapshotState,
    creator: bytes,
    args: Sequence[bytes],
    parts: Sequence[NsRWSet],
    signed: Mapping[str, bytes | None],
    level: int,
) -> str | None:
    """Re-execute a contract call, and describe how the endorsed read/write set differs; None if it does not."""
    function = "a call that is not text"
    try:
        function, *arguments = (argument.decode() for argument in args)
        # a query's result is not on the ledger, so it need not be executed
        if isinstance(FUNCTIONS.get(function), Query):
            return f"{function} only reads, and wrote {', '.join(sorted(signed))}" if signed else None
        caller = Caller.from_creator(creator)
        dispatch(state, caller, function, arguments, _configured_members(caller, signed), level=level)
    except (FLError, ValueError) as refusal:
        return f"the contract refuses {function}: {refusal}" if signed else None
    except Exception as crash:  # noqa: BLE001 -- forged records can cause any error
        _log.info("%s could not be executed", function, exc_info=True)
        return f"the contract cannot execute {function} on the records before it: {crash!r}" if signed else None
    if state.writes != signed:
        keys = sorted(key for key in {*signed, *state.writes} if signed.get(key) != state.writes.get(key))
        return f"{function} wrote what the contract does not write there: {', '.join(keys)}"
    # Concurrency control checks versions and earlier writes in the block, but only for recorded reads. Functions that
    # write make point reads only, and the reads of a call that writes nothing do not matter.
    recorded = {read.key for part in parts for read in part.kv.reads}
    unread = sorted(state.reads - recorded) if signed else []
    if unread:
        return f"{function} was signed without the keys that the contract reads for it: {', '.join(unread)}"
    return None


def _has_writes(part: NsRWSet) -> bool:
    return part.writes_something or part.writes_metadata


def _format_written_keys(parts: Sequence[NsRWSet]) -> str:
    return ", ".join(write.key for part in parts for write in part.kv.writes) or "metadata or private data"


def _configured_members(caller: Caller, signed: Mapping[str, bytes | None]) -> Sequence[str]:
    """Return a list of founders with which the endorsers get these writes. Their own lists are not on the ledger."""
    if written := signed.get(Consortium.key_of()):
        return Consortium.decode(written).organisations
    other = "B" if caller.msp_id == "A" else "A"
    return (other,) if Outsider.key_of(caller.msp_id) in signed else (caller.msp_id,)
