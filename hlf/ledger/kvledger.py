"""The ledger of one channel: blocks, world state, history and transaction index, committed together.

A block and all its effects are one SQLite transaction, which is synced before clients are notified. After a crash, a
block is therefore either complete or absent, and no reported commit is lost.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from fabric_protos.common import common_pb2, ledger_pb2
from fabric_protos.peer import transaction_pb2

from hlf.ledger.batchpreparer import PreparedBatch, prepare_batch, private_updates
from hlf.ledger.blockstore import BlockStore, TxStatus, orderer_view
from hlf.ledger.commithash import commit_hash
from hlf.ledger.database import Database, LedgerCorrupt, LedgerInUse
from hlf.ledger.rwset import Height
from hlf.ledger.simulator import TxSimulator
from hlf.ledger.statedb import HistoryDB, Snapshot, StateDB
from hlf.protoutil import (
    COMMIT_HASH,
    TRANSACTIONS_FILTER,
    block_data_hash,
    block_header_hash,
    last_config_index,
)

__all__ = ["CommittedBlock", "InvalidBlock", "KVLedger", "LedgerCorrupt", "LedgerInUse", "TxStatus", "orderer_view"]

_TRANSIENT_BLOCKS = 1000
"""How many blocks private data waits for its transaction (Fabric's ``transientstoreMaxBlockRetention``)."""


class InvalidBlock(ValueError):  # noqa: N818 -- what it is
    """A block that does not continue the chain."""


@dataclass(frozen=True)
class CommittedBlock:
    """A committed block, and the validation status of its transactions.

    Attributes:
        block: The block, with validation flags and commit hash.
        data: The serialised block.
        statuses: One status per transaction, in order.
    """

    block: common_pb2.Block
    data: bytes
    statuses: tuple[TxStatus, ...]

    @property
    def number(self) -> int:
        """The block's number in the chain."""
        number: int = self.block.header.number
        return number


class KVLedger:
    """One channel's ledger: its blocks, world state, key history and transaction index.

    Any thread may read it, but only one thread at a time may commit blocks.
    """

    def __init__(self, database: Database, channel_id: str) -> None:
        self._database = database
        self.channel_id = channel_id
        self._blocks = BlockStore(database.writer)
        self._state = StateDB(database.writer)
        self._history = HistoryDB(database.writer)
        self._height = self._blocks.height()
        tip = self.block(self._height - 1) if self._height else None
        self._tip_hash = block_header_hash(tip.header) if tip else b""
        self._commit_hash = _commit_hash_of(tip) if tip else b""

    @classmethod
    def open(cls, directory: Path | None, channel_id: str, *, on_disk: bool = False) -> KVLedger:
        """Open or create a channel's ledger, verifying its hash chain if it was not closed properly.

        Args:
            directory: The ledger's directory. None keeps the ledger in memory.
            channel_id: The channel's name.
            on_disk: Without a directory, use a temporary one in `TMPDIR` instead of memory.

        Raises:
            LedgerInUse: Another process has the ledger open.
            LedgerCorrupt: The ledger is damaged, or belongs to another channel.
        """
        database = Database(directory, on_disk=on_disk)
        try:
            ledger = cls(database, channel_id)
            ledger._check_and_mark_open()
        except BaseException:
            database.close()
            raise
        return ledger

    def _check_and_mark_open(self) -> None:
        """Check that the stored ledger belongs to this channel, and record in its database that it is now in use.

        If the ledger was not closed properly last time, as after a crash, its chain of block hashes is verified too.
        """
        stored = self._database.get_meta("channel")
        if stored is None:
            self._database.set_meta("channel", self.channel_id)
        elif stored != self.channel_id:
            raise LedgerCorrupt(f"the ledger is that of channel {stored!r}, not of {self.channel_id!r}")
        elif not self._database.get_meta("closed"):
            self.verify_chain()
        self._database.set_meta("closed", 0)

    def close(self) -> None:
        """Close the ledger; snapshots must have been closed before."""
        try:
            self._database.set_meta("closed", 1)
        finally:
            self._database.close()

    @property
    def height(self) -> int:
        """The number of committed blocks."""
        return self._height

    @property
    def tip_hash(self) -> bytes:
        """The header hash of the last block, which the next block must carry as its previous hash."""
        return self._tip_hash

    def snapshot(self) -> Snapshot:
        """Return a consistent read-only view of the ledger's current state. The caller must close it promptly."""
        return Snapshot(self._database)

    def new_simulator(self, tx_id: str) -> TxSimulator:
        """Return a transaction simulator with its own snapshot. Close it promptly."""
        return TxSimulator(self.snapshot(), tx_id)

    def block_bytes(self, number: int) -> bytes | None:
        """Return the serialised block with this number, or None if there is none."""
        with self._database.reader() as connection:
            return BlockStore(connection).data(number)

    def block(self, number: int) -> common_pb2.Block | None:
        """Return the parsed block with this number, or None if there is none."""
        data = self.block_bytes(number)
        return common_pb2.Block.FromString(data) if data is not None else None

    def block_by_hash(self, header_hash: bytes) -> common_pb2.Block | None:
        """Return the block with this header hash, or None if there is none."""
        with self._database.reader() as connection:
            number = BlockStore(connection).number_of(header_hash)
        return self.block(number) if number is not None else None

    def block_by_tx_id(self, tx_id: str) -> common_pb2.Block | None:
        """Return the block that contains the transaction with this ID, or None if there is none."""
        status = self.tx_status(tx_id)
        return self.block(status.block) if status is not None else None

    def last_config(self) -> int:
        """Return the number of the newest configuration block, or 0 if there is none yet."""
        tip = self.block(self._height - 1) if self._height else None
        return last_config_index(tip) if tip is not None else 0

    def last_config_block(self) -> common_pb2.Block | None:
        """Return the channel's newest configuration block, or None if the ledger is empty."""
        return self.block(self.last_config())

    def tx_status(self, tx_id: str) -> TxStatus | None:
        """Return the position and validation code of the transaction with this ID, or None if the ledger lacks it.

        If the ID was submitted more than once, its first occurrence counts.
        """
        with self._database.reader() as connection:
            return BlockStore(connection).status(tx_id)

    def tx_exists(self, tx_id: str) -> bool:
        """Return whether the ledger has a transaction with this ID, whether valid or invalid."""
        return self.tx_status(tx_id) is not None

    def transaction(self, tx_id: str) -> transaction_pb2.ProcessedTransaction | None:
        """Return the envelope and validation code of the transaction with this ID, or None if there is none."""
        status = self.tx_status(tx_id)
        block = self.block(status.block) if status is not None else None
        if status is None or block is None:
            return None
        envelope = common_pb2.Envelope.FromString(block.data.data[status.index])
        return transaction_pb2.ProcessedTransaction(transactionEnvelope=envelope, validationCode=status.code)

    def chain_info(self, height: int | None = None) -> ledger_pb2.BlockchainInfo:
        """Return the ledger's height, or an earlier `height`, with the hashes of the last two blocks up to it."""
        with self._database.reader() as connection:
            blocks = BlockStore(connection)
            height = blocks.height() if height is None else height
            current, previous = blocks.header_hash(height - 1), blocks.header_hash(height - 2)
        return ledger_pb2.BlockchainInfo(height=height, currentBlockHash=current, previousBlockHash=previous)

    def put_transient(self, tx_id: str, data: bytes) -> None:
        """Store an endorsed transaction's private writes (``TxPvtReadWriteSet``) until its block is committed."""
        with self._database.transaction() as connection:
            connection.execute("INSERT OR REPLACE INTO transient VALUES (?, ?, ?)", (tx_id, self._height, data))

    def commit(self, block: common_pb2.Block, codes: Sequence[int]) -> CommittedBlock:
        """Check a block for MVCC conflicts, then commit it with its state, history and index updates.

        Args:
            block: The next block. The final validation codes and the commit hash are written into its metadata.
            codes: Each transaction's validation code after the checks of its format, signatures and endorsements.

        Raises:
            InvalidBlock: The block does not follow the ledger's last block.
            sqlite3.Error: The block could not be written; nothing has changed.
        """
        self._check_block_extends_chain(block, codes)
        batch = prepare_batch(block, codes, self._state)
        flags = bytes(status.code for status in batch.statuses)
        block.metadata.metadata[TRANSACTIONS_FILTER] = flags
        digest = b""
        if block.header.number > 0:
            digest = commit_hash(flags, batch.updates, self._commit_hash)
            block.metadata.metadata[COMMIT_HASH] = common_pb2.Metadata(value=digest).SerializeToString()
        data: bytes = block.SerializeToString()
        header_hash = block_header_hash(block.header)
        with self._database.transaction():
            self._blocks.add(block.header.number, header_hash, data)
            self._write_index_state_and_history(batch)
            self._commit_private_data(block.header.number, batch)
        self._tip_hash, self._commit_hash = header_hash, digest
        self._height += 1
        return CommittedBlock(block, data, batch.statuses)

    def verify_chain(self) -> None:
        """Verify the ledger's hash chain: each block's data hash, its header hash, and its link to the previous block.

        Raises:
            LedgerCorrupt: A block is missing or has been modified.
        """
        previous = b""
        for number, block in self._stored_blocks():
            if block.header.number != number or block.header.previous_hash != previous:
                raise LedgerCorrupt(f"block {number} does not follow the block before it")
            if block_data_hash(block.data) != block.header.data_hash:
                raise LedgerCorrupt(f"block {number}: its transactions are not those that its header names")
            previous = block_header_hash(block.header)
            if previous != self._blocks.header_hash(number):
                raise LedgerCorrupt(f"block {number}: its header has been changed")

    def rebuild_state(self) -> None:
        """Rebuild the world state, history and transaction index from the blocks, checking every commit hash.

        Raises:
            LedgerCorrupt: A recomputed commit hash differs from the one stored in its block; nothing has changed.
        """
        previous = b""
        with self._database.transaction() as connection:
            for table in ("state", "history", "transactions"):
                connection.execute(f"DELETE FROM {table}")  # noqa: S608 -- the three names above
            for number, block in self._stored_blocks():
                flags = block.metadata.metadata[TRANSACTIONS_FILTER]
                batch = prepare_batch(block, flags, self._state, find_conflicts=False)
                if number > 0:
                    previous = commit_hash(flags, batch.updates, previous)
                    if previous != _commit_hash_of(block):
                        raise LedgerCorrupt(f"block {number}: its updates do not give its commit hash")
                self._write_index_state_and_history(batch)

    def state_hash(self) -> bytes:
        """Return a SHA-256 hash of the whole world state, with which two states can be compared."""
        with self.snapshot() as snapshot:
            return snapshot.state.hash()

    def _stored_blocks(self) -> Iterator[tuple[int, common_pb2.Block]]:
        for number in itertools.count():
            data = self._blocks.data(number)
            if data is None:
                if number != self._blocks.height():
                    raise LedgerCorrupt(f"block {number} is missing")
                return
            yield number, common_pb2.Block.FromString(data)

    def _check_block_extends_chain(self, block: common_pb2.Block, codes: Sequence[int]) -> None:
        header = block.header
        if header.number != self._height:
            raise InvalidBlock(f"block {header.number} came where block {self._height} should")
        if header.previous_hash != self._tip_hash:
            raise InvalidBlock(f"block {header.number} does not follow block {self._height - 1}")
        if header.data_hash != block_data_hash(block.data):
            raise InvalidBlock(f"block {header.number}: the data hash is not that of its transactions")
        if len(codes) != len(block.data.data):
            raise InvalidBlock(f"block {header.number}: {len(codes)} codes for {len(block.data.data)} transactions")

    def _write_index_state_and_history(self, batch: PreparedBatch) -> None:
        self._blocks.index(batch.statuses)
        self._state.apply(batch.updates)
        self._history.add(batch.history)

    def _commit_private_data(self, number: int, batch: PreparedBatch) -> None:
        """Move the private writes of a block's valid transactions from the transient store to the private state.

        Transient data that has waited for too many blocks is deleted.
        """
        writer = self._database.writer
        for status in batch.statuses:
            rwset = batch.rwsets.get(status.index)
            if rwset is None or not any(part.collections for part in rwset.namespaces):
                continue
            row = writer.execute("SELECT data FROM transient WHERE tx_id=?", (status.tx_id,)).fetchone()
            if row is not None:
                self._state.apply_private(private_updates(rwset, row[0], Height(number, status.index)))
                writer.execute("DELETE FROM transient WHERE tx_id=?", (status.tx_id,))
        writer.execute("DELETE FROM transient WHERE height<?", (number - _TRANSIENT_BLOCKS,))


def _commit_hash_of(block: common_pb2.Block) -> bytes:
    metadata = common_pb2.Metadata.FromString(block.metadata.metadata[COMMIT_HASH])
    value: bytes = metadata.value
    return value
