"""A copy of a ledger in memory: what the contract wrote there, as the blocks of a channel would say it."""

import hashlib
import json

from fabric_fl.ledger.mirror import Call, CopiedBlock, Mirror
from fl_chaincode.caller import Caller
from fl_chaincode.memory import MemoryLedger


def block_hash(number: int) -> bytes:
    return hashlib.sha256(f"block {number}".encode()).digest()


class RecordedLedger(MemoryLedger):
    """Keep, beside the state, each valid call with what it wrote."""

    def __init__(self, consortium=()):
        super().__init__(consortium)
        self.blocks = [CopiedBlock(0, block_hash(0), b"", (), b"the channel's configuration")]
        self._callers = {}

    def endorse(self, caller: Caller, function: str, *arguments: str):
        transaction = super().endorse(caller, function, *arguments)
        self._callers[id(transaction)] = (caller, function, transaction)
        return transaction

    def commit(self, *block):
        valid = super().commit(*block)
        calls = []
        for index, transaction in enumerate(block):
            if valid[index] and transaction.state.writes:
                caller, function, _ = self._callers[id(transaction)]
                event = json.loads(transaction.outcome.event[1]) if transaction.outcome.event else {}
                calls.append(
                    Call(
                        transaction=hashlib.sha256(f"{self.height} {index}".encode()).hexdigest(),
                        function=function,
                        msp_id=caller.msp_id,
                        name=caller.common_name,
                        endorsers=tuple(self.consortium[:2]),
                        time_ms=1_700_000_000_000 + self.height * 1000,
                        task=event.get("task"),
                        round=event.get("round"),
                        writes=dict(transaction.state.writes),
                    )
                )
        number = len(self.blocks)
        self.blocks.append(CopiedBlock(number, block_hash(number), block_hash(number - 1), tuple(calls)))
        return valid


def copy(ledger: RecordedLedger, path) -> Mirror:
    """Return an up-to-date copy of the ledger in a file."""
    mirror = Mirror(path)
    mirror.prepare()
    for block in ledger.blocks[mirror.height() :]:
        assert mirror.apply(block)
    return mirror
