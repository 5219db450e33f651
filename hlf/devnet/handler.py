"""The peer's side of the chaincode shim protocol: answer a running chaincode's requests to read and write state.

`hlf.devnet.chaincode` provides the transport, and this module the protocol of Fabric's ``core/chaincode/handler.go``.
Every response echoes the channel and transaction id, because a chaincode runs many transactions on one stream.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from fabric_protos.peer import chaincode_pb2, chaincode_shim_pb2, proposal_pb2

from hlf.ledger.simulator import ResultsIterator, SimulationError, TxSimulator
from hlf.protoutil import MalformedMessage, unmarshal

_log = logging.getLogger(__name__)

Message: TypeAlias = chaincode_shim_pb2.ChaincodeMessage

NO_PRIVATE_DATA = "devnet has no private data collections: run the chaincode on Hyperledger Fabric to use them"
NO_KEY_LEVEL_ENDORSEMENT = (
    "devnet has no key-level endorsement policies: run the chaincode on Hyperledger Fabric to use them"
)


class ChaincodeError(Exception):
    """A failed invocation or state request. The message uses Fabric's wording and is returned to the sender."""


@dataclass
class TransactionContext:
    """The state that a peer keeps while a chaincode runs one transaction, such as its simulator and open queries."""

    channel_id: str
    tx_id: str
    namespace: str
    simulator: TxSimulator | None
    signed_proposal: proposal_pb2.SignedProposal
    completed: asyncio.Future[Message]
    iterators: dict[str, ResultsIterator] = field(default_factory=dict)
    invocation: asyncio.Task[None] | None = None

    def end(self) -> None:
        """Clean up after a transaction: cancel any running call to another chaincode, and close its open queries."""
        if self.invocation is not None:
            self.invocation.cancel()
        for iterator in self.iterators.values():
            iterator.close()
        self.iterators.clear()


Invoke = Callable[[TransactionContext, str, str, chaincode_pb2.ChaincodeInput], Awaitable[Message]]
"""Runs another chaincode, given (caller's context, channel, name, input), and returns its COMPLETED message."""


