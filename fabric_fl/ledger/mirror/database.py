"""The SQLite database that mirrors the ledger: current records, the calls that wrote them, and model metrics.

Several processes may write to one file. Each block is applied in one transaction, and only if the mirror ends at the
block before it.
"""

from __future__ import annotations

import contextlib
import json
import sqlite3
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Self

from fabric_fl.ledger.mirror.blocks import Call, CopiedBlock
from fabric_fl.ledger.status import ScoreBoard
from fl_chaincode.records import Offer, Opening, Order, Settlement, Spending, Transfer

SCHEMA = 4
"""The version of the tables below. A file with another one is made again from the ledger."""

_TABLES = """
CREATE TABLE meta (name TEXT PRIMARY KEY, value) WITHOUT ROWID;
CREATE TABLE record (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE call (block INTEGER, position INTEGER, id TEXT NOT NULL, function TEXT NOT NULL, msp_id TEXT NOT NULL,
    name TEXT NOT NULL, endorsers TEXT NOT NULL, time_ms INTEGER NOT NULL, task TEXT, round INTEGER,
    PRIMARY KEY (block, position)) WITHOUT ROWID;
CREATE INDEX call_of_round ON call (task, round);
CREATE INDEX call_that_creates ON call (block, position) WHERE function = 'tasks:Create';
CREATE TABLE metric (task TEXT, name TEXT, msp_id TEXT, round INTEGER, value INTEGER NOT NULL,
    PRIMARY KEY (task, name, msp_id, round)) WITHOUT ROWID;
CREATE TABLE trade (key TEXT PRIMARY KEY, block INTEGER NOT NULL, position INTEGER NOT NULL) WITHOUT ROWID;
CREATE INDEX trade_in_order ON trade (block, position);
"""
_TRADES = tuple(f"{kind.PREFIX}/" for kind in (Transfer, Spending, Order, Offer))
"""The records for which the table `trade` says when they last changed. They contain no timestamp."""
MEDIAN = ""
"""The value of `metric.msp_id` for the median of all validators' metrics."""


