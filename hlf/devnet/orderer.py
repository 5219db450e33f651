"""Devnet's ordering service, which receives transactions, groups them into blocks and signs the blocks.

It is a single process without consensus. By default a block is cut as soon as the committer is idle, so a single
transaction is not delayed, and blocks grow under load.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sqlite3
from collections import deque
from collections.abc import AsyncIterator, Callable

import grpc
from fabric_protos.common import common_pb2
from fabric_protos.orderer import ab_pb2, ab_pb2_grpc

from hlf.channel.channelconfig import BatchSettings, ChannelConfig
from hlf.channel.signaturecache import SignatureCache
from hlf.devnet.blockcutter import BlockCutter
from hlf.devnet.committer import Committer
from hlf.devnet.msgprocessor import MessageProcessor, Rejected, message_size
from hlf.ledger.kvledger import KVLedger
from hlf.protoutil import Signer, new_block, sign_block

_log = logging.getLogger(__name__)

WHEN_IDLE = BatchSettings(absolute_max_bytes=99 * 1024 * 1024, timeout=0.0)
"""Blocks are cut whenever the committer is idle."""

_MAX_QUEUED_BYTES = 256 * 1024 * 1024
_FIRST_RETRY_S, _MAX_RETRY_S = 0.05, 2.0
"""Seconds between attempts to write a block that could not be written."""


class Orderer:
    """Order the transactions of one channel.

    Args:
        config: The channel's configuration.
        ledger: The ledger whose chain the new blocks extend.
        committer: The committer that receives the blocks.
        signer: The orderer's identity.
        batch: When blocks are cut; a timeout of 0 means whenever the committer is idle.
        signatures: The signature cache, shared with the committer's validator so that it need not verify again.
    """

    def __init__(
        self,
        config: ChannelConfig,
        ledger: KVLedger,
        committer: Committer,
        signer: Signer,
        *,
        batch: BatchSettings = WHEN_IDLE,
        signatures: SignatureCache | None = None,
    ) -> None:
        self._ledger = ledger
        self._committer = committer
        self._signer = signer
        self._last_config = ledger.last_config()  # only a start of devnet changes the configuration
        self._timeout = batch.timeout
        signatures = signatures or SignatureCache(config.msps)
        self._processor = MessageProcessor(config, signatures, batch.absolute_max_bytes)
        self._cutter = BlockCutter(batch)
        self._full: deque[list[bytes]] = deque()
        self._queued_bytes = 0
        self._batch_started = 0.0
        self._arrived = asyncio.Event()
        self._running = asyncio.Event()
        self._running.set()
        self._task: asyncio.Task[None] | None = None
        self._write_error: str | None = None
        self.reorder: Callable[[list[bytes]], list[bytes]] | None = None
        """A fault injection hook that reorders the transactions of the next blocks."""

    def broadcast(self, envelope: common_pb2.Envelope) -> ab_pb2.BroadcastResponse:
        """Check a submitted transaction, queue it for ordering, and return a response that accepts or rejects it.

        This does not wait until the transaction is in a block.
        """
        try:
            self._processor.check(envelope)
            self._enqueue(envelope)
        except Rejected as rejected:
            return ab_pb2.BroadcastResponse(status=rejected.status, info=str(rejected))
        return ab_pb2.BroadcastResponse(status=common_pb2.SUCCESS)

    async def start(self) -> None:
        """Start the background task that turns queued transactions into blocks."""
        self._task = asyncio.create_task(self._order_blocks_forever(), name="orderer")

    async def stop(self) -> None:
        """Stop creating blocks. A block that is being written is finished, but queued transactions are lost."""
        if self._task is not None:
            task, self._task = self._task, None
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task

    def pause(self) -> None:
        """Stop creating blocks until `resume` is called. Transactions are still accepted, and wait in the queue."""
        self._running.clear()

    def resume(self) -> None:
        """Continue creating blocks after `pause`."""
        self._running.set()

    def _enqueue(self, envelope: common_pb2.Envelope) -> None:
        """Queue a transaction for the next block, or reject it if the orderer is stopped, failing or overloaded."""
        if self._task is None or self._write_error is not None:
            raise Rejected(common_pb2.SERVICE_UNAVAILABLE, self._write_error or "the orderer is not running")
        data: bytes = envelope.SerializeToString()
        if self._queued_bytes + len(data) > _MAX_QUEUED_BYTES:
            raise Rejected(common_pb2.SERVICE_UNAVAILABLE, "too many transactions wait for a block: try again")
        self._queued_bytes += len(data)
        if not self._cutter:
            self._batch_started = asyncio.get_running_loop().time()
        self._full.extend(self._cutter.ordered(data, message_size(envelope)))
        self._arrived.set()

    async def _order_blocks_forever(self) -> None:
        try:
            while True:
                batch = await self._next_batch()
                await self._commit_batch_as_block(self.reorder(batch) if self.reorder else batch)
                self._queued_bytes -= sum(len(each) for each in batch)
        except Exception as error:
            self._write_error = f"the orderer has stopped: {error}"
            _log.exception("the orderer has stopped")
            raise

    async def _next_batch(self) -> list[bytes]:
        """Wait until a batch of transactions is full or its timeout has passed, and return it."""
        while True:
            await self._running.wait()
            if self._full:
                return self._full.popleft()
            remaining = None
            if self._cutter:
                remaining = self._batch_started + self._timeout - asyncio.get_running_loop().time()
                if self._timeout <= 0 or remaining <= 0:
                    return self._cutter.cut()
            self._arrived.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._arrived.wait(), remaining)

    async def _commit_batch_as_block(self, batch: list[bytes]) -> None:
        """Build and sign a block from a batch of transactions, and commit it, retrying after database errors."""
        block = new_block(self._ledger.height, self._ledger.tip_hash, batch)
        sign_block(block, self._signer, self._last_config)
        delay = _FIRST_RETRY_S
        while True:
            try:
                await self._committer.commit(block)
            except sqlite3.Error as error:
                # A full disk, most likely. Nothing has been written: the same block is tried again.
                self._write_error = f"block {block.header.number} cannot be written: {error}"
                _log.error("%s", self._write_error)
                await asyncio.sleep(delay)
                delay = min(2 * delay, _MAX_RETRY_S)
            else:
                self._write_error = None
                return


DeliverHandler = Callable[
    [AsyncIterator[common_pb2.Envelope], "grpc.aio.ServicerContext"], AsyncIterator[ab_pb2.DeliverResponse]
]


class AtomicBroadcastService(ab_pb2_grpc.AtomicBroadcastServicer):  # type: ignore[misc] # generated, untyped
    """The orderer's gRPC service, which accepts transactions (`Broadcast`) and streams blocks (`Deliver`)."""

    def __init__(self, orderer: Orderer, deliver: DeliverHandler) -> None:
        self._orderer = orderer
        self._deliver = deliver

    async def Broadcast(  # noqa: N802 -- the service's method
        self,
        request_iterator: AsyncIterator[common_pb2.Envelope],
        context: grpc.aio.ServicerContext,
    ) -> AsyncIterator[ab_pb2.BroadcastResponse]:
        """Handle the `Broadcast` RPC: queue each transaction for ordering, and end the stream after a rejection."""
        async for envelope in request_iterator:
            response = self._orderer.broadcast(envelope)
            yield response
            if response.status != common_pb2.SUCCESS:
                return

    async def Deliver(  # noqa: N802 -- the service's method
        self, request_iterator: AsyncIterator[common_pb2.Envelope], context: grpc.aio.ServicerContext
    ) -> AsyncIterator[ab_pb2.DeliverResponse]:
        """Handle the orderer's `Deliver` RPC, which streams blocks in response to signed seek requests."""
        async for response in self._deliver(request_iterator, context):
            yield response
