"""Store a channel's committed blocks, and look them up by number or by transaction id."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from dataclasses import dataclass

from fabric_protos.common import common_pb2

from hlf.protoutil import COMMIT_HASH, TRANSACTIONS_FILTER

_FIRST = "SELECT block, tx, code FROM transactions WHERE tx_id=? ORDER BY block, tx LIMIT 1"


@dataclass(frozen=True)
class TxStatus:
    """A transaction's position in the chain and its validation code.

    Attributes:
        tx_id: The transaction id from the channel header; empty if there is none.
        block: The block's number.
        index: The position in the block.
        code: Fabric's ``TxValidationCode``.
    """

    tx_id: str
    block: int
    index: int
    code: int


class BlockStore:
    """Access to a ledger's stored blocks and its index of transactions, through one SQLite connection."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection

    def height(self) -> int:
        """Return the number of stored blocks."""
        (last,) = self._connection.execute("SELECT max(number) FROM blocks").fetchone()
        return 0 if last is None else int(last) + 1

    def add(self, number: int, header_hash: bytes, data: bytes) -> None:
        """Insert a serialised block under its number and header hash."""
        self._connection.execute("INSERT INTO blocks VALUES (?, ?, ?)", (number, header_hash, data))

    def index(self, statuses: Iterable[TxStatus]) -> None:
        """Add each transaction's ID, position in the chain and validation code to the transaction index."""
        rows = [(each.tx_id, each.block, each.index, each.code) for each in statuses]
        self._connection.executemany("INSERT INTO transactions VALUES (?, ?, ?, ?)", rows)

    def data(self, number: int) -> bytes | None:
        """Return the serialised block with this number, or None if there is none."""
        row = self._connection.execute("SELECT data FROM blocks WHERE number=?", (number,)).fetchone()
        return row[0] if row else None

    def header_hash(self, number: int) -> bytes | None:
        """Return the header hash of the block with this number, or None if there is none."""
        row = self._connection.execute("SELECT header_hash FROM blocks WHERE number=?", (number,)).fetchone()
        return row[0] if row else None

    def number_of(self, header_hash: bytes) -> int | None:
        """Return the number of the block with this header hash, or None if there is none."""
        row = self._connection.execute("SELECT number FROM blocks WHERE header_hash=?", (header_hash,)).fetchone()
        return row[0] if row else None

    def status(self, tx_id: str) -> TxStatus | None:
        """Return the position and validation code of the first transaction with this ID, or None if there is none."""
        row = self._connection.execute(_FIRST, (tx_id,)).fetchone()
        return TxStatus(tx_id, *row) if row else None


def orderer_view(block: common_pb2.Block) -> common_pb2.Block:
    """Return a copy of the block as the orderer has it, without the validation flags and commit hash of a peer."""
    view = common_pb2.Block()
    view.CopyFrom(block)
    for slot in (TRANSACTIONS_FILTER, COMMIT_HASH):
        if slot < len(view.metadata.metadata):
            view.metadata.metadata[slot] = b""
    return view