class Snapshot:
    """A consistent, read-only view of the local SQLite copy of the ledger, within one database transaction."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection
        self.height = int(self.meta("height") or 0)
        self.scores: dict[str, ScoreBoard] = {}  # By task. They are slow to read, and a page needs them several times.

    def rows(self, query: str, *values: Any) -> list[Any]:
        """Run an SQL query with these parameter values on the snapshot, and return all its rows."""
        return self._connection.execute(query, values).fetchall()

    def meta(self, name: str) -> Any:
        """Return a metadata value of the local ledger copy, such as "height" or "genesis", or None if it is not set."""
        rows = self.rows("SELECT value FROM meta WHERE name = ?", name)
        return rows[0][0] if rows else None

    def get(self, key: str) -> bytes | None:
        """Return the bytes of the ledger record under a key, or None if there is none."""
        rows = self.rows("SELECT value FROM record WHERE key = ?", key)
        return rows[0][0] if rows else None

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        """Return the bytes of the ledger records under these keys, in one query; None for a key that has none."""
        query = "SELECT key, value FROM record WHERE key IN (SELECT value FROM json_each(?))"
        return list(map(dict(self.rows(query, json.dumps(list(keys)))).get, keys))

    def scan(self, start: str, end: str) -> Iterator[tuple[str, bytes]]:
        """Yield keys and values with start <= key < end, in the order of the keys."""
        yield from self._connection.execute(
            "SELECT key, value FROM record WHERE key >= ? AND key < ? ORDER BY key", (start, end)
        )

    def newest(self, start: str, end: str, limit: int) -> list[Any]:
        """Return up to `limit` records with start <= key < end as parsed JSON, in descending key order."""
        rows = self.rows(
            "SELECT value FROM record WHERE key >= ? AND key < ? ORDER BY key DESC LIMIT ?", start, end, limit
        )
        return [json.loads(value) for (value,) in rows]


class Mirror:
    """The SQLite copy of a channel's contract state, in one file.

    Args:
        path: The database file, which `prepare` creates whenever it is missing.
    """

    def __init__(self, path: Path) -> None:
        self.path = path

    @classmethod
    def of(cls, organisation: Path) -> Self:
        """Return the SQLite ledger copy in an organisation's folder, which its jobs and its web interface share."""
        return cls(organisation / "coordinator" / "ledger.sqlite")

    def prepare(self) -> None:
        """Create the database, or rebuild it if it is corrupt or has another schema version."""
        self.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        try:
            with self._write_transaction() as connection:
                if connection.execute("PRAGMA user_version").fetchone()[0] != SCHEMA:
                    _drop_and_recreate_tables(connection)
        except sqlite3.DatabaseError as error:
            if isinstance(error, sqlite3.OperationalError):
                raise  # deleting the file would not fix a full disk or missing permissions
            self.delete()
            with self._write_transaction() as connection:
                _drop_and_recreate_tables(connection)

    def delete(self) -> None:
        """Delete the SQLite database file and its write-ahead log. The next `prepare` creates an empty database."""
        for suffix in ("", "-wal", "-shm"):
            self.path.with_name(self.path.name + suffix).unlink(missing_ok=True)

    def empty(self) -> None:
        """Delete all contents of the local ledger copy, for example because they belong to another channel."""
        with self._write_transaction() as connection:
            _drop_and_recreate_tables(connection)

    @contextlib.contextmanager
    def reading(self) -> Iterator[Snapshot]:
        """Yield a consistent read-only snapshot of the local SQLite copy of the ledger.

        Raises:
            sqlite3.OperationalError: There is no copy at present.
        """
        uri = f"{self.path.absolute().as_uri()}?mode=ro"
        connection = sqlite3.connect(uri, uri=True, isolation_level=None, timeout=10, check_same_thread=False)
        try:
            connection.execute("BEGIN")
            yield Snapshot(connection)
        finally:
            connection.close()

    @contextlib.contextmanager
    def kept_open(self) -> Iterator[None]:
        """Hold an idle connection, so that SQLite does not checkpoint and remove its write-ahead log at each block."""
        connection = sqlite3.connect(self.path, isolation_level=None)
        try:
            connection.execute("SELECT count(*) FROM meta").fetchone()  # The first read opens the write-ahead log.
            yield
        finally:
            connection.close()

    def height(self) -> int:
        """Return the number of ledger blocks that have been copied to the local database."""
        with self.reading() as reading:
            return reading.height

    def apply(self, block: CopiedBlock) -> bool:
        """Apply a block's writes to the local ledger copy. Return False and change nothing unless it is the next block.

        Raises:
            ForeignBlock: The block's predecessor is not the block that was copied last.
        """
        with self._write_transaction() as connection:
            meta = dict(connection.execute("SELECT name, value FROM meta WHERE name IN ('height', 'tip')").fetchall())
            if meta.get("height", 0) != block.number:
                return False
            if block.number and meta["tip"] != block.previous:
                raise ForeignBlock(f"block {block.number} does not follow what was copied")
            for position, call in enumerate(block.calls):
                _store_call_and_writes(connection, block.number, position, call)
            entries: dict[str, Any] = {"height": block.number + 1, "tip": block.hash}
            if block.number == 0:
                entries["genesis"] = block.hash
            if block.configuration is not None:
                entries |= {"configuration": block.configuration, "configured": block.number}
            connection.executemany("INSERT OR REPLACE INTO meta VALUES (?, ?)", entries.items())
        return True

    @contextlib.contextmanager
    def _write_transaction(self) -> Iterator[sqlite3.Connection]:
        connection = sqlite3.connect(self.path, isolation_level=None, timeout=30)
        try:
            connection.execute("PRAGMA journal_mode=WAL")
            connection.execute("PRAGMA synchronous=NORMAL")  # A block lost in a crash is simply copied again.
            connection.execute("BEGIN IMMEDIATE")
            yield connection
            connection.execute("COMMIT")
        finally:
            connection.close()  # rolls back an uncommitted transaction


class ForeignBlock(ValueError):  # noqa: N818 -- what it is
    """A block from the peer does not belong to the blockchain that the local ledger copy was built from."""


def _drop_and_recreate_tables(connection: sqlite3.Connection) -> None:
    tables = connection.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall()
    for (name,) in tables:
        connection.execute(f'DROP TABLE "{name}"')
    for statement in _TABLES.split(";"):
        connection.execute(statement)
    connection.execute(f"PRAGMA user_version = {SCHEMA}")


def _store_call_and_writes(connection: sqlite3.Connection, block: int, position: int, call: Call) -> None:
    """Insert a contract call into the SQLite ledger copy, and apply its writes to the records and their indexes."""
    connection.execute(
        "INSERT INTO call VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            *(block, position, call.transaction, call.function, call.msp_id, call.name),
            *(",".join(call.endorsers), call.time_ms, call.task, call.round),
        ),
    )
    for key, value in call.writes.items():
        if value is None:
            connection.execute("DELETE FROM record WHERE key = ?", (key,))
            continue
        connection.execute("INSERT OR REPLACE INTO record VALUES (?, ?)", (key, value))
        if key.partition("/")[0] in (Opening.PREFIX, Settlement.PREFIX):
            _index_metrics(connection, json.loads(value))
        elif key.startswith(_TRADES):
            connection.execute("INSERT OR REPLACE INTO trade VALUES (?, ?, ?)", (key, block, position))


def _index_metrics(connection: sqlite3.Connection, record: dict[str, Any]) -> None:
    """Copy a record's evaluation metrics to the table `metric`, from which learning curves can be read quickly."""
    msp_id = record.get("organisation", MEDIAN)
    connection.executemany(
        "INSERT OR REPLACE INTO metric VALUES (?, ?, ?, ?, ?)",
        [(record["task"], name, msp_id, record["round"], value) for name, value in record["metrics"].items()],
    )
