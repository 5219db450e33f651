"""An in-memory world state with Fabric's MVCC semantics, for tests of the contract and of programs that use it.

Reads see the state before the transaction and never the transaction's own writes. A transaction whose reads are stale
when its block is validated has no effect. Unlike in Fabric, scanned ranges are not checked for new keys.
"""

import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from fl_chaincode.caller import Caller
from fl_chaincode.canonical import H
from fl_chaincode.dispatching import Outcome, dispatch
from fl_chaincode.state import Entries, Modification, Modifications

Version = tuple[int, int]  # block, transaction
History = Mapping[str, Sequence[tuple[Version, bytes | None]]]  # each key's writes, the oldest first


class MemoryState:
    """An in-memory world state as one transaction sees it, which records the transaction's reads and writes.

    Attributes:
        reads: the version of every key that was read; None where there was no such key.
        ranges: the ranges that were scanned.
        writes: the values that were written; None for a deletion.
        reread: keys that the transaction read after writing them. Such a read returns the old value, so it is most
            likely a bug in the contract function.
    """

    def __init__(
        self,
        committed: Mapping[str, tuple[bytes, Version]] | None = None,
        history: History | None = None,
        height: int = 0,
    ) -> None:
        self._committed = committed or {}
        self._history = history or {}
        self._height = height
        self.reads: dict[str, Version | None] = {}
        self.ranges: list[tuple[str, str]] = []
        self.writes: dict[str, bytes | None] = {}
        self.reread: list[str] = []

    def get(self, key: str) -> bytes | None:
        """Return a key's committed value, or None, and record its version in the transaction's read set."""
        value, version = self._committed.get(_check_ledger_key(key), (None, None))
        self.reads[key] = version
        if key in self.writes:
            self.reread.append(key)
        return value

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        """Return the committed values of several keys, in order; None for a missing key."""
        return [self.get(key) for key in keys]

    def put(self, key: str, value: bytes) -> None:
        """Add a key and its non-empty value to the transaction's write set."""
        if not value:
            raise ValueError("Fabric takes an empty value for a deletion")
        self.writes[_check_ledger_key(key)] = value

    def delete(self, key: str) -> None:
        """Add a key's deletion to the transaction's write set."""
        self.writes[_check_ledger_key(key)] = None

    def scan(self, start: str, end: str) -> Entries:
        """Yield the committed keys and values with start <= key < end, in key order."""
        self.ranges.append((start, end))
        for key in sorted(
            key for key in self._committed if start <= key < end
        ):  # keys are ASCII: text order is byte order
            yield key, self._committed[key][0]

    def history(self, key: str) -> Modifications:
        """Yield every committed write to a key, the newest first."""
        for version, value in reversed(self._history.get(_check_ledger_key(key), ())):
            if version[0] <= self._height:
                yield Modification(H("a transaction in memory", *version), value, 0)


@dataclass(frozen=True)
class Transaction:
    """An endorsed transaction that has not been ordered yet."""

    outcome: Outcome
    state: MemoryState


class MemoryLedger:
    """A chain of blocks over one world state. Calls may come from several threads."""

    def __init__(self, consortium: Sequence[str] = ()) -> None:
        self.consortium = tuple(consortium)
        self.height = 0
        self.events: list[tuple[int, str, bytes]] = []  # block, name, payload
        self._committed: dict[str, tuple[bytes, Version]] = {}
        self._history: dict[str, list[tuple[Version, bytes | None]]] = {}
        self._lock = threading.Lock()

    def state(self) -> MemoryState:
        """Return a new view of the committed world state, which records one transaction's reads and writes."""
        return MemoryState(self._committed, self._history, self.height)

    def endorse(self, caller: Caller, function: str, *arguments: str) -> Transaction:
        """Simulate a call without committing it; return its result, reads and writes, or raise `FLError`."""
        state = self.state()
        return Transaction(dispatch(state, caller, function, arguments, self.consortium), state)

    def commit(self, *block: Transaction) -> list[bool]:
        """Commit endorsed transactions in one block; return which of them passed the check for read conflicts."""
        self.height += 1
        committed = dict(self._committed)  # A copy, so that existing `MemoryState` views do not change.
        valid = []
        for index, transaction in enumerate(block):
            state = transaction.state
            fresh = all(committed.get(key, (b"", None))[1] == version for key, version in state.reads.items())
            valid.append(fresh)
            if not fresh:
                continue
            for key, value in state.writes.items():
                if value is None:
                    committed.pop(key, None)
                else:
                    committed[key] = (value, (self.height, index))
                self._history.setdefault(key, []).append(((self.height, index), value))
            if transaction.outcome.event:
                self.events.append((self.height, *transaction.outcome.event))
        self._committed = committed
        return valid

    def submit(self, caller: Caller, function: str, *arguments: str) -> bytes:
        """Execute a call and commit it in a new block; raise `FLError` if the contract rejects it."""
        with self._lock:
            transaction = self.endorse(caller, function, *arguments)
            self.commit(transaction)
        return transaction.outcome.payload

    def evaluate(self, caller: Caller, function: str, *arguments: str) -> bytes:
        """Run a contract call without committing it, and return the response's bytes."""
        return self.endorse(caller, function, *arguments).outcome.payload

    def contract(self, caller: Caller) -> "MemoryContract":
        """Return a client that submits and evaluates calls on this ledger as the given caller."""
        return MemoryContract(self, caller)


@dataclass(frozen=True)
class MemoryContract:
    """A client that calls the contract on an in-memory ledger as one fixed caller."""

    ledger: MemoryLedger
    caller: Caller

    def submit(self, function: str, *arguments: str) -> bytes:
        """Run a contract function as this client's caller, and commit it to the in-memory ledger."""
        return self.ledger.submit(self.caller, function, *arguments)

    def evaluate(self, function: str, *arguments: str) -> bytes:
        """Run a contract function as this client's caller without committing it, and return the response's bytes."""
        return self.ledger.evaluate(self.caller, function, *arguments)


def _check_ledger_key(key: str) -> str:
    if not key or "\0" in key or not key.isascii():
        raise ValueError("not a key that the contract writes")
    return key
