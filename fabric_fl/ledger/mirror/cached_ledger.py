"""A ledger client that reads a task's status from the local SQLite copy instead of querying the peer each time.

The copy (the mirror) holds the blocks of the organisation's own peer, so it can be trusted as much as that peer. It is
used only if it has every block that this client has seen in an event or a response. Otherwise the peer is queried, as
it is for every other call.
"""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.creators import SignedCall
from fabric_fl.ledger.mirror.contract import MirrorState
from fabric_fl.ledger.mirror.database import Mirror
from fabric_fl.ledger.mirror.follower import Follower, MirrorProgress
from fabric_fl.ledger.transport import PATIENCE
from fl_chaincode import dispatch
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import Model
from fl_chaincode.state import Entries
from hlf.gateway import GatewayError, Network
from hlf.gateway.retry import RetryingContract

_STATUS = "tasks:Status"
_CATCH_UP_S = 0.2
"""Seconds to wait for the copy to catch up, before the peer is queried instead."""


@contextmanager
def followed_ledger(
    network: Network, chaincode: str, caller: Caller, mirror: Mirror, signed: Callable[[str], SignedCall] | None = None
) -> Iterator[FLLedger]:
    """Keep a local copy of the ledger up to date, and yield a client that reads task status from that copy.

    The client is not thread-safe. In a status from the copy, `model.revoked` is always empty, because filling it would
    read all earlier models after each event. The client's `model` and `latest_model` fill it.

    Args:
        network: The gateway's connection to the channel.
        chaincode: The chaincode's name.
        caller: The identity that status queries run as. A status lists the calls that its organisation must make next.
        mirror: The local SQLite copy of the ledger. Copying resumes after its last block.
        signed: Function that returns a transaction's signer and arguments, given its ID; see `FLLedger`.
    """
    contract = _FollowedContract(network, chaincode, caller, mirror)
    follower = Follower(network, chaincode, mirror, contract.note, is_quiet=True)
    follower.start()
    try:
        yield FLLedger(contract, lambda: _Events(network.chaincode_events(chaincode), contract.hear), signed=signed)
    finally:
        follower.close()
        contract.note(MirrorProgress())


class _StateWithoutModelScans(MirrorState):
    """The world state in the local ledger copy, in which models can be read only by key, so that none are listed."""

    def scan(self, start: str, end: str) -> Entries:
        """Yield the keys and values with start <= key < end, or nothing if these are the keys of models."""
        if start.partition("/")[0] != Model.PREFIX:
            yield from super().scan(start, end)


class _FollowedContract:
    """A contract client that answers task status queries from the local ledger copy, and sends the rest to the peer."""

    def __init__(self, network: Network, chaincode: str, caller: Caller, mirror: Mirror) -> None:
        self._network, self._caller, self._mirror = network, caller, mirror
        self._peer = RetryingContract(network.contract(chaincode), PATIENCE)
        self._changed = threading.Condition()
        self._following = MirrorProgress()
        self._is_live = False  # True once a new block fits onto the copy, which proves that the copy is current.
        self._heard = 0  # The block height of the latest chaincode event.
        self._answered: int | None = None  # The height that the copy's last answer needed; None forces a peer check.
        self._status: tuple[object, bytes] = (None, b"")  # The cached status: ((height, arguments), response).

    def note(self, following: MirrorProgress) -> None:
        """Record how many blocks the local ledger copy has, and whether it is current enough to answer queries."""
        with self._changed:
            before, self._following = self._following, following
            has_advanced = not (before.problem or following.problem) and following.height == before.height + 1
            self._is_live = has_advanced and not following.behind
            self._changed.notify_all()

    def hear(self, height: int) -> None:
        """Record the block height of the latest chaincode event, so that an older local ledger copy is not queried."""
        self._heard = height

    def submit(self, name: str, /, *args: str) -> bytes:
        """Submit a contract transaction to the peer, and return its result.

        A gateway error marks the local copy of the ledger as possibly stale, so that the next status query first
        compares the copy's block height with the peer's.
        """
        try:
            return self._peer.submit(name, *args)
        except GatewayError:
            self._answered = None
            raise

    def evaluate(self, name: str, /, *args: str) -> bytes:
        """Run a contract query: on the local ledger copy if it asks for a task's status, and otherwise on the peer.

        The peer also answers a status query if the copy is out of date or the query fails there.
        """
        if name == _STATUS:
            # A rejection can come from records of a newer contract, which the peer's own contract can read.
            with suppress(FLError, GatewayError, sqlite3.Error):
                if (answer := self._status_from_mirror(args)) is not None:
                    return answer
            self._answered = None
        return self._peer.evaluate(name, *args)

    def _status_from_mirror(self, args: Sequence[str]) -> bytes | None:
        """Compute a task's status from the local ledger copy, or return None if the copy may be out of date.

        The copy must reach the highest block that this client has heard of. If that height has not grown since the last
        answer, the event stream may have broken unnoticed, so the peer is asked for its height instead.
        """
        if not self._is_live:
            return None
        needed = max(self._heard, self._peer.height)
        if self._answered is None or needed <= self._answered:
            copied, needed = self._following.height, self._network.height()
            if copied > needed:  # The ledger was restored from a backup.
                self._is_live = False
        with self._changed:
            if not self._changed.wait_for(lambda: self._following.height >= needed, _CATCH_UP_S):
                self._is_live = False
        if not self._is_live:
            return None
        with self._mirror.reading() as reading:
            if reading.height < needed:  # Another process is rebuilding the file.
                return None
            question = (reading.height, args)
            if self._answered is None or self._status[0] != question:  # Cached, as a waiting job asks every second.
                state = _StateWithoutModelScans(reading)
                self._status = question, dispatch(state, self._caller, _STATUS, args).payload
            self._answered = needed
            return self._status[1]


class _Events:
    """Wraps a stream of chaincode events, and reports the block height at each event to the callback `hear`."""

    def __init__(self, events: Any, hear: Callable[[int], None]) -> None:
        self._events, self._hear = events, hear

    def __iter__(self) -> Iterator[Any]:
        for event in self._events:
            self._hear(event.block_number + 1)
            yield event

    def close(self) -> None:
        """End the underlying stream of chaincode events."""
        self._events.close()
