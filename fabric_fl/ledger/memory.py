"""An in-memory ledger that runs the real contract without Fabric, for tests of the code that uses it.

The rules are the real ones. Transactions are executed and committed one after the other, so that none conflicts.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence

from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.creators import SignedCall
from fl_chaincode import memory
from fl_chaincode.caller import ROLES, ROLES_ATTRIBUTE, Caller
from fl_chaincode.canonical import H
from fl_chaincode.errors import FLError
from hlf.gateway.chaincode_events import ChaincodeEvent


class MemoryLedger:
    """A thread-safe in-memory chain for the members with these MSP IDs. `client` returns a client for each."""

    def __init__(self, consortium: Sequence[str]) -> None:
        self._chain = memory.MemoryLedger(consortium)
        self._changed = threading.Condition()
        self._signed: dict[str, SignedCall] = {}  # by the transaction's id

    @property
    def height(self) -> int:
        """The number of blocks in the in-memory chain."""
        return self._chain.height

    def client(self, msp_id: str, *, roles: Sequence[str] = ROLES) -> FLLedger:
        """Return a ledger client that acts as one organisation, with a client certificate that has these roles."""
        caller = Caller(msp_id, common_name="user", attributes={ROLES_ATTRIBUTE: ",".join(roles)})
        return FLLedger(MemoryContract(self, caller), self.events, signed=self._signed.__getitem__)

    def events(self, start_block: int | None = None) -> MemoryEvents:
        """Return a stream of chaincode events from `start_block` on, by default from the next block."""
        return MemoryEvents(self, self._chain.height + 1 if start_block is None else start_block)

    def submit(self, caller: Caller, function: str, *args: str) -> bytes:
        """Execute and commit a contract call as `caller`, and return its result or raise `LedgerRefused`."""
        try:
            with self._changed:
                transaction = self._chain.endorse(caller, function, *args)
                self._chain.commit(transaction)
                # This is the transaction ID that `fl_chaincode.memory` reports in a key's history.
                self._signed[H("a transaction in memory", self.height, 0)] = SignedCall(
                    caller.msp_id, (function, *args)
                )
                self._changed.notify_all()
        except FLError as error:
            raise LedgerRefused(error.code, error.message) from error
        return transaction.outcome.payload

    def evaluate(self, caller: Caller, function: str, *args: str) -> bytes:
        """Execute a contract call as `caller` without committing it, and return its result or raise `LedgerRefused`."""
        try:
            return self._chain.evaluate(caller, function, *args)
        except FLError as error:
            raise LedgerRefused(error.code, error.message) from error

    def next_event(self, index: int, closed: threading.Event) -> ChaincodeEvent | None:
        """Block until the chaincode event at position `index` exists, and return it; return None if `closed` is set."""
        with self._changed:
            self._changed.wait_for(lambda: closed.is_set() or len(self._chain.events) > index)
            if closed.is_set():
                return None
            block, name, payload = self._chain.events[index]
        return ChaincodeEvent(block, f"{index:064x}", "fl", name, payload)

    def wake(self) -> None:
        """Wake all threads that wait for a chaincode event, so that they notice if their stream was closed."""
        with self._changed:
            self._changed.notify_all()


class MemoryContract:
    """A contract client that sends one caller's calls to an in-memory ledger instead of a Fabric peer."""

    def __init__(self, ledger: MemoryLedger, caller: Caller) -> None:
        self._ledger = ledger
        self._caller = caller

    def submit(self, name: str, /, *args: str) -> bytes:
        """Execute and commit a contract call on the in-memory ledger, and return its result."""
        return self._ledger.submit(self._caller, name, *args)

    def evaluate(self, name: str, /, *args: str) -> bytes:
        """Execute a contract call on the in-memory ledger without committing it, and return its result."""
        return self._ledger.evaluate(self._caller, name, *args)


class MemoryEvents:
    """A stream of events that can be closed from another thread."""

    def __init__(self, ledger: MemoryLedger, start_block: int) -> None:
        self._ledger = ledger
        self._start_block = start_block
        self._closed = threading.Event()

    def __iter__(self) -> Iterator[ChaincodeEvent]:
        index = 0
        while (event := self._ledger.next_event(index, self._closed)) is not None:
            index += 1
            if event.block_number >= self._start_block:
                yield event

    def close(self) -> None:
        """End the event stream, and wake the thread that is waiting for its next event."""
        self._closed.set()
        self._ledger.wake()
