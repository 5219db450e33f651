"""List the past values of a ledger key, with the transaction that wrote each."""

from __future__ import annotations

from collections.abc import Iterator

from fabric_protos.common import common_pb2
from fabric_protos.ledger.queryresult import kv_query_result_pb2

from hlf.ledger.rwset import TxRWSet, is_delete
from hlf.ledger.statedb import Snapshot
from hlf.protoutil import unpack_envelope, unpack_transaction


def modifications(snapshot: Snapshot, namespace: str, key: str) -> Iterator[kv_query_result_pb2.KeyModification]:
    """Yield a ``KeyModification`` for each valid transaction that wrote the key, newest first.

    The history index only locates the transactions. Each value and timestamp is read from the transaction itself.
    """
    number, envelopes = -1, []
    for height in snapshot.history.newest_first(namespace, key.encode()):
        if height.block != number:
            data = snapshot.block_data(height.block)
            if data is None:
                raise LookupError(f"block {height.block} is not in the ledger")
            number, envelopes = height.block, common_pb2.Block.FromString(data).data.data
        envelope = unpack_envelope(envelopes[height.tx])
        action = unpack_transaction(envelope.payload.data).chaincode_action
        write = next(
            write
            for part in TxRWSet.parse(action.results).namespaces
            if part.namespace == namespace
            for write in part.kv.writes
            if write.key == key
        )
        yield kv_query_result_pb2.KeyModification(
            tx_id=envelope.channel_header.tx_id,
            value=write.value,
            timestamp=envelope.channel_header.timestamp,
            is_delete=is_delete(write),
        )
