"""Tasks that wait for their trainers to join: who starts them, who takes part, and that no timeout runs before."""

import json
from typing import Any

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, TASK, Scenario, caller

FOUR = [ORG1, ORG2, ORG3, ORG4]


def waiting(organisations: int = 3, **changes: Any) -> Scenario:
    scenario = Scenario(organisations)
    scenario.create(start="joined", **changes)
    return scenario


def join(scenario: Scenario, *who: str) -> None:
    for organisation in who:
        scenario.call(organisation, "tasks:Join", TASK)


def told(scenario: Scenario, who: str) -> list[tuple[str, str]]:
    due = json.loads(scenario.endorse(who, "tasks:Todo").outcome.payload)
    return [(action["function"], action["when"]) for action in due]


def test_the_first_round_opens_when_the_last_trainer_has_joined():
    scenario = waiting(budget=100)
    for done, organisation in enumerate(scenario.organisations):
        status = scenario.read("tasks:Status", TASK)
        assert (status["state"], status["absent"]) == ("created", list(scenario.organisations[done:]))
        assert (status["round"]["status"], status["round"]["selected"]) == ("waiting", [])
        join(scenario, organisation)
    assert scenario.read("tasks:Status", TASK)["absent"] == []
    other = Scenario()
    other.create(budget=100)
    assert scenario.round(1) == other.round(1), "the round is the one that a task without waiting begins with"
    scenario.play(1)
    scenario.play(2)
    assert scenario.head()["status"] == "finished"


def test_joining_and_starting_are_the_only_actions_of_a_waiting_task():
    scenario = waiting()
    join(scenario, ORG1)
    assert told(scenario, ORG1) == []
    assert told(scenario, ORG2) == [("tasks:Join", "now")]
    join(scenario, ORG2)
    assert told(scenario, ORG1) == [("tasks:Start", "choice")]  # min_updates are there
    assert told(scenario, ORG2) == []
    join(scenario, ORG3)
    assert told(scenario, ORG3) == [("updates:Submit", "now"), ("rounds:Vote", "patience")]


def test_joining_again_writes_nothing():
    scenario = waiting()
    join(scenario, ORG1)
    assert scenario.wrote
    join(scenario, ORG1)
    assert not scenario.wrote


def test_the_creator_can_start_without_absent_trainers_and_they_can_join_later():
    scenario = waiting(rounds=3)
    join(scenario, ORG2)
    error = scenario.refused("FL-TASK-WAITING", ORG1, "tasks:Start", TASK)
    assert "1 of the 2" in error.message
    join(scenario, ORG3)
    scenario.refused("FL-CALLER-ROLE", caller(ORG1, "trainer"), "tasks:Start", TASK)
    started = scenario.call(ORG1, "tasks:Start", TASK)
    assert (started["status"], sorted(started["selected"])) == ("open", [ORG2, ORG3])
    assert scenario.call(ORG1, "tasks:Start", TASK) == started
    assert not scenario.wrote
    assert scenario.read("tasks:Status", TASK)["absent"] == [ORG1]
    assert told(scenario, ORG1)[0] == ("tasks:Join", "now")
    scenario.play(1)
    assert sorted(scenario.round(2)["selected"]) == [ORG2, ORG3]
    join(scenario, ORG1)
    assert sorted(scenario.round(2)["selected"]) == [ORG2, ORG3]
    scenario.play(2)
    assert sorted(scenario.round(3)["selected"]) == [ORG1, ORG2, ORG3]


def test_a_trainer_who_was_suspended_meanwhile_is_not_selected():
    scenario = waiting(4, trainers=FOUR, k=4)
    join(scenario, *FOUR[:3])
    scenario.suspend(ORG1)
    join(scenario, ORG4)
    assert sorted(scenario.round(1)["selected"]) == FOUR[1:]


