"""The orderer's block cutter, which groups transactions into batches by count and size.

References:
    Fabric, ``orderer/common/blockcutter/blockcutter.go``.
"""

from __future__ import annotations

from hlf.channel.channelconfig import BatchSettings


class BlockCutter:
    """Collect transactions until they fill a block, by count or by size. The orderer handles the batch timeout."""

    def __init__(self, settings: BatchSettings) -> None:
        self._settings = settings
        self._batch: list[bytes] = []
        self._size = 0

    def __len__(self) -> int:
        return len(self._batch)

    def ordered(self, envelope: bytes, size: int) -> list[list[bytes]]:
        """Add a transaction to the pending batch, and return the batches that are now ready to become blocks.

        The result has at most two batches, each a list of serialised transactions.

        Args:
            envelope: The serialised transaction.
            size: The size of the transaction's payload and signature, in bytes.
        """
        batches = []
        if size > self._settings.preferred_max_bytes:
            # An oversized transaction gets its own block, after the pending ones.
            if self._batch:
                batches.append(self.cut())
            batches.append([envelope])
            return batches
        if self._size + size > self._settings.preferred_max_bytes:
            batches.append(self.cut())
        self._batch.append(envelope)
        self._size += size
        if len(self._batch) >= self._settings.max_message_count:
            batches.append(self.cut())
        return batches

    def cut(self) -> list[bytes]:
        """Return the pending transactions as the batch for the next block, and start an empty batch."""
        batch, self._batch, self._size = self._batch, [], 0
        return batch
