"""The SQLite database that stores a ledger: one writer, and any number of concurrent snapshots.

In write-ahead log (WAL) mode, each reader keeps seeing the state at its start while the writer continues. An in-memory
ledger is the same file in a directory of shared memory, because SQLite's own memory databases lock their readers out.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import sqlite3
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from hlf.osutil import portability

_SCHEMA_VERSION = 1
_SCHEMA = """
CREATE TABLE meta (name TEXT PRIMARY KEY, value) WITHOUT ROWID;
CREATE TABLE blocks (number INTEGER PRIMARY KEY, header_hash BLOB NOT NULL UNIQUE, data BLOB NOT NULL);
CREATE TABLE transactions (tx_id TEXT, block INTEGER, tx INTEGER, code INTEGER NOT NULL,
    PRIMARY KEY (tx_id, block, tx)) WITHOUT ROWID;
CREATE TABLE state (namespace TEXT, collection TEXT, key BLOB, value BLOB NOT NULL,
    block INTEGER NOT NULL, tx INTEGER NOT NULL, PRIMARY KEY (namespace, collection, key)) WITHOUT ROWID;
CREATE TABLE history (namespace TEXT, key BLOB, block INTEGER, tx INTEGER,
    PRIMARY KEY (namespace, key, block, tx)) WITHOUT ROWID;
CREATE TABLE private_state (namespace TEXT, collection TEXT, key BLOB, value BLOB NOT NULL,
    block INTEGER NOT NULL, tx INTEGER NOT NULL, PRIMARY KEY (namespace, collection, key)) WITHOUT ROWID;
CREATE TABLE transient (tx_id TEXT PRIMARY KEY, height INTEGER NOT NULL, data BLOB NOT NULL) WITHOUT ROWID;
"""
_PREFIX = "fabric-ledger-"
_SHARED_MEMORY = Path("/dev/shm")  # noqa: S108 -- mkdtemp creates a private directory in it
_MIN_FREE_BYTES = 1 << 30
"""Free space required in /dev/shm. Docker gives a container only 64 MB there, which one task's ledger fills."""
_IDLE_READERS = 16
_ABANDONED_AFTER_S = 60.0
"""Age at which an unlocked directory counts as abandoned, rather than as still being created."""


class LedgerInUse(RuntimeError):  # noqa: N818
    """Another process has this ledger open."""


class LedgerCorrupt(RuntimeError):  # noqa: N818
    """The stored ledger is damaged, or belongs to a different channel or schema version."""


