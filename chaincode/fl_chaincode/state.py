"""The contract's access to the world state: the `State` protocol, and typed readers and writers of records.

`server.StubState` implements `State` over a peer, and `memory.MemoryState` in memory. Contract functions never use it
directly. A query gets a `Reader`: records by key, ranges and histories. A writing function gets a `Writer`, which has
no ranges, because any concurrent write into a scanned range would invalidate the transaction.

A transaction cannot read its own writes: Fabric answers every read from the state before the transaction.
"""

from collections.abc import Generator, Iterable, Iterator, Sequence
from typing import NamedTuple, Protocol, TypeVar

from fl_chaincode.codec import Record
from fl_chaincode.levels import NEWEST_LEVEL, level_key

R = TypeVar("R", bound=Record)


class Modification(NamedTuple):
    """One committed write to a key: the transaction's ID, the value (None for a deletion) and the timestamp.

    The client sets the timestamp and no peer verifies it, so no decision depends on it.
    """

    transaction: str
    value: bytes | None
    timestamp_ms: int


Entries = Generator[tuple[str, bytes], None, None]  # a caller that stops early must close it
Modifications = Generator[Modification, None, None]


class State(Protocol):
    """The world state as one transaction sees it. Keys are text, values are never empty."""

    def get(self, key: str) -> bytes | None:
        """Return a key's value in the world state, or None if the key is absent."""

    def get_many(self, keys: Sequence[str]) -> list[bytes | None]:
        """Return the values in the order of the keys; the peer may be asked for all of them at once."""
        ...

    def put(self, key: str, value: bytes) -> None:
        """Write a key's value to the world state."""

    def delete(self, key: str) -> None:
        """Delete a key from the world state."""

    def scan(self, start: str, end: str) -> Entries:
        """Return keys and values with start <= key < end, in the byte order of the keys."""
        ...

    def history(self, key: str) -> Modifications:
        """Return every committed write to a key, the newest first."""
        ...


class KeyReader:
    """A reader of typed ledger records by their keys, with prefetching; the base class of `Reader` and `Writer`."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._read: dict[str, bytes | None] = {}

    def prefetch(self, keys: Iterable[str]) -> None:
        """Fetch several keys in one request to the peer, and cache them for later reads.

        A transaction depends on every key that it reads, so a writing function must name only keys that it needs.
        """
        names = [name for name in dict.fromkeys(keys) if name not in self._read]
        if names:
            self._read |= zip(names, self._state.get_many(names), strict=True)

    def get(self, kind: type[R], *key: str | int) -> R | None:
        """Read and decode the ledger record of a class with these key parts; None if there is none."""
        name = kind.key_of(*key)
        data = self._read[name] if name in self._read else self._state.get(name)
        return None if data is None else kind.decode(data)

    def get_many(self, kind: type[R], keys: Iterable[Sequence[str | int]]) -> list[R | None]:
        """Read and decode several ledger records of one class in one request; None for each missing record."""
        names = [kind.key_of(*key) for key in keys]
        self.prefetch(names)
        contents = [self._read[name] for name in names]
        return [None if data is None else kind.decode(data) for data in contents]


class Reader(KeyReader):
    """The read-only state of a query: records by key, range scans and key histories."""

    def scan(self, kind: type[R], *key_prefix: str | int) -> Iterator[R]:
        """Yield the records whose keys begin with these parts, in the order of their keys."""
        for _, data in self._state.scan(*key_range(kind, *key_prefix)):
            yield kind.decode(data)

    def scan_from(self, start: str, end: str) -> Entries:
        """Return the keys and undecoded values with start <= key < end."""
        return self._state.scan(start, end)

    def value(self, key: str) -> bytes | None:
        """Return the undecoded bytes stored under a ledger key, or None."""
        return self._state.get(key)

    def history(self, key: str) -> Modifications:
        """Return every committed write to a key, the newest first."""
        return self._state.history(key)


def key_range(kind: type[Record], *key_prefix: str | int) -> tuple[str, str]:
    """Return the start and end of the range of ledger keys that begin with these key parts."""
    prefix = kind.key_of(*key_prefix)
    return prefix + "/", prefix + "0"  # "0" is the character after "/"


class Writer(KeyReader):
    """The state of a writing function: records by key, puts and deletes, but no range scans."""

    def __init__(self, state: State, level: int = NEWEST_LEVEL) -> None:
        super().__init__(state)
        self._level = level
        self.written = False

    def has_level(self, level: int) -> bool:
        """Return whether the corrections of this level apply. They do, unless an audit executes an older transaction.

        The question costs a request to the peer, so ask it last, when the old and the corrected rule differ.
        """
        if level > self._level:
            return False
        self.prefetch([level_key(level)])
        return True

    def put(self, record: Record) -> None:
        """Encode a record and write it to the world state under its key."""
        self._state.put(record.key, record.encode())
        self.written = True

    def delete(self, record: Record) -> None:
        """Delete a record from the world state."""
        self._state.delete(record.key)
        self.written = True
