"""Retries: a transaction is resubmitted until its outcome is known, and never executed twice."""

import grpc
import pytest
from gateway_server import Failure

from hlf.gateway.commit import Status, SubmittedTransaction
from hlf.gateway.errors import (
    CommitError,
    CommitStatusError,
    EndorseError,
    ErrorDetail,
    EvaluateError,
    SubmitError,
)
from hlf.gateway.retry import Backoff, RetryingContract, is_doubtful, is_outage, is_transient, submit_until_committed

LOST = Failure(grpc.StatusCode.UNAVAILABLE, "connection lost")
CANCELLED = Failure(grpc.StatusCode.CANCELLED, "CANCELLED")
LATE = Failure(grpc.StatusCode.DEADLINE_EXCEEDED, "too late")
NOBODY = Failure(grpc.StatusCode.FAILED_PRECONDITION, "no peers available to evaluate chaincode kv in channel fl")
NOT_INSTALLED = Failure(NOBODY.code, f"no endorsers found in the gateway's organization; retry: {NOBODY.text}")


class Clock:
    def __init__(self):
        self.now = 0.0
        self.slept = []

    def __call__(self):
        return self.now

    def sleep(self, seconds):
        self.slept.append(seconds)
        self.now += seconds


def patient(clock=None, patience=60.0):
    clock = clock or Clock()
    return Backoff(patience, clock=clock, sleep=clock.sleep)


@pytest.fixture
def transaction(contract):
    return contract.new_proposal("Put", "k", "v").endorse()


@pytest.mark.parametrize("after", [False, True], ids=["not sent", "sent"])
def test_a_lost_submission_is_submitted_again_with_the_same_bytes(transaction, server, after):
    server.script["Submit"].extend([Failure(grpc.StatusCode.UNAVAILABLE, "lost", after=after), LOST])
    assert submit_until_committed(transaction, patient()).successful
    assert len({request.SerializeToString() for request in server.requests["Submit"]}) == 1
    assert len(server.requests["Submit"]) == 3
    assert len(server.transactions) == 1


def test_a_peer_that_stops_and_cancels_its_calls_is_asked_again(transaction, server):
    server.script["Submit"].append(CANCELLED)
    server.script["CommitStatus"].append(CANCELLED)
    assert submit_until_committed(transaction, patient()).successful
    assert len(server.transactions) == 1


def test_a_locally_closed_connection_is_not_retried(transaction, server):
    server.script["Submit"].append(Failure(grpc.StatusCode.CANCELLED, "Channel closed!"))
    with pytest.raises(SubmitError, match="Channel closed"):
        submit_until_committed(transaction, patient())


def test_a_lost_commit_status_is_asked_for_again_without_submitting(transaction, server):
    server.script["CommitStatus"].extend([LOST, LOST])
    assert submit_until_committed(transaction, patient()).successful
    assert len(server.requests["Submit"]) == 1
    assert len(server.requests["CommitStatus"]) == 3


def test_a_transaction_that_an_orderer_may_have_lost_is_submitted_again_with_the_same_bytes(transaction, server):
    server.script["CommitStatus"].append(LATE)
    assert submit_until_committed(transaction, patient()).successful
    first, second = server.requests["Submit"]
    assert first == second
    assert len(server.transactions) == 1


def test_the_wait_for_an_overloaded_peer_doubles_up_to_twenty_seconds(transaction, server, monkeypatch):
    waits, status = [], SubmittedTransaction.status
    monkeypatch.setattr(SubmittedTransaction, "status", lambda self, timeout: waits.append(timeout) or status(self))
    server.script["CommitStatus"].extend([LATE] * 3)
    assert submit_until_committed(transaction, patient()).successful
    assert waits == [5, 10, 20, 20]


def test_the_wait_is_short_again_after_the_peer_has_restarted(transaction, server, monkeypatch):
    waits, status = [], SubmittedTransaction.status
    monkeypatch.setattr(SubmittedTransaction, "status", lambda self, timeout: waits.append(timeout) or status(self))
    server.script["CommitStatus"].extend([LATE, LATE, LOST])
    assert submit_until_committed(transaction, patient()).successful
    assert waits == [5, 10, 20, 5]


