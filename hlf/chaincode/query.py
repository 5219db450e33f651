"""The results of range, rich and history queries: batched iterators and pages."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from types import TracebackType
from typing import Any, Generic, TypeVar

from fabric_protos.ledger.queryresult import kv_query_result_pb2
from fabric_protos.peer import chaincode_shim_pb2

from hlf.chaincode.message import ChaincodeMessage
from hlf.chaincode.proposal import nanoseconds
from hlf.chaincode.transaction import Transaction

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class KV:
    """A key and the value that is committed under it."""

    key: str
    value: bytes

    @classmethod
    def parse(cls, serialized: bytes) -> "KV":
        """Decode the key and value of one query result from its protobuf bytes."""
        message = kv_query_result_pb2.KV.FromString(serialized)
        return cls(message.key, message.value)


@dataclass(frozen=True, slots=True)
class KeyModification:
    """One entry in a ledger key's history: a committed write or deletion.

    Attributes:
        tx_id: The ID of the transaction that wrote or deleted the key.
        value: The value written; empty for a deletion.
        timestamp: The time of the transaction's proposal according to its client, in nanoseconds since 1970.
        is_delete: Whether the transaction deleted the key.
    """

    tx_id: str
    value: bytes
    timestamp: int
    is_delete: bool

    @classmethod
    def parse(cls, serialized: bytes) -> "KeyModification":
        """Decode one entry of a key's history from its protobuf bytes."""
        message = kv_query_result_pb2.KeyModification.FromString(serialized)
        return cls(message.tx_id, message.value, nanoseconds(message.timestamp), message.is_delete)


@dataclass(frozen=True, slots=True)
class Page:
    """One page of the results of a paginated ledger query.

    Attributes:
        results: The page's keys and values, in key order.
        bookmark: The bookmark with which to request the next page, or "" if this is the last page.
    """

    results: list[KV]
    bookmark: str


class Results(Iterator[T], Generic[T]):
    """An iterator over a ledger query's results, which it fetches from the peer in batches.

    To stop early, call `close` or use it in a `with` statement. From the second batch on, the next batch is prefetched.
    """

    _batch: Iterator[Any]  # protos.QueryResultBytes
    _has_more: bool
    _id: str

    def __init__(self, transaction: Transaction, payload: bytes, parse: Callable[[bytes], T]) -> None:
        self._transaction = transaction
        self._parse = parse
        self._prefetched: Callable[[], bytes] | None = None
        self._load_batch(payload)

    def __next__(self) -> T:
        while (result := next(self._batch, None)) is None:
            if not self._has_more:
                raise StopIteration
            answer, self._prefetched = self._prefetched or self._request_next_batch(), None
            self._has_more = False  # if this request fails, the peer has dropped the query
            self._load_batch(answer())
            if self._has_more:
                self._prefetched = self._request_next_batch()
        return self._parse(result.resultBytes)

    def __enter__(self) -> "Results[T]":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close the query on the peer, discarding unread results. The end of the transaction does the same."""
        if self._prefetched is not None and not self._transaction.is_over:
            answer, self._prefetched = self._prefetched, None
            self._load_batch(answer())
        self._batch = iter(())
        if self._has_more and not self._transaction.is_over:
            self._has_more = False
            request = chaincode_shim_pb2.QueryStateClose(id=self._id).SerializeToString()
            self._transaction.request(ChaincodeMessage.QUERY_STATE_CLOSE, request)

    def _request_next_batch(self) -> Callable[[], bytes]:
        """Ask the peer for a query's next batch of results, and return a function that waits for the reply."""
        request = chaincode_shim_pb2.QueryStateNext(id=self._id).SerializeToString()
        return self._transaction.begin(ChaincodeMessage.QUERY_STATE_NEXT, request)

    def _load_batch(self, payload: bytes) -> None:
        """Decode the peer's `QueryResponse`, and make its results the next ones that this iterator yields."""
        response = chaincode_shim_pb2.QueryResponse.FromString(payload)
        self._batch = iter(response.results)
        self._has_more = response.has_more
        self._id = response.id


def parse_page(payload: bytes) -> Page:
    """Decode the peer's response to a paginated query into its key-value pairs and the next page's bookmark."""
    response = chaincode_shim_pb2.QueryResponse.FromString(payload)
    metadata = chaincode_shim_pb2.QueryResponseMetadata.FromString(response.metadata)
    return Page([KV.parse(result.resultBytes) for result in response.results], metadata.bookmark)