@pytest.mark.parametrize(
    ("function", "arguments"),
    [
        ("updates:Submit", ["0" * 64]),
        ("updates:Reveal", [{"digest": "0" * 64, "size": 1, "num_examples": 1, "nonce": "0" * 64}]),
        ("rounds:Seal", []),
        ("rounds:Commit", []),
        ("rounds:Abort", []),
    ],
)
def test_no_step_of_a_round_is_taken_before_the_start_however_many_vote_for_it(function, arguments):
    scenario = waiting()
    scenario.vote("close", 1, 0, *scenario.organisations)
    scenario.vote("abort", 1, 0, *scenario.organisations)
    scenario.refused("FL-TASK-WAITING", ORG1, function, TASK, 1, *arguments)
    assert ("rounds:Abort", "now") not in told(scenario, ORG1)


def test_a_task_that_is_cancelled_before_its_start_ends_at_once_and_returns_the_budget():
    scenario = waiting(budget=100)
    join(scenario, ORG2)
    scenario.call(ORG1, "tasks:Cancel", TASK)
    assert told(scenario, ORG2) == [("rounds:Abort", "now")]
    scenario.call(ORG2, "rounds:Abort", TASK, 1)
    assert (scenario.head()["status"], scenario.balance(ORG1)) == ("cancelled", 100)
    scenario.refused("FL-TASK-ENDED", ORG3, "tasks:Join", TASK)
    scenario.refused("FL-TASK-ENDED", ORG3, "tasks:Decline", TASK)
    assert scenario.read("tasks:Status", TASK)["absent"] == []


def test_the_last_two_joins_in_one_block_conflict_and_the_retry_opens_the_round():
    scenario = waiting()
    join(scenario, ORG1)
    both = [scenario.endorse(organisation, "tasks:Join", TASK) for organisation in (ORG2, ORG3)]
    assert scenario.ledger.commit(*both) == [True, False]
    join(scenario, ORG3)
    assert scenario.round(1)["status"] == "open"


def test_a_task_without_the_start_field_stores_none_and_reads_no_join_records():
    scenario = Scenario()
    assert "start" not in scenario.create(start=None)
    assert scenario.last is not None
    assert not any(key.startswith("join/") for key in scenario.last.state.reads)
    scenario.play(1)
    assert not any(key.startswith("join/") for key in scenario.last.state.reads)
    scenario.refused("FL-TASK-UNJOINED", ORG1, "tasks:Join", TASK)
    scenario.refused("FL-ARGUMENT-INVALID", ORG1, "tasks:Create", {**scenario.read("tasks:Read", TASK), "start": "now"})


def test_a_trainer_can_decline_and_still_join_later():
    scenario = waiting()
    scenario.call(ORG3, "tasks:Decline", TASK)
    assert scenario.wrote
    scenario.call(ORG3, "tasks:Decline", TASK)
    assert not scenario.wrote

    join(scenario, ORG1, ORG2, ORG3)
    assert sorted(scenario.round(1)["selected"]) == [ORG1, ORG2, ORG3]
    scenario.refused("FL-TASK-JOINED", ORG1, "tasks:Decline", TASK)


def test_a_join_records_an_approval_digest_only_if_one_is_given():
    scenario = waiting()
    assert scenario.call(ORG1, "tasks:Join", TASK) == {"schema": 1, "task": TASK, "participant": ORG1}
    assert scenario.call(ORG2, "tasks:Join", TASK, "a" * 64)["approval"] == "a" * 64
    assert scenario.call(ORG2, "tasks:Join", TASK)["approval"] == "a" * 64  # the first word stands
    scenario.refused("FL-ARGUMENT-INVALID", ORG3, "tasks:Join", TASK, "approved")


def test_a_masked_task_has_the_approval_beside_the_key():
    scenario = Scenario()
    scenario.create(min_updates=3, scoring={"rule": "none"}, masking={"groups": 1})
    key = {"public": "02" * 32, "num_examples": 1}

    assert "approval" not in scenario.call(ORG1, "masks:Join", TASK, key)
    assert scenario.call(ORG2, "masks:Join", TASK, key | {"approval": "a" * 64})["approval"] == "a" * 64
    assert scenario.call(ORG2, "masks:Join", TASK, key)["approval"] == "a" * 64
