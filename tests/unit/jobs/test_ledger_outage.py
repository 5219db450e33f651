"""A job waits while the ledger is unavailable, whichever call the outage interrupts."""

import threading
import time
from unittest.mock import Mock

import grpc
import pytest
from organisations import TASK, Consortium
from waiting import wait_for

from fabric_fl.cli.support.wait_for_counts import await_counts
from fabric_fl.jobs import retry
from fabric_fl.jobs.exit_status import read_exit_status
from fabric_fl.jobs.retry import LedgerOutage
from fabric_fl.ledger import FLLedger, transport
from hlf.gateway.errors import CommitStatusError, EndorseError, EvaluateError, GatewayError, SubmitError
from hlf.gateway.retry import is_transient

UNAVAILABLE = {"grpc_code": grpc.StatusCode.UNAVAILABLE}
ALONE = {"trainers": ["Org1MSP"], "validators": ["Org1MSP"], "k": 1, "q": 1, "rounds": 1, "budget": 0}


class Interrupted:
    """A contract in which the first call of every function fails, except for the very first call."""

    def __init__(self, contract, arrives):
        self._contract, self._arrives = contract, arrives
        self.called = []

    def _is_first(self, name):
        self.called.append(name)
        return len(self.called) > 1 and self.called[1:].count(name) == 1

    def evaluate(self, name, *args):
        if self._is_first(name):
            raise EvaluateError("connection refused", **UNAVAILABLE)
        return self._contract.evaluate(name, *args)

    def submit(self, name, *args):
        if not self._is_first(name):
            return self._contract.submit(name, *args)
        if self._arrives:
            self._contract.submit(name, *args)
        raise CommitStatusError("connection refused", **UNAVAILABLE)


@pytest.mark.parametrize("arrives", [True, False], ids=["committed", "lost"])
def test_a_job_that_is_interrupted_in_every_function_reaches_the_same_model(tmp_path, monkeypatch, arrives):
    monkeypatch.setattr(retry, "_LOOK_S", 0)
    monkeypatch.setattr("fabric_fl.jobs.runner.POLL_S", 0.01)
    calm, troubled = Consortium(tmp_path / "calm"), Consortium(tmp_path / "troubled")
    for consortium in (calm, troubled):
        consortium.create_task(**ALONE)
    contract = Interrupted(troubled.ledgers["Org1MSP"]._contract, arrives)
    ledger, told = FLLedger(contract, troubled.chain.events, patience=0), []
    ledger.participants()

    with calm.participant("Org1MSP") as me, troubled.participant("Org1MSP", ledger=ledger, on_wait=told.append) as you:
        assert you.run(TASK).digest == me.run(TASK).digest

    assert {"updates:Submit", "updates:Reveal", "attestations:Submit", "models:Latest"} <= {*contract.called}
    assert told[:2] == [
        "waits for the ledger, and continues automatically: connection refused",
        "the ledger is available again",
    ]


class Switched:
    """A contract that can be switched off. Its client repeats the calls, so that the job sees no error."""

    def __init__(self, consortium, msp_id):
        self._contract, self.is_down, self.has_failed = consortium.ledgers[msp_id]._contract, False, False
        self.ledger = FLLedger(self, consortium.chain.events)

    def _call(self, call, *args):
        if self.is_down:
            self.has_failed = True
            raise EvaluateError("connection refused", **UNAVAILABLE)
        return call(*args)

    def evaluate(self, *args):
        return self._call(self._contract.evaluate, *args)

    def submit(self, *args):
        return self._call(self._contract.submit, *args)


def test_ledger_outage_does_not_count_towards_the_tasks_patience(consortium, monkeypatch):
    consortium.create_task(k=3, min_updates=2, rounds=1, patience_s=3600)
    contracts = {msp_id: Switched(consortium, msp_id) for msp_id in ("Org1MSP", "Org2MSP")}
    clock, skipped = time.monotonic, [0]
    monkeypatch.setattr(transport, "scheduler", Mock(monotonic=lambda: clock() + skipped[0]))
    monkeypatch.setattr("fabric_fl.jobs.waiting.phase_timer.scheduler", transport.scheduler)

    def outage_of_two_hours(step, *_):
        if step == "journaled":
            wait_for(lambda: len(consortium.ledgers["Org3MSP"].status(TASK).submitted) == 2, 60)
            for contract in contracts.values():
                contract.is_down = True
            wait_for(lambda: all(contract.has_failed for contract in contracts.values()), 60)
            skipped[0] = 7200
            for contract in contracts.values():
                contract.is_down = False
            time.sleep(2)  # for the others to vote, if they are going to

    others = [consortium.participant(msp_id, ledger=contract.ledger) for msp_id, contract in contracts.items()]
    consortium.run([*others, consortium.participant("Org3MSP", on_step=outage_of_two_hours)])

    assert not [step for _, step, _ in consortium.steps if step.startswith("voted")]
    assert len(consortium.ledgers["Org1MSP"].latest_model(TASK).included) == 3


