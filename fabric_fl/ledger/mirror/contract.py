"""Run the chaincode on the local SQLite copy of the ledger, to answer queries and to dry-run transactions."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.mirror.database import Mirror, Snapshot
from fabric_fl.ledger.mirror.records import decoded
from fabric_fl.ledger.mirror.score_board import score_board
from fabric_fl.ledger.newer_tasks import read_listed
from fabric_fl.ledger.status import ScoreBoard, TaskStatus
from fabric_fl.ledger.transport import parsed
from fl_chaincode.caller import Caller
from fl_chaincode.dispatching import dispatch
from fl_chaincode.errors import FLError
from fl_chaincode.record_types import KINDS
from fl_chaincode.records import Head, Task
from fl_chaincode.state import Entries, Modifications, key_range


class MirrorState:
    """The chaincode's world state (`fl_chaincode.state.State`) in a snapshot of the ledger copy. It discards writes."""

    def __init__(self, reading: Snapshot) -> None:
        self._reading = reading

    def get(self, key: str) -> bytes | None:
        """Return a key's value from the local ledger copy, or None if it has none."""
        return self._reading.get(key)

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        """Return the values of several keys from the local ledger copy, in order, with None for missing keys."""
        return self._reading.get_many(keys)

    def put(self, key: str, value: bytes) -> None:
        """Discard a write, because the contract must not change the local ledger copy."""

    def delete(self, key: str) -> None:
        """Discard a deletion, because the contract must not change the local ledger copy."""

    def scan(self, start: str, end: str) -> Entries:
        """Yield the keys and values of the local ledger copy with start <= key < end, in key order."""
        yield from self._reading.scan(start, end)

    def history(self, key: str) -> Modifications:
        """Raise an error, because the local ledger copy does not keep earlier values of a key."""
        raise FLError("FL-RECORD-UNKNOWN", f"the copy keeps no history of {key}; the ledger does")


class _KnownState(MirrorState):
    """The world state in the local ledger copy, without the record fields that a newer chaincode version has added.

    The chaincode in the installed fabric-fl would reject a record with a field that it does not know.
    """

    def get(self, key: str) -> bytes | None:
        """Return a key's record without the fields that only a newer contract knows, or None if it has no record."""
        value = super().get(key)
        return None if value is None else self._drop_unknown_fields(key, value)

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        """Return the records of several keys, as `get` does."""
        return [self.get(key) for key in keys]

    def scan(self, start: str, end: str) -> Entries:
        """Yield the keys and records with start <= key < end, without the fields that only a newer contract knows."""
        yield from ((key, self._drop_unknown_fields(key, value)) for key, value in super().scan(start, end))

    @staticmethod
    def _drop_unknown_fields(key: str, value: bytes) -> bytes:
        kind = KINDS.get(key.partition("/")[0])
        return value if kind is None else decoded(kind, value).encode()


class MirrorContract:
    """Runs the chaincode on the local SQLite copy of the ledger, as one caller. It answers queries and writes nothing.

    Args:
        mirror: The local copy of the ledger, or a snapshot of it if several queries must be consistent.
        caller: The identity that the chaincode sees as its caller.
    """

    def __init__(self, mirror: Mirror | Snapshot, caller: Caller) -> None:
        self._mirror = mirror
        self._caller = caller

    def evaluate(self, name: str, /, *args: str) -> bytes:
        """Run a contract function on the local ledger copy and return its result, discarding any writes.

        Raises:
            LedgerRefused: The contract rejects the call.
        """
        if isinstance(self._mirror, Snapshot):
            return self._run_on_snapshot(self._mirror, name, args)
        with self._mirror.reading() as reading:
            return self._run_on_snapshot(reading, name, args)

    def submit(self, name: str, /, *args: str) -> bytes:
        """Raise an error, because the local ledger copy is read-only."""
        raise FabricFLError(f"{name} cannot be submitted to a copy of the ledger")

    def _run_on_snapshot(self, reading: Snapshot, name: str, args: Sequence[str]) -> bytes:
        try:
            try:
                return dispatch(MirrorState(reading), self._caller, name, args).payload
            except FLError as error:
                if error.code != "FL-RECORD-SCHEMA":  # That code means that a record may be from a newer contract.
                    raise
                return dispatch(_KnownState(reading), self._caller, name, args).payload
        except FLError as error:
            raise LedgerRefused(error.code, error.message) from error


class _MirrorLedger(FLLedger):
    """A ledger client on the mirror."""

    def __init__(self, mirror: Mirror | Snapshot, caller: Caller) -> None:
        super().__init__(MirrorContract(mirror, caller), patience=0)
        self._mirror = mirror

    def tasks(self, *, hint: str = "") -> tuple[Task, ...]:
        """Return the tasks whose JSON contains `hint`, each as it is stored: privacy checks must see unknown fields."""
        with nullcontext(self._mirror) if isinstance(self._mirror, Snapshot) else self._mirror.reading() as reading:
            values = [value for _, value in reading.scan(*key_range(Task)) if hint.encode() in value]
        return tuple(parsed(read_listed, value) for value in values)


class _SnapshotLedger(_MirrorLedger):
    """A ledger client on one snapshot of the mirror, with shortcuts for the most frequent queries."""

    def __init__(self, reading: Snapshot, caller: Caller) -> None:
        super().__init__(reading, caller)
        self._reading = reading

    def find_task(self, task: str) -> Task | None:
        """Return the task with this ID from the snapshot, or None if there is none."""
        value = self._reading.get(Task.key_of(task))
        return None if value is None else decoded(Task, value)

    def task(self, task: str) -> Task:
        """Return the task with this ID from the snapshot, or raise `LedgerRefused` if there is none."""
        return self.find_task(task) or super().task(task)

    def status(self, task: str) -> TaskStatus:
        """Return a task's status in the snapshot, with an unmarked model: pages ask `revoked_data` for the marks."""
        return FLLedger.status(self.unmarked(), task)

    def head(self, task: str) -> Head:
        """Return a task's state, and the number and digest of its newest model, from the snapshot."""
        value = self._reading.get(Head.key_of(task))
        return super().head(task) if value is None else decoded(Head, value)

    def created_ms(self, task: str) -> int:
        """Return when a task was created, in milliseconds since 1970, or 0 if the snapshot lacks that transaction."""
        # The unary plus keeps SQLite from using the index on `task`, which would scan all of the task's calls.
        rows = self._reading.rows("SELECT time_ms FROM call WHERE function = 'tasks:Create' AND +task = ?", task)
        return int(rows[0][0] or 0) if rows else 0

    def scores(self, task: str) -> ScoreBoard:
        """Return the contribution scores of a task's trainers in each round, computed once per snapshot."""
        if task not in self._reading.scores:
            self._reading.scores[task] = score_board(MirrorState(self._reading), self.task(task).id)
        return self._reading.scores[task]


def mirrored_ledger(mirror: Mirror | Snapshot, caller: Caller | None = None) -> FLLedger:
    """Return a read-only ledger client that answers from the local SQLite copy instead of a peer.

    The client is `tolerant` of fields that a newer contract has added.

    Args:
        mirror: The local copy of the ledger, or a snapshot of it.
        caller: The caller's identity; needed only for queries that depend on it, such as `status` and `todo`.
    """
    caller = caller or Caller("")
    if isinstance(mirror, Snapshot):
        return _SnapshotLedger(mirror, caller).tolerant()
    return _MirrorLedger(mirror, caller).tolerant()
