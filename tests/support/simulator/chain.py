"""The real contract behind simulated peers. Transactions take time, conflict, and outlive their sender."""

from functools import partial

import grpc
from fabric_protos.peer.transaction_pb2 import MVCC_READ_CONFLICT

from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.creators import SignedCall
from fabric_fl.ledger.transport import PATIENCE
from fl_chaincode.caller import ROLES, ROLES_ATTRIBUTE, Caller
from fl_chaincode.canonical import H
from fl_chaincode.dispatching import dispatch
from fl_chaincode.errors import FLError
from fl_chaincode.memory import MemoryLedger
from hlf.gateway.chaincode_events import ChaincodeEvent
from hlf.gateway.commit import Status
from hlf.gateway.errors import CommitError, CommitStatusError, EndorseError, EvaluateError
from hlf.gateway.retry import DISAGREEMENT

_ENDORSING_S = 0.01
_UNAVAILABLE = grpc.StatusCode.UNAVAILABLE


class Chain:
    """The ordered blocks, one for each transaction.

    Attributes:
        states: The world state after each block.
        written_at: When a transaction last changed the state.
        ended_at: When the task had ended and was settled; None until then.
        settled_at: When each round was settled, by its number.
    """

    def __init__(self, history):
        self._history, self.ledger = history, MemoryLedger(history.scenario.members)
        self.states, self.signed, self.peers = [self.ledger.state()], {}, []
        self.written_at, self.ended_at, self.settled_at = 0.0, None, {}
        self._answers, self._unsettled = {}, set()

    def evaluate(self, height, caller, function, args):
        key = (height, caller.msp_id, function, args)
        if key not in self._answers:
            self._answers[key] = self.execute(height, caller, function, args).payload
        return self._answers[key]

    def execute(self, height, caller, function, args):
        try:
            return dispatch(self.states[height], caller, function, args, self.ledger.consortium)
        except FLError as error:
            raise LedgerRefused(error.code, error.message) from error

    def order(self, transaction, caller, call):
        """Put a transaction into a block, and return its status."""
        (is_valid,) = self.ledger.commit(transaction)
        self.states.append(self.ledger.state())
        name = H("a transaction in memory", self.ledger.height, 0)
        self.signed[name] = SignedCall(caller.msp_id, call)
        for peer in self.peers:
            peer.catch_up()
        clock = self._history.clock
        clock.active_at = clock.now
        if is_valid and transaction.state.writes:
            self.written_at = clock.now
        if call[0].startswith("rounds:") and self.ended_at is None:
            self._note_progress(self._history.ledger.head(call[1]), clock.now)
        short = (argument for argument in call[2:] if len(argument) < 20)
        self._history.log(caller.msp_id, call[0], *short, "" if is_valid else "conflicts")
        return Status(name, 0 if is_valid else MVCC_READ_CONFLICT, self.ledger.height)

    def _note_progress(self, head, now):
        self.settled_at |= dict.fromkeys(self._unsettled.difference(head.unsettled), now)
        self._unsettled = set(head.unsettled)
        if head.status != "running" and not head.unsettled:
            self.ended_at = now


class Peer:
    """One organisation's peer and gateway.

    Args:
        history: The history.
        msp_id: The organisation.
        has_fault: Returns whether the peer now has the named fault.
    """

    def __init__(self, history, msp_id, has_fault=lambda _kind: False):
        self._history, self._chain, self._has_fault = history, history.chain, has_fault
        self._caller = Caller(msp_id, common_name="user", attributes={ROLES_ATTRIBUTE: ",".join(ROLES)})
        self.height, self.changed = self._chain.ledger.height, history.clock.condition()
        self._chain.peers.append(self)

    def client(self):
        return FLLedger(self, lambda: Events(self, self._chain.ledger.events), signed=self._chain.signed.__getitem__)

    def catch_up(self):
        if not (self._has_fault("peer behind") or self._has_fault("peer down")):
            self.height = self._chain.ledger.height
            self.changed.notify_all()

    def evaluate(self, function, /, *args):
        if self._has_fault("peer down"):
            raise EvaluateError("connection refused", grpc_code=_UNAVAILABLE)
        return self._chain.evaluate(self.height, self._caller, function, args)

    def submit(self, function, /, *args):
        clock, faults = self._history.clock, self._history.faults
        clock.spend(_ENDORSING_S)
        transaction = self._endorse(function, args)
        order = partial(self._chain.order, transaction, self._caller, (function, *args))
        if clock.process is None:  # The simulation's own calls take no time.
            order()
            return transaction.outcome.payload
        if function == "attestations:Submit":
            self._history.verdict.note_attestation(clock.process.member, args[-1])
        fault, statuses = faults.draw(f"sending {function}", only=("lost reply", "dies sending")), []
        delay = self._history.scenario.block_s + (fault.seconds if fault else 0)
        clock.spawn(lambda: statuses.append(order()), after=delay)
        if fault:
            faults.cause(fault)
            clock.spend(1)
            raise CommitStatusError("the reply was lost", grpc_code=_UNAVAILABLE)
        if not self.changed.wait_for(lambda: statuses and statuses[0].block_number <= self.height, PATIENCE):
            raise CommitStatusError("deadline exceeded", grpc_code=grpc.StatusCode.DEADLINE_EXCEEDED)
        if not statuses[0].successful:
            raise CommitError(statuses[0])
        faults.perhaps(function)
        return transaction.outcome.payload

    def _endorse(self, function, args):
        """Return the transaction, if a majority of the peers computes the same as this one."""
        if self._has_fault("peer down"):
            raise EndorseError("connection refused", grpc_code=_UNAVAILABLE)
        ledger = self._chain.ledger
        is_behind = self.height < ledger.height
        own = self._chain.execute(self.height, self._caller, function, args) if is_behind else None
        try:
            transaction = ledger.endorse(self._caller, function, *args)
        except FLError as error:
            if is_behind:
                raise EndorseError(DISAGREEMENT, grpc_code=grpc.StatusCode.ABORTED) from None
            raise LedgerRefused(error.code, error.message) from error
        versions = filter(None, transaction.state.reads.values())
        if is_behind and (own != transaction.outcome or any(block > self.height for block, _ in versions)):
            raise EndorseError(DISAGREEMENT, grpc_code=grpc.StatusCode.ABORTED)
        return transaction


class Events:
    """The chaincode events of the blocks that a peer gets from now on."""

    def __init__(self, peer, events):
        self._peer, self._events, self._is_closed = peer, events, False
        self._next = sum(block <= peer.height for block, _, _ in events)

    def __iter__(self):
        while self._peer.changed.wait_for(lambda: self._is_closed or self._has_next()) and not self._is_closed:
            block, name, payload = self._events[self._next]
            self._next += 1
            yield ChaincodeEvent(block, f"{self._next:064x}", "fl", name, payload)

    def close(self):
        self._is_closed = True
        self._peer.changed.notify_all()

    def _has_next(self):
        return self._next < len(self._events) and self._events[self._next][0] <= self._peer.height
