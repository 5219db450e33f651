"""The world state (each key's latest value and version), the history index, and snapshots of both."""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from types import TracebackType
from typing import NamedTuple, Self

from hlf.ledger.database import Database
from hlf.ledger.rwset import Height

PUBLIC = ""
"""The collection name for public state. Other collections hold hashes of private keys and values."""

_GET = "SELECT value, block, tx FROM state WHERE namespace=? AND collection=? AND key=?"
_GET_SEVERAL = "SELECT key, value, block, tx FROM state WHERE namespace=? AND collection='' AND key IN ({})"
_VERSION = "SELECT block, tx FROM state WHERE namespace=? AND collection=? AND key=?"
_RANGE = "SELECT key, value, block, tx FROM state WHERE namespace=? AND collection='' AND key>=?"
_KEYS_PER_QUERY = 500
"""Keys per SQL query. Old SQLite versions allow at most 999 parameters."""
_PRIVATE = "SELECT value, block, tx FROM private_state WHERE namespace=? AND collection=? AND key=?"


class VersionedValue(NamedTuple):
    """A value in the world state, with the position in the chain of the transaction that wrote it."""

    value: bytes
    version: Height


class Update(NamedTuple):
    """A write to a key. A value of None deletes the key."""

    value: bytes | None
    version: Height


class UpdateBatch:
    """The pending world state writes of one block's valid transactions. Only the last write to each key is kept."""

    def __init__(self) -> None:
        self._updates: dict[tuple[str, str], dict[bytes, Update]] = {}

    def put(self, namespace: str, collection: str, key: bytes, update: Update) -> None:
        """Record a pending write to a key, replacing any earlier write to it in this block."""
        self._updates.setdefault((namespace, collection), {})[key] = update

    def get(self, namespace: str, collection: str, key: bytes) -> Update | None:
        """Return this block's pending write to a key, or None if there is none."""
        return self._updates.get((namespace, collection), {}).get(key)

    def range(self, namespace: str, start: bytes, end: bytes) -> Iterator[tuple[bytes, Update]]:
        """Yield the pending writes to public keys with start ≤ key < end, in key order. An empty `end` is unbounded."""
        updates = self._updates.get((namespace, PUBLIC), {})
        for key in sorted(updates):
            if key >= start and (not end or key < end):
                yield key, updates[key]

    def sorted(self) -> Iterator[tuple[str, str, bytes, Update]]:
        """Yield (namespace, collection, key, update) for each pending write, in sorted order, public keys first."""
        for namespace, collection in sorted(self._updates):
            updates = self._updates[namespace, collection]
            for key in sorted(updates):
                yield namespace, collection, key, updates[key]


