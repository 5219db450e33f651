"""A task that has stood still for a minute is explained in the same words by the to-do list and the task's page."""

import pytest
from contract.contract_scenario import ORG1, ORG2, ORG3, TASK, caller
from mirrored import copy
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages
from waiting import wait_for

from fabric_fl.ledger.mirror import mirrored_ledger
from fabric_fl.ledger.waiting import Wait, waits
from fabric_fl.reporting import idle_tasks
from fabric_fl.reporting.nextstep import next_steps
from hlf.devnet.identity import Organization

SCORES = {ORG1: 5_000, ORG2: 3_000, ORG3: 2_000}


def in_training():
    scenario = RecordedScenario()
    scenario.create(budget=300, rounds=1, patience_s=301)
    scenario.submit(ORG1, 1)
    return scenario


def attested():
    scenario = RecordedScenario()
    scenario.create(budget=300, rounds=1, patience_s=301)
    scenario.submit_and_reveal(1)
    for who in ORG1, ORG2:
        scenario.attest(who, 1, scores=SCORES)
    return scenario


def unsettled():
    scenario = attested()
    scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1))
    scenario.open(ORG1, 1, SCORES)
    return scenario


CASES = [
    (in_training, Wait("update", (ORG2, ORG3)), "to train. A job that runs may still be at work.", False),
    (attested, Wait("commit", (ORG1, ORG2)), "to commit the model. Check the job at", True),
    (unsettled, Wait("scores", (ORG2, ORG3)), "The payments need running jobs at 2 of the validators.", False),
]


@pytest.mark.parametrize(("play", "wait", "said", "must"), CASES)
def test_the_to_do_list_explains_a_standstill_after_a_minute(tmp_path, play, wait, said, must):
    with copy(play().ledger, tmp_path / "copy").reading() as snapshot:
        ledger = mirrored_ledger(snapshot, caller(ORG1))

        assert waits(ledger.status(TASK)) == (wait,)
        early = next_steps(ledger, ORG1, runs=lambda _: True, quiet_s=lambda _: 59)
        assert [step for step in early if "task next" not in step.command] == []
        (step,) = next_steps(ledger, ORG1, runs=lambda _: True, quiet_s=lambda _: 130)

    assert (step.who, step.must, step.command) == (wait.organisations, must, "fabric-fl doctor")
    assert step.why.startswith(f"{TASK} has not advanced for 2 min. It waits for")
    assert said in step.why


@pytest.mark.parametrize(("play", "said"), [(play, said) for play, _, said, _ in CASES])
def test_the_tasks_page_explains_it_too(tmp_path, monkeypatch, play, said):
    monkeypatch.setattr("fabric_fl.web.queries.todo._idle_seconds", lambda *_: idle_tasks.IDLE_S + 1)
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)

    with ServedPages(play().ledger, tmp_path, organisation) as pages:
        page = pages.get(f"/tasks/{TASK}").text

    assert "has not advanced for 61 s" in page
    assert said in page


def test_a_reader_who_looked_early_gets_the_notice_too(tmp_path, monkeypatch):
    idle_s = [1.0]
    monkeypatch.setattr("fabric_fl.web.queries.todo._idle_seconds", lambda *_: idle_s[0])
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)

    with ServedPages(in_training().ledger, tmp_path, organisation) as pages:
        paths = (f"/tasks/{TASK}", "/todo")
        early = [pages.get(path).text for path in paths]
        idle_s[0] = 95.0
        wait_for(lambda: all("has not advanced for 95 s" in pages.get(path).text for path in paths))

    assert not any("has not advanced" in page for page in early)
    assert all("changed from:body, every 20s" in page for page in early)
