"""Find the organisation whose writes keep invalidating a call, so that the caller can name it."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from fabric_protos.common import common_pb2
from fabric_protos.peer import transaction_pb2

from fabric_fl.notices import warn
from hlf.gateway import Network
from hlf.gateway.commit import Status
from hlf.gateway.errors import CommitError, GatewayError
from hlf.gateway.retry import CONFLICTS
from hlf.identity import Identity, InvalidIdentity
from hlf.ledger.rwset import TxRWSet
from hlf.protoutil import TRANSACTIONS_FILTER, MalformedMessage, unpack_envelope, unpack_transaction

_log = logging.getLogger(__name__)
_USUAL_CONFLICTS = 3  # Honest members cause a few, as when all join a task at once. Their writers are not looked up.
_SAME_WRITER = 3  # An organisation is named once it has caused so many further conflicts of one call, on one key.
_PROGRESS = ("rounds:Seal", "rounds:Commit", "rounds:Abort", "rounds:Settle")  # These advance a task; nobody is blamed.
_BLOCKS = 30  # The write that has invalidated a transaction is looked for in so many blocks before it.


@dataclass(frozen=True)
class ConflictingWrite:
    """A write to a key that another transaction had read: the writer's MSP ID, the function it called, and the key."""

    msp_id: str
    function: str
    key: str


class RepeatedConflictError(CommitError):
    """A transaction was invalidated again and again, by the writes of one organisation."""

    code = "FL-GATEWAY-CONFLICTS"

    def __init__(self, status: Status, function: str, write: ConflictingWrite) -> None:
        GatewayError.__init__(
            self,
            f"{function} is invalidated again and again ({status.name}), because {write.msp_id} keeps changing "
            f"{write.key} with {write.function}",
            transaction_id=status.transaction_id,
            remedy=f"Ask {write.msp_id} to stop. If it does not, a majority can suspend it: "
            f"`fabric-fl consortium vote suspend {write.msp_id}`.",
        )
        self.status = status


WriteFinder = Callable[[Status], ConflictingWrite | None]


class LostConflicts:
    """The conflicts that one call loses while it is retried. It warns once if one organisation keeps causing them.

    Args:
        function: The contract function that is called.
        find_write: Returns the write that has invalidated a transaction; None for a ledger without blocks.
    """

    def __init__(self, function: str, find_write: WriteFinder | None) -> None:
        self._function, self._find_write = function, find_write
        self._lost = 0
        self._writers: Counter[tuple[str, str]] = Counter()
        self._repeated: ConflictingWrite | None = None

    def explained(self, error: GatewayError) -> GatewayError:
        """Count a failed attempt. Return its error, or one that names the organisation that keeps causing it."""
        if self._find_write is None or not isinstance(error, CommitError) or error.status.name not in CONFLICTS:
            return error
        self._lost += 1
        if self._repeated is not None:
            return RepeatedConflictError(error.status, self._function, self._repeated)
        write = self._find_write(error.status) if self._lost > _USUAL_CONFLICTS else None
        if write is None or write.function in _PROGRESS:
            return error
        self._writers[write.msp_id, write.key] += 1
        if self._writers[write.msp_id, write.key] < _SAME_WRITER:
            return error
        self._repeated = write
        named = RepeatedConflictError(error.status, self._function, write)
        warn(_log, "FL-WARN-CONFLICTS", "%s. %s", named.message, named.remedy)
        return named


def conflicting_write(network: Network, chaincode: str, status: Status) -> ConflictingWrite | None:
    """Return the last write to a key that an invalidated transaction had read; None if the blocks do not show one."""
    earlier: list[ConflictingWrite] = []
    first = max(0, status.block_number - _BLOCKS)
    # This only explains an error, so its own failure must not take that error's place.
    with suppress(GatewayError, MalformedMessage, InvalidIdentity), network.block_events(start_block=first) as blocks:
        for block in blocks:
            for transaction, reads, writes in _transactions(block, chaincode):
                if transaction == status.transaction_id:
                    return next((write for write in reversed(earlier) if write.key in reads), None)
                earlier += writes
            if block.header.number >= status.block_number:
                break
    return None


def _transactions(block: common_pb2.Block, chaincode: str) -> Iterator[tuple[str, set[str], list[ConflictingWrite]]]:
    """Yield the ID, the keys read and the effective writes of each transaction that is valid or lost a conflict."""
    for data, code in zip(block.data.data, block.metadata.metadata[TRANSACTIONS_FILTER], strict=False):
        if code not in (transaction_pb2.VALID, transaction_pb2.MVCC_READ_CONFLICT):
            continue  # Its bytes can be anything.
        envelope = unpack_envelope(data)
        if envelope.channel_header.type != common_pb2.ENDORSER_TRANSACTION:
            continue
        call = unpack_transaction(envelope.payload.data)
        own = [
            part.kv for part in TxRWSet.parse(call.chaincode_action.results).namespaces if part.namespace == chaincode
        ]
        written = [write.key for part in own for write in part.writes] if code == transaction_pb2.VALID else []
        writes = [
            ConflictingWrite(
                Identity.deserialize(envelope.signature_header.creator).msp_id,
                call.spec.input.args[0].decode(errors="replace"),
                key,
            )
            for key in written
        ]
        yield envelope.channel_header.tx_id, {read.key for part in own for read in part.reads}, writes
