"""Find a task's last block: the last one that wrote any of its records."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from hashlib import sha256

from fabric_protos.common import common_pb2

from fabric_fl.audit.reexecute import written_values
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.older_contracts import ContractTooOldError
from fl_chaincode import canonical
from fl_chaincode.record_types import KINDS
from hlf.channel.txvalidator import VALID
from hlf.ledger.rwset import TxRWSet
from hlf.protoutil import TRANSACTIONS_FILTER, unpack_envelope, unpack_transaction


class TaskEnd:
    """Recognises the block by which every record of a task has its present value.

    This includes late attestations, validations and a withdrawal. It needs neither the peer's history of keys nor any
    later block.
    """

    def __init__(self, ledger: FLLedger, chaincode: str, task: str) -> None:
        self._chaincode, self._task = chaincode, task.encode()
        self._awaited = {key: sha256(value).digest() for key, value in _records_of(ledger, task)}

    def up_to(self, blocks: Iterable[common_pb2.Block]) -> Iterator[common_pb2.Block]:
        """Yield a channel's blocks, which must begin with the first, up to and including the task's last."""
        for block in blocks:
            yield block
            for key, value in self._writes(block):
                if value is not None and self._awaited.get(key) == sha256(value).digest():
                    del self._awaited[key]
            if not self._awaited:
                return

    def _writes(self, block: common_pb2.Block) -> Iterator[tuple[str, bytes | None]]:
        """Yield the keys and values that a block's valid transactions write, if they mention the task."""
        for data, code in zip(block.data.data, block.metadata.metadata[TRANSACTIONS_FILTER], strict=False):
            if code == VALID and self._task in data:
                envelope = unpack_envelope(data)
                if envelope.channel_header.type == common_pb2.ENDORSER_TRANSACTION:
                    results = unpack_transaction(envelope.payload.data).chaincode_action.results
                    yield from written_values(TxRWSet.parse(results), self._chaincode).items()


def _records_of(ledger: FLLedger, task: str) -> Iterator[tuple[str, bytes]]:
    """Yield the key and the stored bytes of each record that belongs to a task."""
    for kind in KINDS.values():
        if kind.KEY[:1] != ("task",):
            continue
        with suppress(ContractTooOldError):  # An earlier contract does not know every kind of record.
            for key, record in ledger.records_as_json(kind, {"task": task}):
                yield key, canonical.encode(record)
