"""What people see of a model that has learnt from data that was revoked since."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from contract.contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario
from mirrored import RecordedLedger
from served_pages import ATTRIBUTES, Client, ServedPages

from fabric_fl.ledger import FLLedger
from fabric_fl.reporting.revoked import revoked_data
from fabric_fl.reporting.withdrawal_text import after_revocation, after_withdrawal
from fl_chaincode.caller import Caller
from fl_chaincode.records import Declaration
from hlf.devnet.identity import Organization


class Recorded(Scenario):
    LEDGER = RecordedLedger

    @property
    def client(self) -> FLLedger:
        return FLLedger(Client(self.ledger.contract(Caller(ORG1, "user", "client", ATTRIBUTES))), patience=0)


@pytest.fixture
def scenario() -> Scenario:
    """Two models of a task that learnt from three organisations' data for sepsis."""
    scenario = Recorded()
    for who in (ORG1, ORG2, ORG3):
        scenario.declare(who)
    scenario.create(purpose="sepsis", rounds=3)
    scenario.play(1)
    scenario.play(2)
    return scenario


def follow(scenario: Scenario, name: str, task: str, j: int) -> None:
    """Create a task that goes on from another one's model, without the second organisation."""
    digest = scenario.client.model(task, j).digest
    scenario.create(id=name, purpose="sepsis", trainers=[ORG1, ORG3], k=2, min_updates=2, model__initial=digest)


def test_revoked_data_is_empty_before_any_revocation(scenario: Scenario) -> None:
    assert revoked_data(scenario.client, TASK) == ()


def test_revoked_data_lists_the_models_that_learnt_from_it(scenario: Scenario) -> None:
    scenario.call(ORG2, "declarations:Revoke", "sepsis", 1)
    assert revoked_data(scenario.client, TASK, 0) == ()
    assert [(data.first, data.last) for data in revoked_data(scenario.client, TASK, 1)] == [(1, 1)]
    assert [data.sentence for data in revoked_data(scenario.client, TASK)] == [
        "Org2MSP has revoked data from which this model has learnt (declaration 1 for sepsis, in models 1 to 2 of t1)."
    ]


def test_revocation_is_traced_through_a_chain_of_continued_tasks(scenario: Scenario) -> None:
    follow(scenario, "next", TASK, 1)
    scenario.play(1, "next")
    follow(scenario, "last", "next", 1)
    scenario.call(ORG2, "declarations:Revoke", "sepsis", 1)
    assert [(data.participant, data.models) for data in revoked_data(scenario.client, "last")] == [
        (ORG2, "model 1 of t1")
    ]


def test_notice_after_a_revocation_names_the_models_to_rebuild(scenario: Scenario) -> None:
    record = scenario.call(ORG2, "declarations:Revoke", "sepsis", 1)
    *_, (sentence, command) = after_revocation(scenario.client, Declaration.from_json(record))
    assert sentence.startswith("Models 1 to 2 of t1 learnt from this data.")
    assert command == "fabric-fl audit replay t1 --without Org2MSP"


def test_notice_after_a_withdrawal_says_what_stays_and_who_needs_it(scenario: Scenario) -> None:
    scenario.call(ORG2, "participants:Withdraw")
    told = list(after_withdrawal(scenario.client, ORG2, "/data/blobs"))
    assert told[1][0] == "Its updates stay in /data/blobs, and validators have copies. Others still need them for t1."
    assert told[-1][1] == "fabric-fl participant revoke sepsis 1"


@pytest.fixture
def pages(scenario: Scenario, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServedPages]:
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path_factory.mktemp("pages"), organisation) as served:
        yield served


def test_task_page_and_report_warn_of_revoked_data(scenario: Scenario, pages: ServedPages) -> None:
    told = "has revoked data from which this model has learnt"
    assert told not in pages.get("/tasks/t1").text
    scenario.call(ORG2, "declarations:Revoke", "sepsis", 1)
    pages.follow()
    assert told in pages.get("/tasks/t1").text
    assert f"{ORG2} {told}" in pages.get("/tasks/t1/report").text
    assert f"{ORG2} {told}" in pages.get("/tasks/t1/report.html").text
