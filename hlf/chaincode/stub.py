"""The chaincode stub: a transaction's arguments and client identity, and its reads and writes of the ledger."""

from collections.abc import Mapping, Sequence
from functools import cached_property

from fabric_protos.peer import chaincode_event_pb2, chaincode_pb2, chaincode_shim_pb2

from hlf.chaincode import keys
from hlf.chaincode.errors import InvalidArgumentError, PeerError
from hlf.chaincode.features import QUERY_ONLY_DECORATION, PeerFeatures
from hlf.chaincode.identity import ClientIdentity
from hlf.chaincode.message import ChaincodeMessage, Message
from hlf.chaincode.proposal import Proposal
from hlf.chaincode.query import KV, KeyModification, Page, Results, parse_page
from hlf.chaincode.response import Response
from hlf.chaincode.transaction import Transaction
from hlf.chaincode.unsupported import Unsupported
from hlf.chaincode.writes import WriteBuffer


class Stub(Unsupported):
    """The object through which a chaincode gets one transaction's arguments, and reads and writes the ledger.

    Every read blocks until the peer answers. It returns committed data, never this transaction's own writes, which are
    sent only when the chaincode returns success. Any read may raise `PeerError` or `StreamClosedError`; the chaincode
    should not catch them.

    Attributes:
        channel_id: The channel's name.
        tx_id: The transaction's id.
        args: The arguments as the client sent them, the function's name first.
        asks: Whether the peer has marked this call as a query, whose read set is discarded. Only devnet, the embedded
            ledger, does so. On Fabric, any call may become a transaction, whose read set all endorsers must agree on.
        is_init: Whether Fabric marks this as the first call of a definition with ``--init-required``.
    """

    def __init__(self, transaction: Transaction, message: Message, features: PeerFeatures) -> None:
        self.channel_id = transaction.channel_id
        self.tx_id = transaction.tx_id
        given = chaincode_pb2.ChaincodeInput.FromString(message.payload)
        self.args: tuple[bytes, ...] = tuple(given.args)
        self.asks: bool = QUERY_ONLY_DECORATION in given.decorations
        self.is_init: bool = message.type == ChaincodeMessage.INIT
        self._transaction = transaction
        self._features = features
        self._signed_proposal = message.proposal
        self._writes = WriteBuffer()
        self._event: Message | None = None

    @cached_property
    def parameters(self) -> tuple[str, ...]:
        """The transaction's arguments decoded as UTF-8, starting with the name of the chaincode function.

        Raises:
            InvalidArgumentError: An argument is not valid UTF-8.
        """
        try:
            return tuple(argument.decode() for argument in self.args)
        except UnicodeDecodeError:
            raise InvalidArgumentError("an argument is not UTF-8") from None

    @cached_property
    def _proposal(self) -> Proposal:
        return Proposal.parse(self._signed_proposal)

    @property
    def creator(self) -> bytes:
        """The proposer's serialized identity."""
        return self._proposal.creator

    @cached_property
    def client_identity(self) -> ClientIdentity:
        """The MSP ID and certificate of the client that proposed the transaction.

        Raises:
            InvalidArgumentError: The creator cannot be read.
        """
        return ClientIdentity.parse(self.creator)

    @property
    def timestamp(self) -> int:
        """The proposal's timestamp, set by the client, in nanoseconds since 1970.

        A client can set any value, so never base a decision on it (CVE-2024-45244).
        """
        return self._proposal.timestamp

    @property
    def transient(self) -> Mapping[str, bytes]:
        """The transient data that the client passed to the chaincode, which never reaches the ledger."""
        return self._proposal.transient

    def get_state(self, key: str) -> bytes | None:
        """Return a key's committed value from the world state, or None if it has none."""
        request = chaincode_shim_pb2.GetState(key=keys.check_key(key))
        return self._request_from_peer(ChaincodeMessage.GET_STATE, request) or None

    @property
    def reads_at_once(self) -> bool:
        """Whether the peer can return the values of several keys in one message, as Fabric does from 3.1 on."""
        return self._features.get_multiple > 0

    def get_states(self, names: Sequence[str]) -> list[bytes | None]:
        """Return the values of several keys in order, None for a missing one, in as few requests as the peer allows."""
        names = [keys.check_key(name) for name in names]
        size = self._features.get_multiple
        if not size:
            return [self.get_state(name) for name in names]
        values: list[bytes | None] = []
        for start in range(0, len(names), size):
            values += self._get_states_in_one_request(names[start : start + size])
        return values

    def put_state(self, key: str, value: bytes) -> None:
        """Buffer a write to the world state, which is sent to the peer if the chaincode succeeds.

        Raises:
            InvalidKeyError: The key is empty, is not valid text, or holds U+0000 without being a composite key.
            InvalidArgumentError: The value is empty, which Fabric would read as a deletion.
        """
        if not isinstance(value, bytes):
            raise InvalidArgumentError(f"a value is bytes, not {type(value).__name__}")
        if not value:
            raise InvalidArgumentError("an empty value would delete the key: call del_state for that")
        self._writes.put(keys.check_key(key), value)

    def del_state(self, key: str) -> None:
        """Buffer the deletion of a world state key, which is sent to the peer if the chaincode succeeds."""
        self._writes.delete(keys.check_key(key))

    def get_state_by_range(self, start: str = "", end: str = "") -> Results[KV]:
        """Iterate over the simple (non-composite) keys with start ≤ key < end and their values, in byte order.

        An empty `start` or `end` leaves that side unbounded.
        """
        return self._query_key_range(*keys.simple_range(start, end))

    def get_state_by_range_with_pagination(self, start: str, end: str, page_size: int, bookmark: str = "") -> Page:
        """Return one page of the simple (non-composite) keys with start ≤ key < end, and their values.

        Fabric rejects paginated queries in a transaction that writes.
        """
        return self._query_key_range_page(*keys.simple_range(start, end), page_size, bookmark)

    def create_composite_key(self, object_type: str, attributes: Sequence[str]) -> str:
        """Join an object type and attributes into one world state key."""
        return keys.create_composite_key(object_type, attributes)

    def split_composite_key(self, key: str) -> tuple[str, list[str]]:
        """Split a composite world state key into its object type and attributes."""
        return keys.split_composite_key(key)

    def get_state_by_partial_composite_key(self, object_type: str, attributes: Sequence[str] = ()) -> Results[KV]:
        """Iterate over the keys and values whose composite key starts with this object type and these attributes."""
        return self._query_key_range(*keys.composite_range(object_type, attributes))

    def get_state_by_partial_composite_key_with_pagination(
        self, object_type: str, attributes: Sequence[str], page_size: int, bookmark: str = ""
    ) -> Page:
        """Return one page of the keys and values whose composite key starts with this object type and these attributes.

        Fabric rejects paginated queries in a transaction that writes.
        """
        return self._query_key_range_page(*keys.composite_range(object_type, attributes), page_size, bookmark)

    def get_query_result(self, query: str) -> Results[KV]:
        """Run a CouchDB rich query. Peers with LevelDB reject it, and no peer checks it for phantom reads."""
        request = chaincode_shim_pb2.GetQueryResult(query=query)
        return Results(self._transaction, self._request_from_peer(ChaincodeMessage.GET_QUERY_RESULT, request), KV.parse)

    def get_query_result_with_pagination(self, query: str, page_size: int, bookmark: str = "") -> Page:
        """Return one page of the results of a CouchDB rich query.

        Peers with LevelDB reject the query, and every peer rejects it in a transaction that writes.
        """
        request = chaincode_shim_pb2.GetQueryResult(
            query=query, metadata=_serialize_pagination_metadata(page_size, bookmark)
        )
        return parse_page(self._request_from_peer(ChaincodeMessage.GET_QUERY_RESULT, request))

    def get_history_for_key(self, key: str) -> Results[KeyModification]:
        """Read every committed write to a key, newest first."""
        request = chaincode_shim_pb2.GetHistoryForKey(key=keys.check_key(key))
        payload = self._request_from_peer(ChaincodeMessage.GET_HISTORY_FOR_KEY, request)
        return Results(self._transaction, payload, KeyModification.parse)

    def invoke_chaincode(self, name: str, args: Sequence[bytes], channel: str = "") -> Response:
        """Call another chaincode within this transaction, and return its response, even if that has an error status.

        Args:
            name: The other chaincode's name.
            args: Its arguments, starting with the name of the function.
            channel: The other chaincode's channel, or "" for this one. On another channel, the call can only read.

        Raises:
            PeerError: The peer could not run the other chaincode.
        """
        request = chaincode_pb2.ChaincodeSpec(
            chaincode_id=chaincode_pb2.ChaincodeID(name=f"{name}/{channel}" if channel else name),
            input=chaincode_pb2.ChaincodeInput(args=args),
        )
        answer = ChaincodeMessage.FromString(self._request_from_peer(ChaincodeMessage.INVOKE_CHAINCODE, request))
        if answer.type != ChaincodeMessage.COMPLETED:
            raise PeerError("INVOKE_CHAINCODE", answer.payload.decode(errors="replace"))
        return Response.parse(answer.payload)

    def set_event(self, name: str, payload: bytes = b"") -> None:
        """Set the chaincode event that the transaction emits, replacing any event that was set before."""
        if not name:
            raise InvalidArgumentError("an event's name may not be empty")
        self._event = chaincode_event_pb2.ChaincodeEvent(event_name=name, payload=payload)

    def finish(self) -> Message | None:
        """Send the buffered writes to the peer. The shim calls this once, after the chaincode has succeeded.

        Returns:
            The chaincode event that was set with `set_event`, or None.
        """
        self._writes.flush(self._transaction, self._features)
        return self._event

    def _request_from_peer(self, message_type: int, request: Message) -> bytes:
        return self._transaction.request(message_type, request.SerializeToString())

    def _get_states_in_one_request(self, names: Sequence[str]) -> list[bytes | None]:
        payload = self._request_from_peer(
            ChaincodeMessage.GET_STATE_MULTIPLE, chaincode_shim_pb2.GetStateMultiple(keys=names)
        )
        values = chaincode_shim_pb2.GetStateMultipleResult.FromString(payload).values
        if len(values) != len(names):
            raise PeerError("GET_STATE_MULTIPLE", f"{len(values)} values for {len(names)} keys")
        return [value or None for value in values]

    def _query_key_range(self, start: str, end: str) -> Results[KV]:
        request = chaincode_shim_pb2.GetStateByRange(startKey=start, endKey=end)
        return Results(
            self._transaction, self._request_from_peer(ChaincodeMessage.GET_STATE_BY_RANGE, request), KV.parse
        )

    def _query_key_range_page(self, start: str, end: str, page_size: int, bookmark: str) -> Page:
        """Ask the peer for one page of the keys with start ≤ key < end, rejecting a bookmark outside that range."""
        metadata = _serialize_pagination_metadata(page_size, bookmark)
        if bookmark:
            keys.check_bookmark(bookmark, start, end)
        request = chaincode_shim_pb2.GetStateByRange(startKey=start, endKey=end, metadata=metadata)
        return parse_page(self._request_from_peer(ChaincodeMessage.GET_STATE_BY_RANGE, request))


def _serialize_pagination_metadata(page_size: int, bookmark: str) -> bytes:
    if page_size < 1:
        raise InvalidArgumentError("a page holds at least one entry")
    return bytes(chaincode_shim_pb2.QueryMetadata(pageSize=page_size, bookmark=bookmark).SerializeToString())
