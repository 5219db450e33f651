"""`FLLedger`, the contract's typed client: every function, on the real contract in memory."""

import json
import threading

import pytest
from functions import row_of
from specifications import specification

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger, LedgerFormatError, LedgerRefused
from fabric_fl.ledger.memory import MemoryLedger
from fl_chaincode.canonical import H
from fl_chaincode.hashes import aggregate_digest, proof, result_digest, score_commitment, update_commitment
from fl_chaincode.routes import FUNCTIONS

ORGANISATIONS = ("Org1MSP", "Org2MSP", "Org3MSP")
NONCE = "0" * 64
BUDGET = 90
SPEC = specification(k=2, rounds=1, budget=BUDGET, model__kind="numpy-mlp")


@pytest.fixture
def chain():
    return MemoryLedger(ORGANISATIONS)


@pytest.fixture
def clients(chain):
    clients = {msp_id: chain.client(msp_id) for msp_id in ORGANISATIONS}
    clients["Org1MSP"].init_consortium()
    for number, client in enumerate(clients.values(), start=1):
        client.register(f"Hospital {number}", "cases")
    return clients


def fund_and_create(clients, **changes):
    for client in clients.values():
        client.issue("first", "Org1MSP", 100)
    ledger = clients["Org1MSP"]
    return ledger.create_task({**SPEC, **changes}, inputs=[entry.id for entry in ledger.entries("Org1MSP")])


def submit_and_reveal(clients):
    round_ = clients["Org1MSP"].round("t1", 1)
    for msp_id in round_.selected:
        digest = H("blob", msp_id)
        commitment = update_commitment("t1", 1, msp_id, round_.base, 10, digest, NONCE)
        clients[msp_id].submit_update("t1", 1, commitment)
    for msp_id in round_.selected:
        digest = H("blob", msp_id)
        clients[msp_id].reveal_update("t1", 1, digest=digest, size=99, num_examples=10, nonce=NONCE)
    return round_


def attest(client, msp_id, round_, aggregate, scores=None, model="model"):
    status = client.status("t1")
    model, state = H(model), H("state")
    included = sorted(round_.selected)
    result = result_digest("t1", 1, status.round.attempt, round_.base, included, {}, model, state)
    commitment = None if scores is None else score_commitment("t1", 1, msp_id, NONCE, scores, {"loss": 5})
    return client.attest(
        "t1",
        1,
        {
            "attempt": status.round.attempt,
            "version": 1,
            "result": result,
            "included": included,
            "refused": {},
            "model": model,
            "state": state,
            "fetched": sorted(reveal.digest for reveal in status.reveals.values()),
            "proof": proof("t1", 1, status.round.attempt, msp_id, aggregate),
            "score_commitment": commitment,
            "openings": [],
        },
    )


def test_ledger_client_takes_a_round_from_creation_to_payment(clients):
    ledger = clients["Org1MSP"]
    assert [participant.name for participant in ledger.participants()] == ["Hospital 1", "Hospital 2", "Hospital 3"]
    assert ledger.participant("Org2MSP").description == "cases"
    assert ledger.consortium().organisations == ORGANISATIONS

    task = fund_and_create(clients)
    assert (task.sponsor, task.model.kind, ledger.task("t1"), ledger.tasks()) == ("Org1MSP", "numpy-mlp", task, (task,))
    assert (ledger.supply(), ledger.balance("Org1MSP")) == (100, 100 - BUDGET)

    round_ = submit_and_reveal(clients)
    status = ledger.status("t1")
    assert status.sealed
    assert not status.stuck
    assert not status.finished
    assert (status.round.status, status.round.attempt) == ("sealed", 1)
    assert status.submitted == tuple(sorted(round_.selected))
    author = round_.selected[0]
    assert (status.reveals[author].size, status.reveals[author].num_examples) == (99, 10)
    assert ledger.update("t1", 1, author).reveal.digest == status.reveals[author].digest
    assert [update.participant for update, _ in ledger.updates("t1", 1)] == sorted(round_.selected)

    aggregate = aggregate_digest(b"sum")
    first, second = round_.selected
    everyones = {first: 2_000_000, second: 1_000_000}
    for msp_id, client in clients.items():
        attest(client, msp_id, round_, aggregate, everyones)
    assert set(ledger.status("t1").attestations) == set(ORGANISATIONS)
    assert ledger.commit("t1", 1, aggregate).status == "committed"
    model = ledger.model("t1", 1)
    assert ledger.latest_model("t1") == model
    assert (model.digest, model.aggregate, model.round) == (H("model"), aggregate, 1)

    status = ledger.status("t1")
    assert status.finished
    (unsettled,) = status.unsettled
    assert (unsettled.round.number, set(unsettled.attestations), unsettled.openings) == (1, set(ORGANISATIONS), {})
    for client in clients.values():
        opening = client.open_scores("t1", 1, nonce=NONCE, scores=everyones, metrics={"loss": 5})
    assert opening.metrics == {"loss": 5}
    assert ledger.attestation("t1", 1, "Org1MSP").opening is not None
    assert len(ledger.attestations("t1", 1)) == 3

    assert ledger.find_settlement("t1", 1) is None
    settlement = ledger.settle("t1", 1)
    assert ledger.find_settlement("t1", 1) == settlement
    # the share is the whole budget, 2 to 1 by score; the cap, twice the equal share, is 90
    assert dict(settlement.payments) == {first: 60, second: 30}
    board = ledger.scores("t1")
    assert (board.rounds[0].settlement, board.rounds[0].included) == (settlement, tuple(sorted(round_.selected)))
    assert (board.participants[first].accepted, board.participants[first].paid) == (1, 60)
    assert [each.number for each in ledger.rounds("t1")] == [1]