class StateDB:
    """Access to the world state through one SQLite connection: the ledger's writing connection or a snapshot's."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection
        self._open: set[sqlite3.Cursor] = set()

    def get(self, namespace: str, key: bytes, collection: str = PUBLIC) -> VersionedValue | None:
        """Return a key's committed value and version from the world state, or None if it has none."""
        row = self._connection.execute(_GET, (namespace, collection, key)).fetchone()
        return VersionedValue(row[0], Height(row[1], row[2])) if row else None

    def get_several(self, namespace: str, keys: Sequence[bytes]) -> dict[bytes, VersionedValue]:
        """Return the values and versions of several public keys, by key, omitting keys that have no value."""
        entries: dict[bytes, VersionedValue] = {}
        for start in range(0, len(keys), _KEYS_PER_QUERY):
            batch = keys[start : start + _KEYS_PER_QUERY]
            query = _GET_SEVERAL.format(",".join("?" * len(batch)))
            for key, value, block, tx in self._connection.execute(query, (namespace, *batch)):
                entries[key] = VersionedValue(value, Height(block, tx))
        return entries

    def version(self, namespace: str, key: bytes, collection: str = PUBLIC) -> Height | None:
        """Return the block and transaction numbers of a key's last write, or None if the key has no value."""
        row = self._connection.execute(_VERSION, (namespace, collection, key)).fetchone()
        return Height(row[0], row[1]) if row else None

    def range(self, namespace: str, start: bytes, end: bytes) -> Iterator[tuple[bytes, VersionedValue]]:
        """Yield the public keys with start ≤ key < end and their versioned values. An empty `end` is unbounded.

        The keys come in byte order, and are read lazily.
        """
        condition, arguments = (" AND key<?", (namespace, start, end)) if end else ("", (namespace, start))
        cursor = self._connection.execute(f"{_RANGE}{condition} ORDER BY key", arguments)
        self._open.add(cursor)
        try:
            for key, value, block, tx in cursor:
                yield key, VersionedValue(value, Height(block, tx))
        finally:
            self._open.discard(cursor)
            cursor.close()

    def close_queries(self) -> None:
        """Close the SQLite cursors of unfinished range queries, which would keep the connection reading old state."""
        while self._open:
            self._open.pop().close()

    def get_private(self, namespace: str, collection: str, key: bytes) -> VersionedValue | None:
        """Return the plaintext value and version of a private data key, or None if this peer does not have it."""
        row = self._connection.execute(_PRIVATE, (namespace, collection, key)).fetchone()
        return VersionedValue(row[0], Height(row[1], row[2])) if row else None

    def apply(self, batch: UpdateBatch) -> None:
        """Write a block's updates to the world state, within an SQLite transaction that the caller has begun."""
        puts, deletes = [], []
        for namespace, collection, key, update in batch.sorted():
            if update.value is None:
                deletes.append((namespace, collection, key))
            else:
                puts.append((namespace, collection, key, update.value, *update.version))
        self._connection.executemany("DELETE FROM state WHERE namespace=? AND collection=? AND key=?", deletes)
        self._connection.executemany("INSERT OR REPLACE INTO state VALUES (?, ?, ?, ?, ?, ?)", puts)

    def apply_private(self, updates: Iterable[tuple[str, str, bytes, Update]]) -> None:
        """Write or delete plaintext values in the private data collections."""
        for namespace, collection, key, update in updates:
            if update.value is None:
                self._connection.execute(
                    "DELETE FROM private_state WHERE namespace=? AND collection=? AND key=?",
                    (namespace, collection, key),
                )
            else:
                self._connection.execute(
                    "INSERT OR REPLACE INTO private_state VALUES (?, ?, ?, ?, ?, ?)",
                    (namespace, collection, key, update.value, *update.version),
                )

    def hash(self) -> bytes:
        """Return a SHA-256 hash of all keys, values and versions, with which two world states can be compared."""
        digest = hashlib.sha256()
        rows = self._connection.execute(
            "SELECT namespace, collection, key, value, block, tx FROM state ORDER BY namespace, collection, key"
        )
        for namespace, collection, key, value, block, tx in rows:
            for each in (namespace.encode(), collection.encode(), key, value, Height(block, tx).to_bytes()):
                digest.update(len(each).to_bytes(8, "big"))
                digest.update(each)
        return digest.digest()


class HistoryDB:
    """An index of which transactions wrote each ledger key. The written values are stored only in the blocks."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection

    def add(self, writes: Iterable[tuple[str, bytes, Height]]) -> None:
        """Add (namespace, key, position in the chain) for each write to the key history index."""
        rows = [(namespace, key, *height) for namespace, key, height in writes]
        self._connection.executemany("INSERT OR IGNORE INTO history VALUES (?, ?, ?, ?)", rows)

    def newest_first(self, namespace: str, key: bytes) -> list[Height]:
        """Return the block and transaction numbers of every write to a key, newest first."""
        rows = self._connection.execute(
            "SELECT block, tx FROM history WHERE namespace=? AND key=? ORDER BY block DESC, tx DESC", (namespace, key)
        )
        return [Height(block, tx) for block, tx in rows]


class Snapshot:
    """A read-only view of the ledger at one height, which later commits do not change.

    Close it promptly, because SQLite's write-ahead log keeps growing while it is open.

    Attributes:
        height: The number of blocks in the snapshot.
        state: World state at that height.
        history: The history index at that height.
    """

    def __init__(self, database: Database) -> None:
        self._database = database
        self._connection: sqlite3.Connection | None = database.acquire_reader()
        # SQLite fixes the snapshot only at the transaction's first read, so read now.
        self._connection.execute("BEGIN")
        (last,) = self._connection.execute("SELECT max(number) FROM blocks").fetchone()
        self.height: int = 0 if last is None else last + 1
        self.state = StateDB(self._connection)
        self.history = HistoryDB(self._connection)

    def get(self, namespace: str, key: str) -> VersionedValue | None:
        """Return a public key's value and version in this snapshot, or None if it has none."""
        return self.state.get(namespace, key.encode())

    def range(self, namespace: str, start: str, end: str) -> Iterator[tuple[str, VersionedValue]]:
        """Yield the keys with start ≤ key < end and their versioned values, in order. An empty bound is unlimited."""
        for key, value in self.state.range(namespace, start.encode(), end.encode()):
            yield key.decode(), value

    def block_data(self, number: int) -> bytes | None:
        """Return the serialised block with this number, or None if the snapshot does not include it."""
        assert self._connection is not None
        row = self._connection.execute("SELECT data FROM blocks WHERE number=?", (number,)).fetchone()
        return row[0] if row else None

    def close(self) -> None:
        """End the snapshot's open queries, and return its SQLite connection to the pool."""
        if self._connection is not None:
            connection, self._connection = self._connection, None
            self.state.close_queries()
            self._database.release_reader(connection)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()
