"""Prepare a block for commit: find MVCC conflicts and collect the valid transactions' writes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from fabric_protos.common import common_pb2
from fabric_protos.peer import transaction_pb2

from hlf.ledger import mvcc
from hlf.ledger.blockstore import TxStatus
from hlf.ledger.rwset import Height, TxRWSet, parse_private
from hlf.ledger.statedb import StateDB, Update, UpdateBatch
from hlf.protoutil import MalformedMessage, unpack_envelope, unpack_transaction

_VALID = int(transaction_pb2.VALID)


@dataclass(frozen=True)
class PreparedBatch:
    """The validation statuses, state updates and history entries that committing one block adds to the ledger.

    Attributes:
        statuses: The final validation status of each transaction, in order.
        updates: The changes to the world state.
        history: The namespace, key and version (block and transaction number) of every valid write.
        rwsets: The valid transactions' read/write sets, by position in the block.
    """

    statuses: tuple[TxStatus, ...]
    updates: UpdateBatch
    history: list[tuple[str, bytes, Height]]
    rwsets: dict[int, TxRWSet]


def prepare_batch(
    block: common_pb2.Block, codes: Sequence[int], state: StateDB, *, find_conflicts: bool = True
) -> PreparedBatch:
    """Check a block's transactions for read conflicts in order, and collect the writes of the valid ones.

    Args:
        block: The block.
        codes: Each transaction's validation code so far.
        state: World state before the block.
        find_conflicts: Whether to run the MVCC check. False if `codes` already include its results.
    """
    number = block.header.number
    statuses = []
    batch = PreparedBatch((), UpdateBatch(), [], {})
    for index, (envelope, given) in enumerate(zip(block.data.data, codes, strict=True)):
        code = given
        tx_id, rwset = _parse_transaction(envelope, valid=given == _VALID)
        if rwset is not None:
            if find_conflicts:
                code = mvcc.validate(rwset, state, batch.updates)
            if code == _VALID:
                height = Height(number, index)
                mvcc.apply_writes(rwset, height, batch.updates)
                batch.rwsets[index] = rwset
                for part in rwset.namespaces:
                    batch.history.extend((part.namespace, write.key.encode(), height) for write in part.kv.writes)
        statuses.append(TxStatus(tx_id, number, index, code))
    return PreparedBatch(tuple(statuses), batch.updates, batch.history, batch.rwsets)


def private_updates(rwset: TxRWSet, data: bytes, height: Height) -> Iterator[tuple[str, str, bytes, Update]]:
    """Yield (namespace, collection, key, update) for each of a transaction's writes to private data collections.

    `data` holds the plaintext writes as a serialised `TxPvtReadWriteSet`. A collection's writes are skipped unless
    their hash matches the one in the transaction's public read/write set. `height` becomes their version.
    """
    private = parse_private(data)
    for part in rwset.namespaces:
        for collection in part.collections:
            written = private.get((part.namespace, collection.name))
            if written is not None and written.hash == collection.private_hash:
                for write in written.kv.writes:
                    update = Update(write.value or None, height)
                    yield part.namespace, collection.name, write.key.encode(), update


def _parse_transaction(envelope: bytes, *, valid: bool) -> tuple[str, TxRWSet | None]:
    """Parse a transaction's envelope, and return (transaction ID, read/write set).

    The read/write set is None unless this is a valid endorser transaction. The ID is "" if an invalid transaction
    cannot be parsed.
    """
    try:
        unpacked = unpack_envelope(envelope)
        tx_id: str = unpacked.channel_header.tx_id
        if not valid or unpacked.channel_header.type != common_pb2.ENDORSER_TRANSACTION:
            return tx_id, None
        return tx_id, TxRWSet.parse(unpack_transaction(unpacked.payload.data).chaincode_action.results)
    except MalformedMessage:
        if valid:
            raise
        return "", None
