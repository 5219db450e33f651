"""Transaction simulation: read from a snapshot, and record reads and writes without applying them.

A simulation never reads its own writes. Error texts are Fabric's (``core/ledger/kvledger/txmgmt/txmgr``),
because chaincode sees them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from types import TracebackType
from typing import Self

from fabric_protos.ledger.queryresult import kv_query_result_pb2
from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2
from fabric_protos.peer import chaincode_shim_pb2

from hlf.ledger.history import modifications
from hlf.ledger.rangequery import RangeQueryResults
from hlf.ledger.rwset import RWSetBuilder, hash_of
from hlf.ledger.statedb import Snapshot, VersionedValue

BATCH_SIZE = 100
"""How many results travel in one response."""

TOTAL_QUERY_LIMIT = 100_000
"""How many results one query returns at most (``ledger.state.totalQueryLimit`` of Fabric's sample configuration)."""


class SimulationError(Exception):
    """A transaction simulator cannot perform an operation, such as a write after a paginated query."""


class TxSimulator:
    """Simulate one transaction, with all the chaincodes that it calls.

    Args:
        snapshot: The state to read; closed with the simulator.
        tx_id: The transaction's id, for error messages.
    """

    def __init__(self, snapshot: Snapshot, tx_id: str) -> None:
        self._snapshot = snapshot
        self._tx_id = tx_id
        self._rwset = RWSetBuilder()
        self._ranges: list[_RangeQuery] = []
        self._wrote = False
        self._paginated = False
        self._computed = False
        self._closed = False

    @property
    def height(self) -> int:
        """The number of blocks in the ledger snapshot on which the transaction is simulated."""
        return self._snapshot.height

    def get_state(self, namespace: str, key: str) -> bytes | None:
        """Return a key's committed value or None, and record the read. The simulation's own writes are not visible."""
        self._raise_if_closed()
        entry = self._snapshot.state.get(namespace, key.encode())
        self._rwset.add_read(namespace, key, entry.version if entry else None)
        return entry.value if entry else None

    def get_states(self, namespace: str, keys: Sequence[str]) -> list[bytes | None]:
        """Return the committed values of several keys in order, with None for a missing key, and record the reads."""
        self._raise_if_closed()
        names = [key.encode() for key in keys]
        entries = self._snapshot.state.get_several(namespace, names)
        stored = [entries.get(name) for name in names]
        for key, entry in zip(keys, stored, strict=True):
            self._rwset.add_read(namespace, key, entry.version if entry else None)
        return [entry.value if entry else None for entry in stored]

    def put_state(self, namespace: str, key: str, value: bytes) -> None:
        """Record a write to a key in the transaction's write set. An empty value deletes the key.

        Raises:
            SimulationError: The transaction has made a paginated query, which rules out writes.
        """
        self._check_may_write()
        self._rwset.add_write(namespace, key, value)

    def del_state(self, namespace: str, key: str) -> None:
        """Record the deletion of a key in the transaction's write set."""
        self.put_state(namespace, key, b"")

    def get_state_by_range(self, namespace: str, start: str, end: str) -> ResultsIterator:
        """Return an iterator over the keys with start ≤ key < end and their values. An empty `end` is unbounded."""
        self._raise_if_closed()
        return self._start_range_query(namespace, start, end, None)

    def get_state_by_range_with_pagination(
        self, namespace: str, start: str, end: str, page_size: int, bookmark: str
    ) -> ResultsIterator:
        """Return an iterator over one page of a key range, from `bookmark` (the page's first key) or else from `start`.

        Raises:
            SimulationError: The transaction has already written a key, which rules out paginated queries.
        """
        self._raise_if_closed()
        if self._wrote:
            raise SimulationError(
                f"txid [{self._tx_id}]: unsuppored transaction. "
                "Paginated queries are supported only in a read-only transaction"
            )
        self._paginated = True
        limit = page_size if 0 < page_size < TOTAL_QUERY_LIMIT else TOTAL_QUERY_LIMIT
        return self._start_range_query(namespace, bookmark or start, end, limit)

    def get_history_for_key(self, namespace: str, key: str) -> ResultsIterator:
        """Return an iterator over all committed writes to a key, newest first.

        The query is not added to the read set, so a write that is committed later does not invalidate the transaction.
        """
        self._raise_if_closed()
        versions = modifications(self._snapshot, namespace, key)
        return ResultsIterator(each.SerializeToString() for each in versions)

    def get_private_data(self, namespace: str, collection: str, key: str) -> bytes | None:
        """Return a key's value from a private data collection or None, and record the read as a hash.

        Raises:
            SimulationError: This peer has only the value's hash.
        """
        self._raise_if_closed()
        hashed = self._read_private_value_hash(namespace, collection, key)
        entry = self._snapshot.state.get_private(namespace, collection, key.encode())
        if (hashed and hashed.version) != (entry and entry.version):
            raise SimulationError(f"private data matching public hash version is not available: [{key}]")
        return entry.value if entry else None

    def get_private_data_hash(self, namespace: str, collection: str, key: str) -> bytes | None:
        """Return the SHA-256 of a key's value in a private data collection, or None if the key has no value.

        Unlike the value itself, this hash may be read by every member of the channel.
        """
        self._raise_if_closed()
        entry = self._read_private_value_hash(namespace, collection, key)
        return entry.value if entry else None

    def put_private_data(self, namespace: str, collection: str, key: str, value: bytes) -> None:
        """Record a write to a private data collection. Only its hashes enter the public read/write set."""
        self._check_may_write()
        self._rwset.add_private_write(namespace, collection, key, value)

    def results(self) -> bytes:
        """Return the serialised read/write set of the simulated transaction. This may be called only once.

        Raises:
            SimulationError: This method was already called.
        """
        if self._computed:
            raise SimulationError("this function should only be called once on a transaction simulator instance")
        self._computed = True
        for query in self._ranges:
            self._rwset.add_range_query(query.namespace, query.info())
        return self._rwset.serialize()

    def private_results(self) -> bytes | None:
        """Return the transaction's private data writes as a serialised ``TxPvtReadWriteSet``, or None without any."""
        private = self._rwset.build_private()
        return private.SerializeToString() if private is not None else None

    def close(self) -> None:
        """End the simulation and release its ledger snapshot, which also ends open queries."""
        self._closed = True
        self._snapshot.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _start_range_query(self, namespace: str, start: str, end: str, limit: int | None) -> ResultsIterator:
        """Return an iterator over a key range, and track its results for the transaction's phantom read check."""
        query = _RangeQuery(self._snapshot, namespace, start, end)
        self._ranges.append(query)
        return ResultsIterator(query) if limit is None else ResultsIterator(query, limit, query.bookmark)

    def _read_private_value_hash(self, namespace: str, collection: str, key: str) -> VersionedValue | None:
        """Return the hash and version of a private data value or None, and record the read in the read set."""
        entry = self._snapshot.state.get(namespace, hash_of(key), collection)
        self._rwset.add_hashed_read(namespace, collection, key, entry.version if entry else None)
        return entry

    def _raise_if_closed(self) -> None:
        if self._closed:
            raise SimulationError("this instance should not be used after calling Done()")

    def _check_may_write(self) -> None:
        """Check that the simulated transaction may write a key, and record that it has made a write.

        Raises:
            SimulationError: The simulation is closed, or has run a paginated query, which rules out writes.
        """
        self._raise_if_closed()
        if self._paginated:
            raise SimulationError(
                f"txid [{self._tx_id}]: unsuppored transaction. "
                "Transaction has already performed a paginated query. Writes are not allowed"
            )
        self._wrote = True


class _RangeQuery:
    """An iterator over a world state key range, which yields each key and value as a serialised `KV` message.

    It records the keys and versions that it has yielded, for the transaction's phantom read check.
    """

    def __init__(self, snapshot: Snapshot, namespace: str, start: str, end: str) -> None:
        self.namespace = namespace
        self._items = snapshot.range(namespace, start, end)
        self._end = end
        self._results = RangeQueryResults()
        self._info = kv_rwset_pb2.RangeQueryInfo(start_key=start)

    def __iter__(self) -> Iterator[bytes]:
        return self

    def __next__(self) -> bytes:
        try:
            key, (value, version) = next(self._items)
        except StopIteration:
            self._info.itr_exhausted = True
            self._info.end_key = self._end
            raise
        self._results.add(key, version)
        # The caller may stop here, so the phantom check covers the range only up to this key.
        self._info.end_key = key
        kv: bytes = kv_query_result_pb2.KV(namespace=self.namespace, key=key, value=value).SerializeToString()
        return kv

    def bookmark(self) -> str:
        """Return the key at which a paginated query's next page starts, or "" if there are no more results.

        That key is not added to the transaction's read set.
        """
        key, _ = next(self._items, ("", None))
        return key

    def info(self) -> kv_rwset_pb2.RangeQueryInfo:
        """Return the ``RangeQueryInfo`` with which a validator checks for phantom reads."""
        reads, summary = self._results.done()
        if reads:
            self._info.raw_reads.kv_reads.extend(reads)
        elif summary is not None:
            self._info.reads_merkle_hashes.CopyFrom(summary)
        return self._info


class ResultsIterator:
    """An iterator that splits a ledger query's results into batches, which the peer sends to the chaincode in turn.

    For an ordinary query, the iterator reads one result ahead, to know whether more results follow. A paginated query
    gives a single response, which includes the bookmark of the next page.

    Args:
        results: Serialised results.
        limit: Maximum total number of results to return.
        bookmark: Function that returns the next page's start key. None if the query is not paginated.
    """

    def __init__(
        self, results: Iterator[bytes], limit: int = TOTAL_QUERY_LIMIT, bookmark: Callable[[], str] | None = None
    ) -> None:
        self._results = results
        self._limit = limit
        self._bookmark = bookmark
        self._pending: list[bytes] = []
        self._count = 0

    def respond(self, iterator_id: str) -> chaincode_shim_pb2.QueryResponse:
        """Return the next batch of a query's results as a `QueryResponse` for the chaincode."""
        has_more = self._buffer_next_batch()
        batch, self._pending = self._pending, []
        if has_more:
            self._pending.append(batch.pop())
        response = chaincode_shim_pb2.QueryResponse(
            results=[chaincode_shim_pb2.QueryResultBytes(resultBytes=each) for each in batch],
            has_more=has_more,
            id=iterator_id,
        )
        if self._bookmark is not None:
            metadata = chaincode_shim_pb2.QueryResponseMetadata(
                fetched_records_count=self._count, bookmark=self._bookmark()
            )
            response.metadata = metadata.SerializeToString()
        return response

    def close(self) -> None:
        """Discard the query's remaining results. Those already read stay in the transaction's read set."""
        self._results = iter(())
        self._pending = []

    def _buffer_next_batch(self) -> bool:
        """Read the next batch of a query's results into the buffer, and return whether more will follow that batch.

        One result beyond the batch size is read, to find that out. A paginated query buffers its whole page at once.
        """
        while self._count < self._limit:
            result = next(self._results, None)
            if result is None:
                return False
            self._count += 1
            self._pending.append(result)
            if self._bookmark is None and len(self._pending) > BATCH_SIZE:
                return True
        return False
