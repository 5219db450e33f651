"""Fault injection for tests: failed endorsements, stalled ordering, lagging peers, broken streams and a full disk.

Faults occur only on request. Until then `Faults.active` is false and the services skip all fault checks; the only cost
is that each open stream is added to a set.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, NoReturn

import grpc
from fabric_protos.peer import proposal_pb2, proposal_response_pb2

from hlf.devnet.handler import ChaincodeError
from hlf.devnet.rpcerror import RpcError
from hlf.ledger.statedb import Snapshot

if TYPE_CHECKING:
    from hlf.devnet.committer import Committer
    from hlf.devnet.orderer import Orderer
    from hlf.ledger.kvledger import KVLedger


class Faults:
    """The faults injected into one devnet. Organisations are identified by their MSP ids.

    Attributes:
        active: Whether a fault has been injected since the last `clear`.
    """

    def __init__(self) -> None:
        self.active = False
        self._ledger: KVLedger | None = None
        self._committer: Committer | None = None
        self._orderer: Orderer | None = None
        self._failing: dict[str, list[int]] = defaultdict(list)
        self._altering: dict[str, int] = defaultdict(int)
        self._commit_status: dict[str, float | None] = {}
        self._lagging: dict[str, _Lag] = {}
        self._streams: dict[str, set[OpenStream]] = defaultdict(set)

    def attach(self, ledger: KVLedger, committer: Committer, orderer: Orderer) -> None:
        """Store the channel's ledger, committer and orderer, so that faults can later be injected into them."""
        self._ledger, self._committer, self._orderer = ledger, committer, orderer

    def clear(self) -> None:
        """End all injected faults, so that stalled ordering resumes and lagging peers catch up."""
        self._failing.clear()
        self._altering.clear()
        self._commit_status.clear()
        for msp_id in list(self._lagging):
            self._lagging.pop(msp_id).end()
        if self._orderer is not None:
            self._orderer.reorder = None
            self._orderer.resume()
        if self._committer is not None:
            self._committer.before_commit = None
        self.active = False

    def fail_endorsement(self, msp_id: str, nth: int = 1) -> None:
        """Inject a fault that makes the `nth` endorsement by an organisation's peer fail, counting from now."""
        self._failing[msp_id].append(nth)
        self.active = True

    def alter_endorsements(self, msp_id: str, times: int = 1) -> None:
        """Make an organisation's peer falsify the result in its next `times` endorsements, to simulate a mismatch."""
        self._altering[msp_id] += times
        self.active = True

    def delay_commit_status(self, msp_id: str, seconds: float) -> None:
        """Make an organisation's gateway delay every response to a commit status request by this many seconds."""
        self._commit_status[msp_id] = seconds
        self.active = True

    def drop_commit_status(self, msp_id: str) -> None:
        """Make the organisation's gateway never answer commit status requests."""
        self._commit_status[msp_id] = None
        self.active = True

    def stall_ordering(self) -> None:
        """Make the orderer queue transactions but create no blocks, until `clear` or `resume_ordering` is called."""
        self._attached_orderer().pause()
        self.active = True

    def resume_ordering(self) -> None:
        """Let the orderer create blocks again after `stall_ordering`."""
        self._attached_orderer().resume()

    def reorder(self) -> None:
        """Reverse the order of transactions within each block."""
        self._attached_orderer().reorder = lambda batch: batch[::-1]
        self.active = True

    def cut_streams(self, msp_id: str) -> int:
        """End a peer's open streams and commit status calls, as a broken connection would; return how many ended."""
        streams = list(self._streams[msp_id])
        for stream in streams:
            stream.cut()
        return len(streams)

    def lag(self, msp_id: str) -> None:
        """Freeze an organisation's peer at the current block, so that it serves stale state until `catch_up`."""
        if msp_id not in self._lagging:
            assert self._ledger is not None
            self._lagging[msp_id] = _Lag(self._ledger)
            self.active = True

    def catch_up(self, msp_id: str) -> None:
        """End the simulated lag of an organisation's peer, so that it sees the newest blocks again."""
        lag = self._lagging.pop(msp_id, None)
        if lag is not None:
            lag.end()

    def fill_disk(self) -> None:
        """Simulate a full disk: every attempt to write a block fails until `clear` or `free_disk` is called."""
        self._attached_committer().before_commit = _raise_disk_full_error
        self.active = True

    def free_disk(self) -> None:
        """End the simulated full disk, so that blocks can be written again."""
        self._attached_committer().before_commit = None

    # Hooks for the services, which call them only while `active`, except for `stream`.

    def before_endorsement(self, msp_id: str) -> None:
        """Count an endorsement by an organisation's peer, and make it fail if `fail_endorsement` has selected it.

        Raises:
            ChaincodeError: This endorsement was scheduled to fail.
        """
        if msp_id in self._failing:
            remaining = [nth - 1 for nth in self._failing[msp_id]]
            self._failing[msp_id] = [nth for nth in remaining if nth > 0]
            if 0 in remaining:
                raise ChaincodeError("this endorsement fails on request")

    def alter_endorsement(self, msp_id: str, payload: bytes) -> bytes:
        """Return an endorser's proposal response payload, with a falsified chaincode result if a test asks for it.

        A test calls `alter_endorsements` to have an organisation's next few payloads falsified. After that many,
        payloads are returned unchanged.
        """
        if self._altering[msp_id] <= 0:
            return payload
        self._altering[msp_id] -= 1
        parsed = proposal_response_pb2.ProposalResponsePayload.FromString(payload)
        action = proposal_pb2.ChaincodeAction.FromString(parsed.extension)
        action.response.payload += b" (altered on request)"
        parsed.extension = action.SerializeToString()
        altered: bytes = parsed.SerializeToString()
        return altered

    async def before_commit_status(self, msp_id: str) -> None:
        """Wait for the injected delay of an organisation's commit status responses, or for ever if they are dropped."""
        if msp_id in self._commit_status:
            seconds = self._commit_status[msp_id]
            if seconds is None:
                await asyncio.Event().wait()
            else:
                await asyncio.sleep(seconds)

    def lagging_snapshot(self, msp_id: str) -> Snapshot | None:
        """Return the ledger snapshot at which an organisation's peer is frozen, or None if it does not lag."""
        lag = self._lagging.get(msp_id)
        return lag.snapshot() if lag is not None else None

    def lagging_height(self, msp_id: str) -> int | None:
        """Return the ledger height at which an organisation's peer is frozen, or None if it does not lag."""
        lag = self._lagging.get(msp_id)
        return lag.height if lag is not None else None

    async def wait_for_block(self, msp_id: str, height: int) -> None:
        """Wait for as long as a test keeps an organisation's peer lagging with fewer than `height` blocks."""
        lag = self._lagging.get(msp_id)
        if lag is not None and lag.height < height:
            await lag.ended.wait()

    @contextmanager
    def stream(self, msp_id: str) -> Iterator[OpenStream]:
        """Register the gRPC call that the current asyncio task serves, so that a test can break it with `cut_streams`.

        The call stays registered, under this organisation's peer, until the context exits.

        Raises:
            RpcError: `cut_streams` ended the stream.
        """
        task = asyncio.current_task()
        assert task is not None
        stream = OpenStream(task)
        self._streams[msp_id].add(stream)
        try:
            yield stream
        except asyncio.CancelledError:
            if stream.was_cut and task.uncancel() == 0:
                _raise_stream_cut_error()
            raise
        finally:
            self._streams[msp_id].discard(stream)

    def _attached_orderer(self) -> Orderer:
        assert self._orderer is not None
        return self._orderer

    def _attached_committer(self) -> Committer:
        assert self._committer is not None
        return self._committer


