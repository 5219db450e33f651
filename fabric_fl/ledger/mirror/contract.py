"""Run the contract on the SQLite mirror, to answer queries and to try a call before it is submitted."""

from __future__ import annotations

from collections.abc import Sequence

from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.mirror.database import Mirror, Snapshot
from fabric_fl.ledger.mirror.records import decoded
from fabric_fl.ledger.mirror.score_board import score_board
from fabric_fl.ledger.status import ScoreBoard
from fl_chaincode import dispatch
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.record_types import KINDS
from fl_chaincode.records import Head, Task
from fl_chaincode.state import Entries, Modifications, key_range


class MirrorState:
    """A snapshot of the mirror as the contract's world state (`fl_chaincode.state.State`). Writes are discarded."""

    def __init__(self, reading: Snapshot) -> None:
        self._reading = reading

    def get(self, key: str) -> bytes | None:
        return self._reading.get(key)

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        return [self.get(key) for key in keys]

    def put(self, key: str, value: bytes) -> None:
        pass

    def delete(self, key: str) -> None:
        pass

    def scan(self, start: str, end: str) -> Entries:
        yield from self._reading.scan(start, end)

    def history(self, key: str) -> Modifications:
        raise FLError("FL-RECORD-UNKNOWN", f"the copy keeps no history of {key}; the ledger does")


class _KnownState(MirrorState):
    """The copy's records without fields that a newer contract added. This program's contract would reject those."""

    def get(self, key: str) -> bytes | None:
        value = super().get(key)
        return None if value is None else self._known(key, value)

    def scan(self, start: str, end: str) -> Entries:
        yield from ((key, self._known(key, value)) for key, value in super().scan(start, end))

    @staticmethod
    def _known(key: str, value: bytes) -> bytes:
        kind = KINDS.get(key.partition("/")[0])
        return value if kind is None else decoded(kind, value).encode()


class MirrorContract:
    """The contract over the copy, in the name of one caller. It answers queries and writes nothing.

    Args:
        mirror: The mirror, or a snapshot of it if several queries must be consistent.
        caller: The identity in whose name the contract runs.
    """

    def __init__(self, mirror: Mirror | Snapshot, caller: Caller) -> None:
        self._mirror = mirror
        self._caller = caller

    def evaluate(self, name: str, /, *args: str) -> bytes:
        """Return what the contract answers, or would answer to a call that writes.

        Raises:
            LedgerRefused: The contract rejects the call.
        """
        if isinstance(self._mirror, Snapshot):
            return self._dispatch(self._mirror, name, args)
        with self._mirror.reading() as reading:
            return self._dispatch(reading, name, args)

    def submit(self, name: str, /, *args: str) -> bytes:
        raise LedgerRefused("FL-FUNCTION-UNKNOWN", f"{name} cannot be submitted to a copy of the ledger")

    def _dispatch(self, reading: Snapshot, name: str, args: Sequence[str]) -> bytes:
        try:
            try:
                return dispatch(MirrorState(reading), self._caller, name, args).payload
            except FLError as error:
                if error.code != "FL-RECORD-SCHEMA":
                    raise
                if name == "tasks:List":  # Privacy checks must see that a task has unknown fields.
                    return b"[%b]" % b",".join(value for _, value in reading.scan(*key_range(Task)))
                return dispatch(_KnownState(reading), self._caller, name, args).payload
        except FLError as error:
            raise LedgerRefused(error.code, error.message) from error


class _SnapshotLedger(FLLedger):
    """A ledger client on one snapshot of the mirror, with shortcuts for the most frequent queries."""

    def __init__(self, reading: Snapshot, caller: Caller) -> None:
        super().__init__(MirrorContract(reading, caller), patience=0)
        self._reading = reading

    def find_task(self, task: str) -> Task | None:
        value = self._reading.get(Task.key_of(task))
        return None if value is None else decoded(Task, value)

    def task(self, task: str) -> Task:
        return self.find_task(task) or super().task(task)

    def head(self, task: str) -> Head:
        value = self._reading.get(Head.key_of(task))
        return super().head(task) if value is None else decoded(Head, value)

    def created_ms(self, task: str) -> int:
        # The plus makes SQLite search the calls that create tasks, and not all calls of this task.
        rows = self._reading.rows("SELECT time_ms FROM call WHERE function = 'tasks:Create' AND +task = ?", task)
        return int(rows[0][0] or 0) if rows else 0

    def scores(self, task: str) -> ScoreBoard:
        if task not in self._reading.scores:
            self._reading.scores[task] = score_board(MirrorState(self._reading), self.task(task).id)
        return self._reading.scores[task]


def mirrored_ledger(mirror: Mirror | Snapshot, caller: Caller | None = None) -> FLLedger:
    """Return a read-only ledger client on the mirror, with the same interface as one on a network.

    Args:
        mirror: The mirror, or a snapshot of it.
        caller: The caller's identity; needed only for queries that depend on it, such as `status` and `todo`.
    """
    caller = caller or Caller("")
    if isinstance(mirror, Snapshot):
        return _SnapshotLedger(mirror, caller)
    return FLLedger(MirrorContract(mirror, caller), patience=0)