class Database:
    """A ledger's SQLite database, with one connection for writing and a pool of connections for reading.

    Args:
        directory: The ledger's directory, created if absent. None keeps the ledger in memory until it is closed.
        on_disk: Without a directory, use a temporary one in `TMPDIR` instead of memory. It is not synced.

    Raises:
        LedgerInUse: Another process has the ledger open.
        LedgerCorrupt: The file is not a ledger, or has another database schema.
    """

    def __init__(self, directory: Path | None, *, on_disk: bool = False) -> None:
        self._is_temporary = directory is None
        self._directory = _temporary_directory(on_disk=on_disk) if directory is None else directory
        self._directory.mkdir(parents=True, exist_ok=True)
        self._lock_file = _lock_ledger_directory(self._directory)
        self._path = self._directory / "ledger.sqlite3"
        self._readers: list[sqlite3.Connection] = []
        self._readers_lock = threading.Lock()
        self._closed = False
        self.write_lock = threading.Lock()
        with contextlib.ExitStack() as opened:  # closes everything again if opening fails
            opened.enter_context(self._lock_file)
            try:
                self.writer = self._open_sqlite_connection()
                opened.callback(self.writer.close)
                self._create_or_check_schema()
            except sqlite3.DatabaseError as error:
                raise LedgerCorrupt(f"{self._path} is not a ledger of this program: {error}") from error
            opened.pop_all()

    @contextlib.contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        """Run a write transaction, which is atomic and is durable once the context exits."""
        with self.write_lock:
            self.writer.execute("BEGIN IMMEDIATE")
            try:
                yield self.writer
                self.writer.execute("COMMIT")
            except BaseException:
                if self.writer.in_transaction:
                    self.writer.execute("ROLLBACK")
                raise

    @contextlib.contextmanager
    def reader(self) -> Iterator[sqlite3.Connection]:
        """Yield a read-only SQLite connection from the pool, for short queries that need no consistent snapshot."""
        connection = self.acquire_reader()
        try:
            yield connection
        finally:
            self.release_reader(connection)

    def acquire_reader(self) -> sqlite3.Connection:
        """Take a read-only SQLite connection from the pool, or open a new one. Return it with `release_reader`."""
        with self._readers_lock:
            if self._closed:
                raise sqlite3.ProgrammingError("the ledger is closed")
            if self._readers:
                return self._readers.pop()
        connection = self._open_sqlite_connection()
        connection.execute("PRAGMA query_only=ON")
        return connection

    def release_reader(self, connection: sqlite3.Connection) -> None:
        """Return a read-only SQLite connection to the pool, ending any transaction that it still has open."""
        if connection.in_transaction:
            connection.execute("ROLLBACK")
        with self._readers_lock:
            if not self._closed and len(self._readers) < _IDLE_READERS:
                self._readers.append(connection)
                return
        connection.close()

    def get_meta(self, name: str) -> str | int | bytes | None:
        """Return a value from the ledger database's metadata table, or None if it is not set."""
        row = self.writer.execute("SELECT value FROM meta WHERE name=?", (name,)).fetchone()
        return row[0] if row else None

    def set_meta(self, name: str, value: str | int | bytes) -> None:
        """Store a value in the ledger database's metadata table, in a separate transaction."""
        with self.transaction() as writer:
            writer.execute("INSERT OR REPLACE INTO meta VALUES (?, ?)", (name, value))

    def close(self) -> None:
        """Close the SQLite connections and release the directory's lock. A temporary ledger's files are deleted."""
        with self._readers_lock:
            if self._closed:
                return
            self._closed = True
            readers, self._readers = self._readers, []
        for connection in readers:
            connection.close()
        with self.write_lock:
            self.writer.close()
        self._lock_file.close()
        if self._is_temporary:
            shutil.rmtree(self._directory, ignore_errors=True)

    def _open_sqlite_connection(self) -> sqlite3.Connection:
        # Connections move between threads, but the pool and the write lock ensure one thread at a time.
        connection = sqlite3.connect(self._path, isolation_level=None, check_same_thread=False, timeout=30)
        try:
            connection.execute(f"PRAGMA synchronous={'OFF' if self._is_temporary else 'FULL'}")
        except BaseException:
            connection.close()
            raise
        return connection

    def _create_or_check_schema(self) -> None:
        self.writer.execute("PRAGMA journal_mode=WAL")
        version = self.writer.execute("PRAGMA user_version").fetchone()[0]
        if version == 0:
            self.writer.executescript(f"BEGIN; {_SCHEMA} PRAGMA user_version={_SCHEMA_VERSION}; COMMIT;")
        elif version != _SCHEMA_VERSION:
            raise LedgerCorrupt(f"{self._path} has schema {version}; this program knows {_SCHEMA_VERSION}")


def _lock_ledger_directory(directory: Path) -> IO[bytes]:
    # The kernel releases the lock however the process ends.
    lock_file = (directory / "lock").open("wb")
    try:
        portability.lock(lock_file, wait=False)
    except OSError as error:
        lock_file.close()
        raise LedgerInUse(f"another process has the ledger in {directory} open") from error
    return lock_file


def _temporary_directory(*, on_disk: bool) -> Path:
    """Create a directory for a temporary ledger: in `/dev/shm` if that has enough free space, unless `on_disk`."""
    temporary = Path(tempfile.gettempdir())
    if portability.is_posix():
        for parent in {_SHARED_MEMORY, temporary}:
            _remove_abandoned(parent)
    has_room = os.access(_SHARED_MEMORY, os.W_OK) and shutil.disk_usage(_SHARED_MEMORY).free >= _MIN_FREE_BYTES
    return Path(tempfile.mkdtemp(prefix=_PREFIX, dir=_SHARED_MEMORY if has_room and not on_disk else temporary))


def _remove_abandoned(parent: Path) -> None:
    """Delete the temporary directories of ledgers that killed processes have left behind."""
    for directory in parent.glob(f"{_PREFIX}*"):
        try:
            if time.time() - directory.stat().st_mtime > _ABANDONED_AFTER_S:
                _lock_ledger_directory(directory).close()
                shutil.rmtree(directory, ignore_errors=True)
        except (LedgerInUse, OSError):
            continue  # in use, or another user's