class Handler:
    """The peer's side of the protocol with one chaincode: start transactions, and answer their ledger requests.

    Args:
        send: Function that queues a message for sending to the chaincode.
        invoke: Function that runs another chaincode within the calling chaincode's transaction.
    """

    def __init__(self, send: Callable[[Message], None], invoke: Invoke) -> None:
        self._send = send
        self._invoke = invoke
        self._contexts: dict[tuple[str, str], TransactionContext] = {}
        self._iterators = 0
        self._requests: dict[int, Callable[[bytes, TransactionContext], bytes]] = {
            Message.GET_STATE: self._get_state,
            Message.GET_STATE_MULTIPLE: self._get_state_multiple,
            Message.PUT_STATE: self._put_state,
            Message.DEL_STATE: self._del_state,
            Message.WRITE_BATCH_STATE: self._write_batch,
            Message.GET_STATE_BY_RANGE: self._get_state_by_range,
            Message.GET_HISTORY_FOR_KEY: self._get_history_for_key,
            Message.QUERY_STATE_NEXT: self._query_state_next,
            Message.QUERY_STATE_CLOSE: self._query_state_close,
            Message.GET_QUERY_RESULT: self._get_query_result,
            Message.GET_STATE_METADATA: _unsupported_request_handler(NO_KEY_LEVEL_ENDORSEMENT),
            Message.PUT_STATE_METADATA: _unsupported_request_handler(NO_KEY_LEVEL_ENDORSEMENT),
            Message.GET_PRIVATE_DATA_HASH: _unsupported_request_handler(NO_PRIVATE_DATA),
            Message.PURGE_PRIVATE_DATA: _unsupported_request_handler(NO_PRIVATE_DATA),
        }

    async def execute(self, context: TransactionContext, message: Message, time_limit: float) -> Message:
        """Send a transaction to the chaincode, and wait for its COMPLETED or ERROR message.

        Args:
            context: The invocation; its simulator collects the reads and writes.
            message: TRANSACTION or INIT.
            time_limit: Timeout in seconds. Later messages from the chaincode for this transaction are rejected.

        Raises:
            ChaincodeError: The chaincode did not finish in time, or the stream was lost.
        """
        key = (context.channel_id, context.tx_id)
        if key in self._contexts:
            raise ChaincodeError(f"txid: {context.tx_id}({context.channel_id}) exists")
        self._contexts[key] = context
        try:
            self._send(message)
            async with asyncio.timeout(time_limit):
                return await context.completed
        except TimeoutError:
            raise ChaincodeError("timeout expired while executing transaction") from None
        finally:
            del self._contexts[key]
            context.end()

    def terminate(self) -> None:
        """Fail all running transactions, because the stream to the chaincode has ended."""
        for context in self._contexts.values():
            if not context.completed.done():
                context.completed.set_exception(ChaincodeError("chaincode stream terminated"))

    def handle(self, message: Message) -> None:
        """Handle one message from a registered chaincode: a state request, a call to another chaincode or a result.

        Raises:
            ChaincodeError: The message's type is not allowed, so the stream must be closed.
        """
        if message.type == Message.KEEPALIVE:
            return
        context = self._contexts.get((message.channel_id, message.txid))
        if message.type in (Message.COMPLETED, Message.ERROR):
            if context is not None and not context.completed.done():
                context.completed.set_result(message)
            return
        if message.type != Message.INVOKE_CHAINCODE and message.type not in self._requests:
            raise ChaincodeError(
                f"[{message.txid[:8]}] peer cannot handle message ({_type_name(message.type)}) while in ready state"
            )
        if context is None or context.simulator is None:
            self._send_error_to_chaincode(message, "no ledger context")
        elif context.invocation is not None:
            # Dropped, as in Fabric: the responses to two concurrent requests of one transaction would be confused.
            _log.error("[%s] another request is pending for this transaction: dropped", message.txid[:8])
        elif message.type == Message.INVOKE_CHAINCODE:
            context.invocation = asyncio.get_running_loop().create_task(self._invoke_chaincode(message, context))
        else:
            try:
                self._send_response_to_chaincode(message, self._requests[message.type](message.payload, context))
            except (ChaincodeError, SimulationError, MalformedMessage) as error:
                self._send_error_to_chaincode(message, str(error))

    async def _invoke_chaincode(self, message: Message, context: TransactionContext) -> None:
        """Handle a chaincode's request to call another chaincode, and reply with that one's result or an error."""
        try:
            spec = unmarshal(chaincode_pb2.ChaincodeSpec, message.payload)
            # The name may read "chaincode:version/channel"; the version means nothing (Fabric's ParseName).
            name, _, channel = spec.chaincode_id.name.partition("/")
            answer = await self._invoke(context, channel or context.channel_id, name.partition(":")[0], spec.input)
        except MalformedMessage as error:
            context.invocation = None
            self._send_error_to_chaincode(message, str(error))
        except Exception as error:  # noqa: BLE001 -- without an answer the caller would wait until its time is up
            if not isinstance(error, ChaincodeError | SimulationError):
                _log.exception("[%s] calling a chaincode failed", message.txid[:8])
            context.invocation = None
            self._send_error_to_chaincode(message, f"execute failed: {error}")
        else:
            context.invocation = None
            self._send_response_to_chaincode(message, answer.SerializeToString())

    def _send_response_to_chaincode(self, request: Message, payload: bytes) -> None:
        self._send(Message(type=Message.RESPONSE, payload=payload, txid=request.txid, channel_id=request.channel_id))

    def _send_error_to_chaincode(self, request: Message, reason: str) -> None:
        text = f"{_type_name(request.type)} failed: transaction ID: {request.txid}: {reason}"
        self._send(Message(type=Message.ERROR, payload=text.encode(), txid=request.txid, channel_id=request.channel_id))

    def _get_state(self, payload: bytes, context: TransactionContext) -> bytes:
        request = _parse_public_request(chaincode_shim_pb2.GetState, payload)
        return _require_simulator(context).get_state(context.namespace, request.key) or b""

    def _get_state_multiple(self, payload: bytes, context: TransactionContext) -> bytes:
        request = _parse_public_request(chaincode_shim_pb2.GetStateMultiple, payload)
        values = _require_simulator(context).get_states(context.namespace, list(request.keys))
        result = chaincode_shim_pb2.GetStateMultipleResult(values=[value or b"" for value in values])
        serialized: bytes = result.SerializeToString()
        return serialized

    def _put_state(self, payload: bytes, context: TransactionContext) -> bytes:
        request = _parse_public_request(chaincode_shim_pb2.PutState, payload)
        _require_simulator(context).put_state(context.namespace, request.key, request.value)
        return b""

    def _del_state(self, payload: bytes, context: TransactionContext) -> bytes:
        request = _parse_public_request(chaincode_shim_pb2.DelState, payload)
        _require_simulator(context).del_state(context.namespace, request.key)
        return b""

    def _write_batch(self, payload: bytes, context: TransactionContext) -> bytes:
        """Handle a chaincode's WRITE_BATCH_STATE request by recording its writes and deletions in the simulator."""
        simulator = _require_simulator(context)
        record_type = chaincode_shim_pb2.WriteRecord
        for record in unmarshal(chaincode_shim_pb2.WriteBatchState, payload).rec:
            if record.collection or record.type == record_type.PURGE_PRIVATE_DATA:
                raise ChaincodeError(NO_PRIVATE_DATA)
            if record.type == record_type.PUT_STATE:
                simulator.put_state(context.namespace, record.key, record.value)
            elif record.type == record_type.DEL_STATE:
                simulator.del_state(context.namespace, record.key)
            elif record.type == record_type.PUT_STATE_METADATA:
                raise ChaincodeError(NO_KEY_LEVEL_ENDORSEMENT)
            else:
                raise ChaincodeError("unknown operation type")
        return b""

    def _get_state_by_range(self, payload: bytes, context: TransactionContext) -> bytes:
        request = _parse_public_request(chaincode_shim_pb2.GetStateByRange, payload)
        paging = unmarshal(chaincode_shim_pb2.QueryMetadata, request.metadata)
        simulator = _require_simulator(context)
        if paging.pageSize or paging.bookmark:
            iterator = simulator.get_state_by_range_with_pagination(
                context.namespace, request.startKey, request.endKey, paging.pageSize, paging.bookmark
            )
        else:
            iterator = simulator.get_state_by_range(context.namespace, request.startKey, request.endKey)
        return self._register_query_iterator(iterator, context)

    def _get_history_for_key(self, payload: bytes, context: TransactionContext) -> bytes:
        request = unmarshal(chaincode_shim_pb2.GetHistoryForKey, payload)
        return self._register_query_iterator(
            _require_simulator(context).get_history_for_key(context.namespace, request.key), context
        )

    def _get_query_result(self, payload: bytes, context: TransactionContext) -> bytes:
        """Reject a chaincode's CouchDB rich query, as a Fabric peer with LevelDB does."""
        _parse_public_request(chaincode_shim_pb2.GetQueryResult, payload)
        raise ChaincodeError("ExecuteQuery not supported for leveldb")

    def _register_query_iterator(self, iterator: ResultsIterator, context: TransactionContext) -> bytes:
        """Start tracking a chaincode's new range or history query, and return its first batch of results, serialised.

        The iterator is stored in the transaction's context under a new ID, with which the chaincode asks for more.
        """
        self._iterators += 1
        identifier = str(self._iterators)
        context.iterators[identifier] = iterator
        return self._next_batch(identifier, context)

    def _next_batch(self, identifier: str, context: TransactionContext) -> bytes:
        iterator = context.iterators.get(identifier)
        if iterator is None:
            raise ChaincodeError("query iterator not found")
        response = iterator.respond(identifier)
        if not response.has_more:
            context.iterators.pop(identifier).close()
        serialized: bytes = response.SerializeToString()
        return serialized

    def _query_state_next(self, payload: bytes, context: TransactionContext) -> bytes:
        return self._next_batch(unmarshal(chaincode_shim_pb2.QueryStateNext, payload).id, context)

    def _query_state_close(self, payload: bytes, context: TransactionContext) -> bytes:
        identifier = unmarshal(chaincode_shim_pb2.QueryStateClose, payload).id
        iterator = context.iterators.pop(identifier, None)
        if iterator is not None:
            iterator.close()
        serialized: bytes = chaincode_shim_pb2.QueryResponse(has_more=False, id=identifier).SerializeToString()
        return serialized


def _type_name(kind: int) -> str:
    """Return the name of a chaincode message type, such as GET_STATE, or its number if it is unknown."""
    name: str = Message.Type.Name(kind) if kind in Message.Type.values() else str(kind)
    return name


def _parse_public_request(message_type: Any, payload: bytes) -> Any:
    request = unmarshal(message_type, payload)
    if request.collection:
        raise ChaincodeError(NO_PRIVATE_DATA)
    return request


def _unsupported_request_handler(reason: str) -> Callable[[bytes, TransactionContext], bytes]:

    def answer(payload: bytes, context: TransactionContext) -> bytes:
        raise ChaincodeError(reason)

    return answer


def _require_simulator(context: TransactionContext) -> TxSimulator:
    assert context.simulator is not None  # `Handler.handle` rejects contexts without one.
    return context.simulator
