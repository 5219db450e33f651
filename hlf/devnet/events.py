"""Extract chaincode events from blocks, and build filtered blocks."""

from __future__ import annotations

from collections.abc import Iterator

from fabric_protos.common import common_pb2
from fabric_protos.peer import chaincode_event_pb2, events_pb2, transaction_pb2

from hlf.protoutil import (
    TRANSACTIONS_FILTER,
    MalformedMessage,
    UnpackedEnvelope,
    unmarshal,
    unpack_envelope,
    unpack_transaction,
)


def chaincode_events(block: common_pb2.Block) -> Iterator[chaincode_event_pb2.ChaincodeEvent]:
    """Yield the chaincode events that a block's valid transactions emitted, in the order of the transactions."""
    for envelope, code in _parsable_transactions(block):
        if code == transaction_pb2.VALID and envelope.channel_header.type == common_pb2.ENDORSER_TRANSACTION:
            event = _chaincode_event_of(envelope)
            if event is not None and event.event_name and event.tx_id:
                yield event


def filtered_block(block: common_pb2.Block) -> events_pb2.FilteredBlock:
    """Convert a block to a `FilteredBlock`, which keeps only transaction IDs, validation codes and event names."""
    filtered = events_pb2.FilteredBlock(number=block.header.number)
    for envelope, code in _parsable_transactions(block):
        header = envelope.channel_header
        filtered.channel_id = header.channel_id
        transaction = filtered.filtered_transactions.add(txid=header.tx_id, type=header.type, tx_validation_code=code)
        if header.type == common_pb2.ENDORSER_TRANSACTION:
            transaction.transaction_actions.SetInParent()
            event = _chaincode_event_of(envelope)
            if event is not None:
                event.ClearField("payload")
                transaction.transaction_actions.chaincode_actions.add(chaincode_event=event)
    return filtered


def _parsable_transactions(block: common_pb2.Block) -> Iterator[tuple[UnpackedEnvelope, int]]:
    """Yield each parsable envelope with its validation code. In a block without codes, all count as VALID (0)."""
    flags = block.metadata.metadata[TRANSACTIONS_FILTER]
    for data, code in zip(block.data.data, flags or bytes(len(block.data.data)), strict=True):
        try:
            yield unpack_envelope(data), code
        except MalformedMessage:
            continue


def _chaincode_event_of(envelope: UnpackedEnvelope) -> chaincode_event_pb2.ChaincodeEvent | None:
    try:
        action = unpack_transaction(envelope.payload.data).chaincode_action
        event = unmarshal(chaincode_event_pb2.ChaincodeEvent, action.events)
    except MalformedMessage:
        return None
    return event if event.chaincode_id else None