def test_tokens_move_by_named_entries(clients):
    fund_and_create(clients)
    ledger = clients["Org1MSP"]
    (change,) = ledger.entries("Org1MSP")
    transfer = ledger.transfer("pay-1", [change.id], "Org2MSP", 4)
    assert transfer.amount == 4
    assert ledger.transfer("pay-1", [change.id], "Org2MSP", 4) == transfer
    assert (ledger.balance("Org2MSP"), ledger.balance("Org1MSP")) == (4, 6)


def test_a_round_without_enough_updates_is_closed_and_aborted_by_votes(clients):
    fund_and_create(clients)
    for msp_id in ("Org1MSP", "Org2MSP"):
        vote = clients[msp_id].vote("t1", 1, "close", 0)
        assert (vote.kind, vote.attempt, vote.organisation) == ("close", 0, msp_id)
    with pytest.raises(LedgerRefused) as caught:
        clients["Org1MSP"].seal("t1", 1)
    assert caught.value.code == "FL-ROUND-MIN-UPDATES"
    for msp_id in ("Org1MSP", "Org2MSP"):
        clients[msp_id].vote("t1", 1, "abort", 0)
    assert clients["Org3MSP"].status("t1").votes == {
        "abort": {0: ("Org1MSP", "Org2MSP")},
        "close": {0: ("Org1MSP", "Org2MSP")},
    }
    assert clients["Org3MSP"].abort("t1", 1).status == "aborted"
    assert clients["Org3MSP"].status("t1").round.number == 2


def test_a_round_is_stuck_when_no_result_can_reach_the_quorum(clients):
    fund_and_create(clients)
    round_ = submit_and_reveal(clients)
    aggregate = aggregate_digest(b"sum")
    for number, (msp_id, client) in enumerate(clients.items()):
        assert not client.status("t1").stuck
        attest(client, msp_id, round_, aggregate, model=f"model {number}")
    assert clients["Org1MSP"].status("t1").stuck


def test_every_function_of_the_contract_has_a_method():
    called = []

    class Listening:
        def submit(self, name, *args):
            called.append(name)
            raise LedgerRefused("FL-TASK-UNKNOWN", "listening")

        evaluate = submit

    ledger = FLLedger(Listening())
    for function in FUNCTIONS.keys() - {"models:List"}:  # Its reply is quadratic, so its method reads pages instead.
        with pytest.raises(LedgerRefused):
            row_of(function).method(ledger)
        assert called.pop() == function
        assert called == ["tasks:Read"] * (function == "tasks:Create")  # An existing task keeps its versions.
        called.clear()


def test_a_refusal_carries_the_contracts_code_and_its_remedy(clients):
    with pytest.raises(LedgerRefused) as caught:
        clients["Org1MSP"].task("no-such-task")
    assert caught.value.code == "FL-TASK-UNKNOWN"
    assert "fabric-fl task list" in caught.value.remedy
    assert str(caught.value).startswith("FL-TASK-UNKNOWN: ")


def test_a_certificate_without_the_role_is_refused(chain, clients):
    with pytest.raises(LedgerRefused) as caught:
        chain.client("Org1MSP", roles=["trainer"]).create_task(SPEC)
    assert caught.value.code == "FL-CALLER-ROLE"


@pytest.mark.parametrize("answer", [b"", b"{}", b'{"schema":2}', b'{"schema":1,"organisations":[],"more":1}', b"1.5"])
def test_an_answer_of_another_version_is_refused_with_the_remedy(answer):
    class Newer:
        def evaluate(self, _name, *_args):
            return answer

    with pytest.raises(LedgerFormatError) as caught:
        FLLedger(Newer()).consortium()
    assert "upgrade" in caught.value.remedy


def test_events_stream_one_task_from_now_on_and_can_be_closed(chain, clients):
    ledger = clients["Org1MSP"]
    events = ledger.events("t1")
    fund_and_create(clients)
    ledger.vote("t1", 1, "close", 0)
    everything = ledger.events()
    clients["Org2MSP"].vote("t1", 1, "close", 0)
    assert next(iter(everything)) == ("rounds:Vote", {"task": "t1", "round": 1})
    everything.close()
    assert list(everything) == []

    seen = []
    three = threading.Event()

    def read():
        for name, _ in events:
            seen.append(name)
            if len(seen) == 3:
                three.set()

    reader = threading.Thread(target=read)
    reader.start()
    assert three.wait(60)
    events.close()
    reader.join(60)
    assert not reader.is_alive()
    assert seen == ["tasks:Create", "rounds:Vote", "rounds:Vote"]


def test_a_ledger_without_events_says_so():
    with pytest.raises(FabricFLError, match="without events"):
        FLLedger(object()).events()


def test_arguments_travel_as_canonical_json():
    sent = []

    class Listening:
        def submit(self, *call):
            sent.append(call)
            return json.dumps({"schema": 1, "task": "t", "number": 1}).encode()

    with pytest.raises(LedgerFormatError):
        FLLedger(Listening()).open_scores("t", 3, nonce="n", scores={"b": 1, "a": 2}, metrics={})
    assert sent == [("scores:Open", "t", "3", '{"metrics":{},"nonce":"n","scores":{"a":2,"b":1}}')]


def test_an_incomplete_masked_task_is_no_sign_of_an_old_contract(clients, caplog):
    incomplete = specification(masking={"groups": 1}, scoring={"rule": "none"}, training={"epochs": 1})
    with pytest.raises(LedgerRefused, match="training lacks the field optimizer"):
        clients["Org1MSP"].create_task(incomplete)
    assert not caplog.records