@pytest.mark.parametrize("last_step", ["journaled", "aggregated"])
def test_a_member_is_told_what_its_outage_has_cost(consortium, monkeypatch, last_step):
    monkeypatch.setattr(transport, "_OUTAGE_S", 0.5)
    is_late = last_step == "journaled"
    consortium.create_task(k=3, min_updates=3 - is_late, rounds=1, budget=900, scoring={"rule": "standing"})
    contract, ledger, told = Switched(consortium, "Org3MSP"), consortium.ledgers["Org1MSP"], []

    def reconnect():
        wait_for(lambda: ledger.status(TASK).finished and not ledger.head(TASK).unsettled, 120)
        contract.is_down = False

    def disconnect(step, *_):
        if step == last_step and not contract.has_failed:
            contract.is_down = True
            threading.Thread(target=reconnect).start()

    cut_off = consortium.participant("Org3MSP", ledger=contract.ledger, on_step=disconnect, on_wait=told.append)

    def await_outage(step, *_):
        if step == "aggregated":
            wait_for(lambda: contract.is_down, 120)

    consortium.run([*(consortium.participant(name, on_step=await_outage) for name in ("Org1MSP", "Org2MSP")), cut_off])

    mean = sum(ledger.scores(TASK).rounds[0].settlement.payments.values()) // 2
    assert mean > 300
    assert [notice for notice in told if "cost" in notice] == [
        "task-1: an outage has cost you round 1. Model 1 lacks your "
        + (
            f"update. That round paid you 0 tokens, and those who trained {mean} on average."
            if is_late
            else "check, so you are not paid for checking in that round."
        )
    ]


def test_a_job_ends_if_the_ledger_has_never_answered_and_records_why(consortium):
    class Unreachable:
        def evaluate(self, *_):
            raise EvaluateError("connection refused", **UNAVAILABLE)

    ledger = FLLedger(Unreachable(), consortium.chain.events, patience=0)
    with consortium.participant("Org1MSP", ledger=ledger) as me, pytest.raises(EvaluateError):
        me.run(TASK)
    assert read_exit_status(consortium.folder / "Org1MSP" / "private", TASK).message == "connection refused"


def test_the_creator_waits_for_the_initial_counts_through_an_outage(consortium, monkeypatch, tmp_path):
    monkeypatch.setattr(retry, "_LOOK_S", 0)
    consortium.create_task()
    counted = Mock(side_effect=[EvaluateError("connection refused", **UNAVAILABLE), "the draft"])

    assert await_counts(counted, consortium.ledgers["Org1MSP"], "Org1MSP", TASK, tmp_path, "") == "the draft"


@pytest.fixture
def waiting(consortium):
    consortium.create_task()
    return LedgerOutage(consortium.ledgers["Org1MSP"], print)


@pytest.mark.parametrize("kind", [SubmitError, CommitStatusError])
def test_a_transaction_with_an_unknown_outcome_is_waited_for_but_not_repeated(waiting, kind):
    error = kind("no orderers could successfully process transaction", **UNAVAILABLE)
    waiting.raise_unless_transient(error)
    assert not is_transient(error)


@pytest.mark.parametrize(
    "error",
    [
        SubmitError("received unsuccessful response from orderer: BAD_REQUEST", grpc_code=grpc.StatusCode.ABORTED),
        CommitStatusError("client identity expired", **UNAVAILABLE),
        CommitStatusError("Channel closed!", grpc_code=grpc.StatusCode.CANCELLED),
        EvaluateError("certificate has expired", **UNAVAILABLE),
    ],
    ids=lambda error: error.code,
)
def test_permanent_gateway_error_is_raised_without_waiting(waiting, error):
    with pytest.raises(GatewayError):
        waiting.raise_unless_transient(error)


def test_an_unfamiliar_error_of_a_peer_is_waited_for_one_day(waiting, monkeypatch):
    error = EndorseError("write /var/ledger/000012.log: no space left on device", grpc_code=grpc.StatusCode.UNKNOWN)
    for now in (0, 86_399):
        monkeypatch.setattr("time.monotonic", lambda now=now: now)
        waiting.raise_unless_transient(error)
    monkeypatch.setattr("time.monotonic", lambda: 86_400)
    with pytest.raises(EndorseError):
        waiting.raise_unless_transient(error)
