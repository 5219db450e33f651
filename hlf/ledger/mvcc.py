"""Multi-version concurrency control (MVCC): detect read conflicts and phantom reads at commit.

A transaction's reads are compared with the committed state, overlaid with the writes of earlier valid transactions in
the same block.

References:
    Fabric, ``core/ledger/kvledger/txmgmt/validation``.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator

from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2
from fabric_protos.peer import transaction_pb2

from hlf.ledger.rangequery import RangeQueryResults
from hlf.ledger.rwset import CollectionRWSet, Height, TxRWSet, is_delete, version_of
from hlf.ledger.statedb import PUBLIC, StateDB, Update, UpdateBatch

_HASH_OF_NOTHING = hashlib.sha256(b"").digest()  # Writing an empty value deletes the key.


def validate(rwset: TxRWSet, state: StateDB, updates: UpdateBatch) -> int:
    """Check a transaction's reads for conflicts, and return VALID, MVCC_READ_CONFLICT or PHANTOM_READ_CONFLICT."""
    for part in rwset.namespaces:
        if not validate_reads(part.namespace, part.kv.reads, state, updates):
            return int(transaction_pb2.MVCC_READ_CONFLICT)
        if not validate_range_queries(part.namespace, part.kv.range_queries_info, state, updates):
            return int(transaction_pb2.PHANTOM_READ_CONFLICT)
        if not all(_validate_hashed_reads(part.namespace, each, state, updates) for each in part.collections):
            return int(transaction_pb2.MVCC_READ_CONFLICT)
    return int(transaction_pb2.VALID)


def validate_reads(namespace: str, reads: Iterable[kv_rwset_pb2.KVRead], state: StateDB, updates: UpdateBatch) -> bool:
    """Return whether a transaction passes the MVCC check: each key that it read still has the version that it read.

    A key written earlier in the same block is always a conflict, because the transaction cannot have seen that write.
    """
    for read in reads:
        key = read.key.encode()
        if updates.get(namespace, PUBLIC, key) or state.version(namespace, key) != version_of(read):
            return False
    return True


def validate_range_queries(
    namespace: str, queries: Iterable[kv_rwset_pb2.RangeQueryInfo], state: StateDB, updates: UpdateBatch
) -> bool:
    """Return whether repeating a transaction's range queries gives the same keys and versions: Fabric's phantom check.

    The queries run on the world state together with `updates`, the writes of earlier transactions in the same block.
    """
    return all(_validate_range_query(namespace, query, state, updates) for query in queries)


def apply_writes(rwset: TxRWSet, height: Height, updates: UpdateBatch) -> None:
    """Add a valid transaction's writes to `updates`, its block's pending writes. Keys' metadata are not kept."""
    for part in rwset.namespaces:
        for write in part.kv.writes:
            update = Update(None if is_delete(write) else write.value, height)
            updates.put(part.namespace, PUBLIC, write.key.encode(), update)
        for collection in part.collections:
            for hashed in collection.hashed.hashed_writes:
                is_gone = hashed.is_delete or hashed.value_hash in (b"", _HASH_OF_NOTHING)
                update = Update(None if is_gone else hashed.value_hash, height)
                updates.put(part.namespace, collection.name, hashed.key_hash, update)


def _validate_hashed_reads(namespace: str, collection: CollectionRWSet, state: StateDB, updates: UpdateBatch) -> bool:
    """Return whether every private data key that a transaction read still has the version that it read."""
    for read in collection.hashed.hashed_reads:
        if updates.get(namespace, collection.name, read.key_hash) is not None:
            return False
        if state.version(namespace, read.key_hash, collection.name) != version_of(read):
            return False
    return True


def _validate_range_query(
    namespace: str, query: kv_rwset_pb2.RangeQueryInfo, state: StateDB, updates: UpdateBatch
) -> bool:
    # If the chaincode stopped reading early, `end_key` is the last key that it read, so the range includes that key.
    current = _current_range(
        namespace, query.start_key.encode(), query.end_key.encode(), state, updates, not query.itr_exhausted
    )
    if query.HasField("reads_merkle_hashes"):
        return _matches_merkle_summary(query.reads_merkle_hashes, current)
    for read in query.raw_reads.kv_reads:
        if next(current, None) != (read.key.encode(), version_of(read)):
            return False
    return next(current, None) is None


def _matches_merkle_summary(
    expected: kv_rwset_pb2.QueryReadsMerkleSummary, current: Iterator[tuple[bytes, Height]]
) -> bool:
    """Return whether a key range's current keys and versions hash to the Merkle summary that a query recorded."""
    if expected.max_degree < 2:
        return False  # A Merkle tree needs a degree of at least 2.
    results = RangeQueryResults(expected.max_degree)
    for key, version in current:
        results.add(key.decode(), version)
    _, summary = results.done()
    return bool(summary == expected)


def _current_range(
    namespace: str, start: bytes, end: bytes, state: StateDB, updates: UpdateBatch, include_end: bool
) -> Iterator[tuple[bytes, Height]]:
    """Yield the keys and versions of a world state range in order, including the current block's pending writes."""
    for key, update in _range_with_pending_writes(namespace, start, end, state, updates):
        if update.value is not None:
            yield key, update.version
    if include_end:
        last: Update | Height | None = updates.get(namespace, PUBLIC, end) or state.version(namespace, end)
        if isinstance(last, Update):
            last = last.version if last.value is not None else None
        if last is not None:
            yield end, last


def _range_with_pending_writes(
    namespace: str, start: bytes, end: bytes, state: StateDB, updates: UpdateBatch
) -> Iterator[tuple[bytes, Update]]:
    """Yield a range's committed entries merged in key order with the block's pending writes, which take precedence."""
    committed = state.range(namespace, start, end)
    stored = next(committed, None)
    for key, update in updates.range(namespace, start, end):
        while stored is not None and stored[0] < key:
            yield stored[0], Update(*stored[1])
            stored = next(committed, None)
        if stored is not None and stored[0] == key:
            stored = next(committed, None)
        yield key, update
    while stored is not None:
        yield stored[0], Update(*stored[1])
        stored = next(committed, None)
