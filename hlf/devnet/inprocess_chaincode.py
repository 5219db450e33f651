"""Run a Python chaincode inside devnet's process instead of over gRPC.

A separate chaincode process costs start-up time and memory, and spends more processor time on messages than on its
logic. In-process, each message and response is a function call. Reads and writes go through the same `Handler`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from importlib import import_module

from hlf.chaincode.chaincode import Chaincode, execute
from hlf.chaincode.features import PeerFeatures
from hlf.chaincode.transaction import Transaction
from hlf.devnet.handler import Handler, Invoke, Message

BATCH = 1000
"""How many writes or reads one message may carry: Fabric's default."""

_FEATURES = PeerFeatures(write_batch=BATCH, get_multiple=BATCH)
_REPLY_SECONDS = 1.0
"""Timeout for a response. Responses arrive synchronously, so only a call to another chaincode would reach it."""


def import_factory(path: str) -> Callable[[Sequence[str]], Chaincode]:
    """Import a chaincode factory from ``module:name``. The factory takes all MSP ids and returns a chaincode.

    Raises:
        ImportError: There is no such module, or it has no such name.
    """
    module, _, name = path.partition(":")
    try:
        made: Callable[[Sequence[str]], Chaincode] = getattr(import_module(module), name)
    except AttributeError as error:
        raise ImportError(str(error)) from error
    return made


class InProcessChaincode:
    """A devnet peer's connection to a chaincode that runs inside devnet's process, through direct function calls.

    Such a chaincode cannot call other chaincodes, because it blocks devnet's event loop while it runs.
    """

    closed = False

    def __init__(self, chaincode: Chaincode, invoke: Invoke) -> None:
        self._chaincode = chaincode
        self._transactions: dict[tuple[str, str], Transaction] = {}
        self.handler = Handler(self._receive_peer_message, invoke)

    def _receive_peer_message(self, message: Message) -> None:
        """Execute a transaction that the peer sends, synchronously, or pass the peer's reply to a running one."""
        key = (message.channel_id, message.txid)
        if message.type not in (Message.TRANSACTION, Message.INIT):
            self._transactions[key].deliver(message)
            return
        transaction = self._transactions[key] = Transaction(*key, self.handler.handle, _REPLY_SECONDS)
        try:
            execute(self._chaincode, transaction, message, _FEATURES)
        finally:
            del self._transactions[key]

    async def close(self) -> None:
        """Do nothing, because a chaincode that runs inside devnet's process has no connection to close."""