def test_a_transaction_found_invalid_is_reported_as_such(transaction, server):
    server.script["Submit"].append(Failure(grpc.StatusCode.UNAVAILABLE, "lost", after=True))
    server.codes[transaction.transaction_id] = 12
    with pytest.raises(CommitError) as caught:
        submit_until_committed(transaction, patient())
    assert caught.value.status.name == "PHANTOM_READ_CONFLICT"


def test_a_transaction_that_the_orderer_rejected_is_not_resubmitted(transaction, server):
    server.script["Submit"].append(Failure(grpc.StatusCode.ABORTED, "status=FORBIDDEN"))
    with pytest.raises(SubmitError, match="FORBIDDEN"):
        submit_until_committed(transaction, patient())
    assert len(server.requests["Submit"]) == 1


def test_an_unknown_outcome_raises_an_error_that_carries_the_commit(transaction, server):
    server.script["CommitStatus"].extend([LOST] * 100)
    clock = Clock()
    with pytest.raises(CommitStatusError) as caught:
        submit_until_committed(transaction, patient(clock, patience=10))
    assert caught.value.commit.transaction_id == transaction.transaction_id
    assert 5 <= clock.now <= 10


def test_a_persistent_contract_executes_each_call_once(contract, server):
    server.script["Submit"].append(LOST)
    server.script["CommitStatus"].append(LOST)
    persistent = RetryingContract(contract, timeout=5)
    assert persistent.submit("Put", "k", "v") == b"result of Put k v"
    assert persistent.evaluate("Get", "k") == b"result of Get k"
    assert len(server.requests["Endorse"]) == 1


def test_an_organisation_without_the_chaincode_reads_at_the_others_and_is_warned_once(contract, server, caplog):
    persistent = RetryingContract(contract, timeout=0)
    for _ in range(2):
        server.script["Evaluate"].append(NOT_INSTALLED)
        assert persistent.evaluate("Get", "k") == b"result of Get k"
    assert caplog.text.count("other organisations answer your reads") == 1


@pytest.mark.parametrize("failure", [LOST, NOT_INSTALLED], ids=["process down", "upgrade not installed"])
def test_an_organisation_that_runs_the_chaincode_waits_for_its_own_peer(contract, server, failure):
    persistent = RetryingContract(contract, timeout=0)
    persistent.evaluate("Get", "k")
    server.script["Evaluate"].append(failure)
    with pytest.raises(EvaluateError) as caught:
        persistent.evaluate("Get", "k")
    assert is_outage(caught.value)
    assert len(server.requests["Evaluate"]) == 2


def test_a_chaincode_that_no_peer_runs_is_an_error_without_a_warning(contract, server, caplog):
    server.script["Evaluate"].extend([NOT_INSTALLED, NOBODY])
    with pytest.raises(EvaluateError) as caught:
        RetryingContract(contract, timeout=0).evaluate("Get", "k")
    assert caught.value.remedy.startswith("No peer of your organisation runs this chaincode")
    assert "other organisations" not in caplog.text


def test_backoff_grows_to_a_limit_with_jitter_and_ends_at_the_deadline():
    clock = Clock()
    backoff = patient(clock, patience=20)
    while backoff.wait():
        pass
    assert clock.now <= 20
    for number, slept in enumerate(clock.slept):
        bound = min(0.05 * 2**number, 2.0)
        assert bound / 2 <= slept <= bound
    assert len(set(clock.slept)) == len(clock.slept)


def endorse_error(*messages, text="failed to endorse transaction", code=grpc.StatusCode.ABORTED):
    details = tuple(ErrorDetail("peer0", "Org1MSP", message) for message in messages)
    return EndorseError(text, grpc_code=code, details=details)


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (CommitError(Status("t", 11, 1)), True),
        (CommitError(Status("t", 12, 1)), True),
        (CommitError(Status("t", 10, 1)), False),
        (endorse_error("ProposalResponsePayloads do not match"), True),
        (endorse_error("error in simulation: ... could not launch chaincode fl_1.0:abc: connection refused"), True),
        (endorse_error(text="lost", code=grpc.StatusCode.UNAVAILABLE), True),
        (endorse_error(text="late", code=grpc.StatusCode.DEADLINE_EXCEEDED), True),
        (endorse_error("chaincode response 400, FL-TASK-UNKNOWN: no such task"), False),
        (endorse_error("access denied: creator org unknown, creator is malformed"), False),
        (EvaluateError("lost", grpc_code=grpc.StatusCode.UNAVAILABLE), True),
        (EvaluateError("CANCELLED: CANCELLED", grpc_code=grpc.StatusCode.CANCELLED), True),
        (SubmitError("lost", grpc_code=grpc.StatusCode.UNAVAILABLE), False),
        (CommitStatusError("lost", grpc_code=grpc.StatusCode.UNAVAILABLE), False),
    ],
    ids=str,
)
def test_only_transient_errors_without_effect_are_retried(error, expected):
    assert is_transient(error) is expected


