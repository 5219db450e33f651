"""Checkpoints that record an event listener's position, so that after a restart it resumes where it last saved."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from hlf.errors import FabricError
from hlf.osutil.atomic_write import write_atomically

if TYPE_CHECKING:
    from hlf.gateway.chaincode_events import ChaincodeEvent


class Checkpoint(Protocol):
    """A position in the chain: the block to read next and, within it, the last transaction that was handled."""

    @property
    def block_number(self) -> int | None:
        """The number of the block at which an event listener resumes, or None if no position is recorded."""
        ...

    @property
    def transaction_id(self) -> str | None:
        """The ID of the last transaction that was handled in the current block, or None if there is none."""
        ...


class CheckpointError(FabricError):
    """A checkpoint file cannot be read."""

    code = "FL-CHECKPOINT"
    remedy = "Delete the file to start over from the configured block, or restore it."


class InMemoryCheckpointer:
    """A record in memory of how far an event listener has got in the chain, so that it can resume from there."""

    def __init__(self, block_number: int | None = None, transaction_id: str | None = None) -> None:
        self._block_number = block_number
        self._transaction_id = transaction_id

    @property
    def block_number(self) -> int | None:
        """The number of the block at which an event listener resumes, or None if no position is recorded."""
        return self._block_number

    @property
    def transaction_id(self) -> str | None:
        """The ID of the last transaction that was handled in the current block, or None if there is none."""
        return self._transaction_id

    def checkpoint_block(self, block_number: int) -> None:
        """Record that an event listener has processed this whole block, so that it resumes at the next block."""
        self._save_position(block_number + 1, None)

    def checkpoint_transaction(self, block_number: int, transaction_id: str) -> None:
        """Record that an event listener has processed a block up to and including this transaction."""
        self._save_position(block_number, transaction_id)

    def checkpoint_chaincode_event(self, event: ChaincodeEvent) -> None:
        """Record that an event listener has processed everything up to and including this chaincode event."""
        self.checkpoint_transaction(event.block_number, event.transaction_id)

    def _save_position(self, block_number: int, transaction_id: str | None) -> None:
        """Keep in memory the block at which an event listener resumes, and the last transaction handled in it."""
        self._block_number, self._transaction_id = block_number, transaction_id

    def __repr__(self) -> str:
        return f"{type(self).__name__}(block_number={self._block_number}, transaction_id={self._transaction_id!r})"


class FileCheckpointer(InMemoryCheckpointer):
    """A checkpointer that saves its position to a file, atomically and durably, so that it survives a crash.

    Raises:
        CheckpointError: The file exists but is not a checkpoint.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        super().__init__()
        self._path = Path(path)
        try:
            text = self._path.read_text(encoding="utf-8")
        except FileNotFoundError:
            return
        self._block_number, self._transaction_id = _parse_checkpoint_file(text, self._path)

    def _save_position(self, block_number: int, transaction_id: str | None) -> None:
        """Write the event listener's position to the checkpoint file atomically, and then keep it in memory."""
        # The same two fields as the official clients write, so that one may take over from the other.
        state = {"blockNumber": str(block_number)} | ({"transactionId": transaction_id} if transaction_id else {})
        write_atomically(self._path, json.dumps(state), durable=True)
        super()._save_position(block_number, transaction_id)


def _parse_checkpoint_file(text: str, path: Path) -> tuple[int | None, str | None]:
    try:
        state = json.loads(text)
        block_number = state.get("blockNumber")
        number = None if block_number is None else int(block_number)
    except (ValueError, TypeError, AttributeError) as error:
        raise CheckpointError(f"{path} is not a checkpoint: {error}") from error
    transaction_id = state.get("transactionId")
    if transaction_id is not None and not isinstance(transaction_id, str):
        raise CheckpointError(f"{path} is not a checkpoint: transactionId is not a string")
    return number, transaction_id
