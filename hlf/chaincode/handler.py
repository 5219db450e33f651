"""The handler of one peer's gRPC stream: registration handshake, message routing and transaction threads."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from contextlib import suppress

import grpc
from fabric_protos.peer import chaincode_pb2
from google.protobuf.message import DecodeError

from hlf.chaincode.chaincode import Chaincode, execute
from hlf.chaincode.concurrency_limit import Admission
from hlf.chaincode.config import ServerConfig
from hlf.chaincode.features import PeerFeatures
from hlf.chaincode.message import ChaincodeMessage, Message, type_name
from hlf.chaincode.response import Response
from hlf.chaincode.transaction import Transaction

logger = logging.getLogger(__name__)

BUSY = 503
_LAST_WRITE_SECONDS = 1.0
"""Seconds to wait for the last message to be written when a stream ends."""


class Handler:
    """The chaincode's side of one peer's gRPC stream: register with the peer, and run the transactions that it sends.

    Each transaction runs in a thread of `pool`. One asyncio task reads the stream and one writes to it, because gRPC
    allows only one read and one write at a time.
    """

    def __init__(self, chaincode: Chaincode, config: ServerConfig, pool: Executor, admission: Admission) -> None:
        self._chaincode = chaincode
        self._config = config
        self._pool = pool
        self._admission = admission
        self._loop = asyncio.get_running_loop()
        self._outbox: asyncio.Queue[Message | None] = asyncio.Queue()
        self._transactions: dict[tuple[str, str], Transaction] = {}
        self._registered = False
        self._closing = False
        self._features: PeerFeatures | None = None

    async def run(self, context: grpc.aio.ServicerContext) -> None:
        """Register the chaincode with a peer, and serve its transactions until either side closes the gRPC stream."""
        chaincode_id = chaincode_pb2.ChaincodeID(name=self._config.chaincode_id)
        self._queue_for_peer(ChaincodeMessage(type=ChaincodeMessage.REGISTER, payload=chaincode_id.SerializeToString()))
        reader = asyncio.create_task(self._read_peer_messages(context.read))
        writer = asyncio.create_task(self._write_queued_messages(context.write))
        try:
            done, _ = await asyncio.wait((reader, writer), return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            for transaction in self._transactions.values():
                transaction.close()
            reader.cancel()
            # gRPC cannot end a call in the middle of a write, so the writer is not cancelled but asked to end.
            self._outbox.put_nowait(None)
            await asyncio.wait((writer,), timeout=_LAST_WRITE_SECONDS)
            writer.cancel()
            await asyncio.gather(reader, writer, return_exceptions=True)

    def close(self) -> None:
        """End the stream to the peer once its running transactions have finished and all messages are sent."""
        self._closing = True
        if not self._transactions:
            self._outbox.put_nowait(None)

    async def _read_peer_messages(self, read: Callable[[], Awaitable[Message]]) -> None:
        """Handle each message from the peer, until the stream ends or a message is malformed or breaks the protocol."""
        try:
            while (message := await read()) is not grpc.aio.EOF:
                if not self._dispatch_message(message):
                    return
        except DecodeError:
            logger.error("the peer sent bytes that are not a message: its stream ends")  # noqa: TRY400 - no traceback needed

    async def _write_queued_messages(self, write: Callable[[Message], Awaitable[None]]) -> None:
        """Send each queued message to the peer, until None in the queue marks the end of the stream."""
        with suppress(grpc.aio.InternalError):  # A write fails in this way if the peer has just hung up.
            while (message := await self._outbox.get()) is not None:
                await write(message)

    def _dispatch_message(self, message: Message) -> bool:
        """Handle one chaincode protocol message from the peer, and return False if the stream must end."""
        if message.type == ChaincodeMessage.KEEPALIVE:
            self._queue_for_peer(message)
        elif self._features is None:
            return self._advance_handshake(message)
        elif message.type in (ChaincodeMessage.TRANSACTION, ChaincodeMessage.INIT):
            self._start_transaction(message)
        elif message.type in (ChaincodeMessage.RESPONSE, ChaincodeMessage.ERROR):
            transaction = self._transactions.get((message.channel_id, message.txid))
            if transaction is not None:  # otherwise it ended while the peer was answering
                transaction.deliver(message)
        else:
            logger.warning("the peer sent %s, which has no meaning here", type_name(message.type))
        return True

    def _advance_handshake(self, message: Message) -> bool:
        """Handle the peer's REGISTERED and then its READY message. Return False for any other message or order."""
        if not self._registered and message.type == ChaincodeMessage.REGISTERED:
            self._registered = True
        elif self._registered and message.type == ChaincodeMessage.READY:
            self._features = PeerFeatures.parse(message.payload)
            logger.info("registered as %s, peer offers %s", self._config.chaincode_id, self._features)
        else:
            logger.error("the peer did not register the chaincode: it sent %s", type_name(message.type))
            return False
        return True

    def _start_transaction(self, message: Message) -> None:
        """Submit a transaction to the thread pool, or reject it if it is a duplicate or the server cannot admit it."""
        assert self._features is not None
        key = (message.channel_id, message.txid)
        transaction = Transaction(*key, self._queue_for_peer_threadsafe, self._config.reply_timeout)
        twice = "the transaction is already running" if key in self._transactions else ""
        if refusal := twice or self._admission.enter():
            transaction.complete(Response.refusal(refusal, BUSY).serialize(), None)
            return
        self._transactions[key] = transaction
        running = self._loop.run_in_executor(
            self._pool, self._execute_unless_closed, transaction, message, self._features
        )
        running.add_done_callback(lambda _: self._release_finished_transaction(key))

    def _execute_unless_closed(self, transaction: Transaction, message: Message, features: PeerFeatures) -> None:
        if not transaction.is_over:
            execute(self._chaincode, transaction, message, features)

    def _release_finished_transaction(self, key: tuple[str, str]) -> None:
        """Free a finished transaction's slot, and end the stream to the peer if it was the last one after `close`."""
        del self._transactions[key]
        self._admission.leave()
        if self._closing and not self._transactions:
            self._outbox.put_nowait(None)

    def _queue_for_peer(self, message: Message) -> None:
        """Queue a message for sending to the peer. Call this only from the event loop's thread."""
        self._outbox.put_nowait(message)

    def _queue_for_peer_threadsafe(self, message: Message) -> None:
        self._loop.call_soon_threadsafe(self._queue_for_peer, message)
