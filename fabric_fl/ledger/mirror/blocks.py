"""Extract a block's valid chaincode calls, with their signers and writes, for the local SQLite copy of the ledger."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from fabric_protos.common import common_pb2
from fabric_protos.peer import chaincode_event_pb2, transaction_pb2

from fl_chaincode import canonical
from fl_chaincode.errors import FLError
from hlf.channel.configvalidator import is_configuration
from hlf.identity import Identity, InvalidIdentity
from hlf.ledger.rwset import TxRWSet, is_delete
from hlf.protoutil import (
    TRANSACTIONS_FILTER,
    UnpackedEnvelope,
    block_header_hash,
    unmarshal,
    unpack_envelope,
    unpack_transaction,
)


@dataclass(frozen=True)
class Call:
    """A valid call of the contract that wrote something.

    Attributes:
        transaction: The transaction's ID.
        function: The contract function, such as ``updates:Submit``.
        msp_id: The caller's organisation.
        name: The common name in the caller's certificate.
        endorsers: MSP ids of the organisations whose peers signed the result.
        time_ms: The client's unverified timestamp, in milliseconds since 1970.
        task: The ID of the task that the call concerns, if any.
        round: The number of the round that the call concerns, if any.
        writes: The written values by key; None for a deletion.
        event: The payload of the call's chaincode event.
    """

    transaction: str
    function: str
    msp_id: str
    name: str
    endorsers: tuple[str, ...]
    time_ms: int
    task: str | None
    round: int | None
    writes: dict[str, bytes | None]
    event: bytes = b""


@dataclass(frozen=True)
class CopiedBlock:
    """The parts of a Fabric block that are stored in the local SQLite copy of the ledger.

    Attributes:
        hash: The hash of the block's header.
        previous: The hash of the block before it.
        configuration: The serialised block if it is a configuration block; otherwise None.
    """

    number: int
    hash: bytes
    previous: bytes
    calls: tuple[Call, ...]
    configuration: bytes | None = None


def read_block(block: common_pb2.Block, chaincode: str) -> CopiedBlock:
    """Parse a Fabric block into its hashes and the valid transactions that wrote to one chaincode's state.

    Raises:
        MalformedMessage: A valid transaction cannot be read.
    """
    flags = block.metadata.metadata[TRANSACTIONS_FILTER]
    configures = is_configuration(block)
    calls: list[Call] = []
    if not configures:
        for data, code in zip(block.data.data, flags, strict=False):
            if code == transaction_pb2.VALID:
                envelope = unpack_envelope(data)
                if envelope.channel_header.type == common_pb2.ENDORSER_TRANSACTION:
                    calls += _parse_writing_call(envelope, chaincode)
    return CopiedBlock(
        number=block.header.number,
        hash=block_header_hash(block.header),
        previous=block.header.previous_hash,
        calls=tuple(calls),
        configuration=block.SerializeToString() if configures else None,
    )


def _parse_writing_call(envelope: UnpackedEnvelope, chaincode: str) -> Iterable[Call]:
    """Yield the signer, endorsers and writes of a transaction, or nothing if it did not write to this chaincode."""
    transaction = unpack_transaction(envelope.payload.data)
    action = transaction.chaincode_action
    writes = {
        write.key: None if is_delete(write) else write.value
        for part in TxRWSet.parse(action.results).namespaces
        if part.namespace == chaincode
        for write in part.kv.writes
    }
    if not writes:
        return
    event = unmarshal(chaincode_event_pb2.ChaincodeEvent, action.events)
    about = _event_subject(event.payload)
    time = envelope.channel_header.timestamp
    creator = _msp_id_and_common_name(envelope.signature_header.creator)
    yield Call(
        transaction=envelope.channel_header.tx_id,
        function=event.event_name,
        msp_id=creator[0],
        name=creator[1],
        endorsers=tuple(
            sorted({_msp_id_and_common_name(endorsement.endorser)[0] for endorsement in transaction.endorsements})
        ),
        time_ms=time.seconds * 1000 + time.nanos // 1_000_000,
        task=about.get("task"),
        round=about.get("round"),
        writes=writes,
        event=event.payload,
    )


def _event_subject(payload: bytes) -> dict[str, Any]:
    """Decode a chaincode event's payload, which names a task and round. An unreadable payload gives an empty dict."""
    try:
        value = canonical.decode(payload) if payload else {}
    except FLError:
        return {}
    return value if isinstance(value, dict) else {}


def _msp_id_and_common_name(serialized: bytes) -> tuple[str, str]:
    """Return the MSP ID and common name of a serialized identity, or two empty strings if it cannot be parsed.

    The certificate is not validated, because the channel has done that already.
    """
    try:
        identity = Identity.deserialize(serialized)
    except InvalidIdentity:
        return "", ""
    return identity.msp_id, identity.common_name
