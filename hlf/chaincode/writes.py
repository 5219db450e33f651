"""The buffer for a transaction's writes, which are sent to the peer only after the chaincode has succeeded."""

from collections.abc import Iterator

from fabric_protos.peer import chaincode_shim_pb2
from fabric_protos.peer.chaincode_shim_pb2 import WriteRecord

from hlf.chaincode.features import PeerFeatures
from hlf.chaincode.message import ChaincodeMessage, Message
from hlf.chaincode.transaction import Transaction

MAX_BATCH_BYTES = 16 * 1024 * 1024  # far below the 100 MiB of a message, as a peer holds many batches at once


class WriteBuffer:
    """A buffer that holds a transaction's last write to each key until the chaincode has succeeded.

    Fabric never lets a transaction read its own writes, so delaying them changes no result. If the chaincode rejects
    the transaction, no write is sent to the peer.
    """

    def __init__(self) -> None:
        self._records: dict[str, Message] = {}

    def put(self, key: str, value: bytes) -> None:
        """Buffer a new value for a key, replacing any earlier write to that key in this transaction."""
        self._records[key] = WriteRecord(key=key, value=value, type=WriteRecord.PUT_STATE)

    def delete(self, key: str) -> None:
        """Buffer the deletion of a key, replacing any earlier write to that key in this transaction."""
        self._records[key] = WriteRecord(key=key, type=WriteRecord.DEL_STATE)

    def flush(self, transaction: Transaction, features: PeerFeatures) -> None:
        """Send the buffered writes to the peer, in batches if it supports them, and wait for each acknowledgement.

        Raises:
            PeerError: The peer refused a write.
            StreamClosedError: The stream to the peer has ended, or the peer did not reply in time.
        """
        if features.write_batch:
            for batch in self._serialized_batches(features.write_batch):
                transaction.request(ChaincodeMessage.WRITE_BATCH_STATE, batch)
        else:
            for record in self._records.values():
                transaction.request(*_single_write_request(record))
        self._records.clear()

    def _serialized_batches(self, max_records: int) -> Iterator[bytes]:
        """Yield the buffered writes as serialized messages, split by number of records and by size."""
        batch: list[Message] = []
        size = 0
        for record in self._records.values():
            if batch and (len(batch) == max_records or size + record.ByteSize() > MAX_BATCH_BYTES):
                yield _serialize_write_batch(batch)
                batch, size = [], 0
            batch.append(record)
            size += record.ByteSize()
        if batch:
            yield _serialize_write_batch(batch)


def _serialize_write_batch(records: list[Message]) -> bytes:
    serialized: bytes = chaincode_shim_pb2.WriteBatchState(rec=records).SerializeToString()
    return serialized


def _single_write_request(record: Message) -> tuple[int, bytes]:
    if record.type == WriteRecord.DEL_STATE:
        return ChaincodeMessage.DEL_STATE, chaincode_shim_pb2.DelState(key=record.key).SerializeToString()
    put = chaincode_shim_pb2.PutState(key=record.key, value=record.value)
    return ChaincodeMessage.PUT_STATE, put.SerializeToString()