def _raise_stream_cut_error() -> NoReturn:
    raise RpcError(grpc.StatusCode.UNAVAILABLE, "this stream was cut on request") from None


def _raise_disk_full_error() -> NoReturn:
    raise sqlite3.OperationalError("database or disk is full")


class OpenStream:
    """A running gRPC call to a devnet peer or orderer, which a test can `cut` to simulate a lost connection."""

    def __init__(self, task: asyncio.Task[object]) -> None:
        self._task = task
        self._sends = False
        self.was_cut = False

    @contextmanager
    def sending(self) -> Iterator[None]:
        """Return a context manager that postpones a simulated connection failure while one message is being sent.

        If a test ends this stream with `cut` during the context, the stream fails only afterwards. gRPC would send the
        client no status at all if the call were cancelled in the middle of a message.

        Raises:
            RpcError: `cut` was called while the message was being sent.
        """
        self._sends = True
        yield
        self._sends = False
        if self.was_cut:
            _raise_stream_cut_error()

    def cut(self) -> None:
        """End the gRPC stream to simulate a broken connection. A message that is being sent is completed first."""
        self.was_cut = True
        if not self._sends:
            self._task.cancel()


class _SharedSnapshot(Snapshot):
    """A snapshot shared by several simulators. Closing it leaves the underlying snapshot open."""

    def __init__(self, pinned: Snapshot) -> None:
        self.__dict__.update(pinned.__dict__)

    def close(self) -> None:
        """Do nothing, because other transaction simulators still use this ledger snapshot of a lagging peer."""


class _Lag:
    """The state of a lagging peer: a ledger snapshot pinned at one height."""

    def __init__(self, ledger: KVLedger) -> None:
        # While this snapshot is open, SQLite keeps the old state that the lagging peer serves.
        self._pinned = ledger.snapshot()
        self.height = self._pinned.height
        self.ended = asyncio.Event()

    def snapshot(self) -> Snapshot:
        """Return the old ledger state that a peer serves while a test makes it lag behind the other peers."""
        return _SharedSnapshot(self._pinned)

    def end(self) -> None:
        """Release the lagging peer's frozen ledger snapshot, and wake the callers that wait for it to catch up."""
        self._pinned.close()
        self.ended.set()
