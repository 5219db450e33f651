"""A gateway that knows too few peers causes a block, but seldom."""

from types import SimpleNamespace

import grpc
import pytest
from gateway_server import Failure

from hlf import protoutil
from hlf.gateway import EndorseError, retry
from hlf.gateway.announcements import Outages

TOO_FEW = Failure(grpc.StatusCode.FAILED_PRECONDITION, "no peer combination can satisfy the endorsement policy")
LOST = Failure(grpc.StatusCode.UNAVAILABLE, "connection lost")


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=0)
    monkeypatch.setattr(retry, "_outages", Outages(lambda: clock.now))
    return clock


@pytest.fixture
def submissions_while_failing(network, server, clock):
    """Fail a call at each of the given times, always with a new client, and return the times of the submissions."""

    def run(times, failure=TOO_FEW):
        submitted = []
        for clock.now in times:
            before = len(server.requests["Submit"])
            server.script["Endorse"].append(failure)
            with pytest.raises(EndorseError, match=failure.text):
                retry.RetryingContract(network.contract("kv"), timeout=0).submit("Put", "k", "secret")
            submitted += [clock.now] * (len(server.requests["Submit"]) - before)
        return submitted

    return run


def test_the_transaction_has_no_endorsement_no_writes_and_nothing_of_the_failed_call(submissions_while_failing, server):
    assert submissions_while_failing([0, 4, 5]) == [5]

    envelope = server.requests["Submit"][0].prepared_transaction
    transaction = protoutil.unpack_transaction(protoutil.unpack_envelope(envelope).payload.data)
    assert not transaction.endorsements
    assert not transaction.chaincode_action.results
    assert b"secret" not in envelope.payload


def test_a_real_outage_gets_five_blocks_in_its_first_hour_and_then_one_an_hour():
    blocks = []
    outages = Outages(lambda: now)
    for now in range(3 * 3600):
        outages.note_failure("client", lambda now=now: blocks.append(now))

    assert blocks == [5, 25, 105, 425, 1705, 5305, 8905]


def test_other_failures_cause_no_block(submissions_while_failing):
    assert submissions_while_failing([0, 10, 100], LOST) == []


def test_the_waits_begin_again_after_a_success(submissions_while_failing, contract):
    assert submissions_while_failing([0, 5, 25]) == [5, 25]
    retry.RetryingContract(contract, timeout=0).submit("Put", "k", "v")

    assert submissions_while_failing([30, 34, 35]) == [35]


def test_the_wait_does_not_grow_while_no_orderer_answers(submissions_while_failing, server):
    server.script["Submit"].extend([LOST, LOST])

    assert submissions_while_failing(range(0, 70, 5)) == [5, 25, 45, 65]
