"""Run the contract's queries on the world state that was rebuilt from an export's blocks."""

from __future__ import annotations

from collections.abc import Sequence

from fabric_fl.ledger import FLLedger, LedgerRefused
from fl_chaincode.caller import Caller
from fl_chaincode.dispatching import dispatch
from fl_chaincode.errors import FLError
from fl_chaincode.state import Entries, Modification, Modifications
from hlf.ledger.history import modifications
from hlf.ledger.kvledger import KVLedger
from hlf.ledger.statedb import Snapshot

_NOBODY = Caller("")


class SnapshotState:
    """One chaincode's world state in a ledger snapshot, on which the audit can run the contract's functions.

    It implements `fl_chaincode.state.State`. Writes are only recorded, and never change the snapshot.

    Attributes:
        reads: The keys that a transaction has read individually, not by a range scan.
        writes: Values that the transaction has written, by key; None for a deletion.
    """

    def __init__(self, snapshot: Snapshot, chaincode: str) -> None:
        self._snapshot = snapshot
        self.chaincode = chaincode
        self.reads: set[str] = set()
        self.writes: dict[str, bytes | None] = {}

    def get(self, key: str) -> bytes | None:
        """Return a key's value in the ledger snapshot, or None, and record that the key was read."""
        self.reads.add(key)
        entry = self._snapshot.get(self.chaincode, key)
        return None if entry is None else entry.value

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        """Return several keys' values in the ledger snapshot, in order, and record that they were read."""
        return [self.get(key) for key in keys]

    def put(self, key: str, value: bytes) -> None:
        """Record a write in memory, without changing the ledger snapshot."""
        self.writes[key] = value

    def delete(self, key: str) -> None:
        """Record a deletion in memory, without changing the ledger snapshot."""
        self.writes[key] = None

    def scan(self, start: str, end: str) -> Entries:
        """Yield the ledger snapshot's keys and values with start <= key < end."""
        for key, entry in self._snapshot.range(self.chaincode, start, end):
            yield key, entry.value

    def history(self, key: str) -> Modifications:
        """Yield every committed write to a key in the ledger snapshot."""
        for modification in modifications(self._snapshot, self.chaincode, key):
            yield Modification(
                modification.tx_id,
                None if modification.is_delete else modification.value,
                # `ToMilliseconds` would reject a time that peers accept.
                modification.timestamp.seconds * 1000 + modification.timestamp.nanos // 1_000_000,
            )


class DerivedContract:
    """A read-only stand-in for the contract, which answers queries from the world state rebuilt from an export."""

    def __init__(self, ledger: KVLedger, chaincode: str) -> None:
        self._ledger = ledger
        self._chaincode = chaincode

    def evaluate(self, name: str, /, *args: str) -> bytes:
        """Run a contract query on the world state rebuilt from an export, and return the response's bytes."""
        with self._ledger.snapshot() as snapshot:
            try:
                return dispatch(SnapshotState(snapshot, self._chaincode), _NOBODY, name, args).payload
            except FLError as error:
                raise LedgerRefused(error.code, error.message) from error

    def submit(self, name: str, /, *args: str) -> bytes:
        """Raise `LedgerRefused`, because an audit export is read-only."""
        remedy = "An export can only be read. Connect to the network to submit a transaction."
        raise LedgerRefused("FL-AUDIT-READ-ONLY", f"{name}{args} cannot be submitted to an export", remedy=remedy)


def derived_ledger(ledger: KVLedger, chaincode: str) -> FLLedger:
    """Return a read-only `FLLedger` client that queries the world state rebuilt from an export's blocks."""
    return FLLedger(DerivedContract(ledger, chaincode))
