"""The committer: validates and writes blocks one at a time, and notifies callers that wait for a commit."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from fabric_protos.common import common_pb2

from hlf.channel.txvalidator import TxValidator
from hlf.ledger.kvledger import CommittedBlock, KVLedger, TxStatus


class LedgerClosed(RuntimeError):  # noqa: N818
    """The ledger was closed while a caller waited for a block."""


class Committer:
    """Validate and commit blocks in a dedicated thread, and wake waiting callers in the event loop.

    Attributes:
        before_commit: A fault injection hook, called in the writing thread before each block. An exception from it
            fails the commit, just as an error in writing to the ledger would.
    """

    def __init__(self, ledger: KVLedger, validator: TxValidator) -> None:
        self._ledger = ledger
        self._validator = validator
        self._thread = ThreadPoolExecutor(1, thread_name_prefix=f"committer-{ledger.channel_id}")
        self._height = ledger.height
        self._closed = False
        self._current: asyncio.Future[CommittedBlock] | None = None
        self.before_commit: Callable[[], None] | None = None
        self._tx_waiters: dict[str, set[asyncio.Future[TxStatus]]] = {}
        self._height_waiters: dict[asyncio.Future[None], int] = {}

    @property
    def height(self) -> int:
        """The number of committed blocks. A new block counts only from when the callers waiting for it are notified."""
        return self._height

    async def commit(self, block: common_pb2.Block) -> CommittedBlock:
        """Validate and commit the next block; one call at a time.

        Raises:
            InvalidBlock: The block does not follow the ledger's last block.
            sqlite3.Error: The block could not be written; nothing has changed.
        """
        # Shielded: a block must be written and announced even if the caller is cancelled.
        self._current = asyncio.ensure_future(self._commit_in_thread_and_notify(block))
        return await asyncio.shield(self._current)

    async def wait_for_tx(self, tx_id: str) -> TxStatus:
        """Return a transaction's status, waiting until it is committed if it is not yet in a block.

        Raises:
            LedgerClosed: The ledger was closed first.
        """
        # Register before looking up, or a block committed in between would be missed.
        waiter: asyncio.Future[TxStatus] = asyncio.get_running_loop().create_future()
        self._raise_if_closed()
        waiters = self._tx_waiters.setdefault(tx_id, set())
        waiters.add(waiter)
        try:
            status = self._ledger.tx_status(tx_id)
            # For a block that is written but not yet announced, wait, so that `height` includes it.
            if status is not None and status.block < self._height:
                return status
            return await waiter
        finally:
            waiters.discard(waiter)
            if not waiters and self._tx_waiters.get(tx_id) is waiters:
                del self._tx_waiters[tx_id]

    async def wait_for_height(self, height: int) -> None:
        """Wait until the ledger has at least `height` committed blocks.

        Raises:
            LedgerClosed: The ledger was closed first.
        """
        self._raise_if_closed()
        if self._height >= height:
            return
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._height_waiters[waiter] = height
        try:
            await waiter
        finally:
            self._height_waiters.pop(waiter, None)

    async def close(self) -> None:
        """Stop after the block that is being written, and fail all waiting callers with `LedgerClosed`."""
        self._closed = True
        if self._current is not None:
            await asyncio.gather(self._current, return_exceptions=True)
        self._thread.shutdown()
        waiters: list[asyncio.Future[Any]] = [*self._height_waiters, *itertools.chain(*self._tx_waiters.values())]
        for waiter in waiters:
            if not waiter.done():
                waiter.set_exception(LedgerClosed("the ledger is closed"))

    def _raise_if_closed(self) -> None:
        if self._closed:
            raise LedgerClosed("the ledger is closed")

    async def _commit_in_thread_and_notify(self, block: common_pb2.Block) -> CommittedBlock:
        self._raise_if_closed()
        committed = await asyncio.get_running_loop().run_in_executor(
            self._thread, self._validate_and_commit_block, block
        )
        self._notify_waiters(committed)
        return committed

    def _validate_and_commit_block(self, block: common_pb2.Block) -> CommittedBlock:
        codes = self._validator.validate(block)
        if self.before_commit is not None:
            self.before_commit()
        return self._ledger.commit(block, codes)

    def _notify_waiters(self, committed: CommittedBlock) -> None:
        self._height = committed.number + 1
        for status in committed.statuses:
            for tx_waiter in self._tx_waiters.get(status.tx_id, ()):
                with contextlib.suppress(asyncio.InvalidStateError):  # cancelled, or the same id twice in the block
                    tx_waiter.set_result(status)
        for waiter, height in list(self._height_waiters.items()):
            if height <= self._height and not waiter.done():
                waiter.set_result(None)