@pytest.mark.parametrize(
    "error",
    [
        endorse_error("chaincode response 503, the chaincode is busy with 1024 transactions"),
        endorse_error("chaincode response 503, the chaincode is shutting down"),
        endorse_error("too many requests for /protos.Endorser, exceeding concurrency limit (2500)"),
        endorse_error(text="too many requests", code=grpc.StatusCode.RESOURCE_EXHAUSTED),
        endorse_error("chaincode response 500, error in simulation: definition exists, but chaincode is not installed"),
        endorse_error("chaincode definition for 'fl' at sequence 2 has not yet been approved by this org"),
    ],
    ids=str,
)
def test_a_busy_or_upgrading_service_is_a_transient_error(error):
    assert is_transient(error)


@pytest.mark.parametrize(
    ("error", "doubtful"),
    [
        (endorse_error("a sentence that no version had before"), True),
        (endorse_error("chaincode response 500, error in simulation: something new"), True),
        (endorse_error("chaincode response 500, the asset a7 does not exist"), False),
        (endorse_error("chaincode response 404, no such asset"), False),
        (endorse_error(text="an endorse request is required", code=grpc.StatusCode.INVALID_ARGUMENT), False),
        (endorse_error(text="unknown service", code=grpc.StatusCode.UNIMPLEMENTED), False),
        (SubmitError("whatever", grpc_code=grpc.StatusCode.ABORTED), False),
        (CommitError(Status("t", 10, 1)), True),
        (CommitError(Status("t", 4, 1)), False),
    ],
    ids=str,
)
def test_an_unrecognised_error_is_doubtful_and_a_definite_rejection_is_not(error, doubtful):
    assert is_doubtful(error) is doubtful
    assert not is_transient(error)


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("Tls handshake failed: CERTIFICATE_VERIFY_FAILED: certificate has expired: OK", "FL-GATEWAY-TLS"),
        ("Tls handshake failed: CERTIFICATE_VERIFY_FAILED: certificate is not yet valid", "FL-CLOCK"),
        ("Tls handshake failed: CERTIFICATE_VERIFY_FAILED: unable to get local issuer certificate", "FL-GATEWAY-TLS"),
        ("UNAUTHENTICATED: Hostname Verification Check failed.", "FL-GATEWAY-TLS"),
        ("request unauthorized due to incorrect timestamp 2026-01-01, peer time 2026-01-02", "FL-CLOCK"),
    ],
)
def test_a_configuration_error_has_its_own_code_and_is_not_retried(text, code):
    error = endorse_error(text=text, code=grpc.StatusCode.UNAVAILABLE)
    assert error.code == code
    assert not is_transient(error)
    assert not is_doubtful(error)


@pytest.mark.parametrize(
    "answer",
    [
        "status=SERVICE_UNAVAILABLE",
        "status=BAD_REQUEST, info=channel does not exist",
        "status=BAD_REQUEST, info=channel creation request not allowed because the orderer system channel is not "
        "defined",
    ],
    ids=["busy", "joining on Fabric 3", "joining on Fabric 2.5"],
)
def test_a_busy_or_joining_orderer_gets_the_same_transaction_again(transaction, server, answer):
    server.script["Submit"].append(Failure(grpc.StatusCode.ABORTED, answer))
    assert submit_until_committed(transaction, patient()).successful
    first, second = server.requests["Submit"]
    assert first == second


def test_a_chaincodes_message_about_certificates_is_not_a_configuration_error():
    error = endorse_error("chaincode response 400, the patient's certificate has expired")
    assert error.code == "FL-GATEWAY-ENDORSE"
    assert not error.misconfigured
