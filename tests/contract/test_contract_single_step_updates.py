"""Single-step updates (`sending: sealed`): one transaction, with the same limits as commit and reveal."""

import pytest
from contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario, specification

from fl_chaincode.canonical import H


def sealed(**changes) -> Scenario:
    scenario = Scenario()
    for organisation in scenario.organisations if "purpose" in changes else ():
        scenario.declare(organisation, num_examples=100)
    scenario.create(sending="sealed", **changes)
    return scenario


def claim(scenario, who, **changes):
    opening = scenario.opening_of(who, 1)
    return {name: opening[name] for name in ("digest", "size", "num_examples")} | changes


def actions(scenario, who):
    return [action["function"] for action in scenario.call(who, "tasks:Status", TASK)["actions"]]


def test_a_round_takes_three_steps_publish_attest_and_commit():
    scenario = sealed()
    before = len(scenario.ledger.events)
    for who in scenario.organisations:
        assert actions(scenario, who)[0] == "updates:Publish"
        scenario.call(who, "updates:Publish", TASK, 1, claim(scenario, who))
    for who in scenario.organisations:
        assert actions(scenario, who)[0] in ("attestations:Submit", "rounds:Commit")
        scenario.attest(who, 1)
    scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1))

    called = [event[1] for event in scenario.ledger.events[before:]]
    assert called == [*["updates:Publish"] * 3, *["attestations:Submit"] * 3, "rounds:Commit"]
    assert scenario.round(1)["included"] == [ORG1, ORG2, ORG3]
    assert scenario.round(2)["sending"] == "sealed"


def test_a_task_without_sealed_sending_stores_no_such_field_and_rejects_single_step_updates():
    scenario = Scenario()
    assert "sending" not in scenario.create()
    assert "sending" not in scenario.round(1)
    scenario.refused("FL-TASK-PLAIN", ORG1, "updates:Publish", TASK, 1, claim(scenario, ORG1))
    scenario.refused("FL-ARGUMENT-INVALID", ORG1, "tasks:Create", specification(id="t2", budget=0, sending="open"))


def test_a_sealed_task_takes_no_update_in_two_steps():
    scenario = sealed()
    scenario.refused("FL-TASK-MASKED", ORG1, "updates:Submit", TASK, 1, H("commitment"))
    scenario.refused("FL-TASK-MASKED", ORG1, "updates:Reveal", TASK, 1, scenario.opening_of(ORG1, 1))
    scenario.refused("FL-JSON-FIELD", ORG1, "updates:Publish", TASK, 1, {"digest": H("blob"), "size": 9})


@pytest.mark.parametrize("other", [{"digest": H("another")}, {"size": 7}, {"num_examples": 99}])
def test_the_same_update_can_be_sent_again_and_no_other(other):
    scenario = sealed()
    first = scenario.call(ORG1, "updates:Publish", TASK, 1, claim(scenario, ORG1))
    assert scenario.call(ORG1, "updates:Publish", TASK, 1, claim(scenario, ORG1)) == first
    assert not scenario.wrote
    scenario.refused("FL-CONFLICT", ORG1, "updates:Publish", TASK, 1, claim(scenario, ORG1, **other))


def test_only_a_selected_trainer_can_publish_an_update():
    scenario = sealed(k=2)
    (left_out,) = set(scenario.organisations) - set(scenario.round(1)["selected"])
    scenario.refused("FL-ROUND-UNSELECTED", left_out, "updates:Publish", TASK, 1, claim(scenario, left_out))


def test_no_update_is_accepted_after_the_round_is_sealed():
    scenario = sealed()
    for who in ORG1, ORG2:
        scenario.call(who, "updates:Publish", TASK, 1, claim(scenario, who))
    scenario.vote("close", 1, 0, ORG1, ORG2)
    scenario.call(ORG3, "rounds:Seal", TASK, 1)
    scenario.refused("FL-ROUND-SEALED", ORG3, "updates:Publish", TASK, 1, claim(scenario, ORG3))


def test_an_update_weighs_no_more_than_the_task_allows():
    scenario = sealed(max_examples=100)
    scenario.refused("FL-UPDATE-OPENING", ORG1, "updates:Publish", TASK, 1, claim(scenario, ORG1, num_examples=101))
    assert scenario.call(ORG1, "updates:Publish", TASK, 1, claim(scenario, ORG1))["num_examples"] == 100


def test_an_update_needs_a_declaration_that_covers_it():
    scenario = sealed(purpose="sepsis", training__epochs=2)
    heavy = claim(scenario, ORG1, num_examples=201)
    scenario.refused("FL-DECLARATION-EXAMPLES", ORG1, "updates:Publish", TASK, 1, heavy)
    scenario.call(ORG1, "updates:Publish", TASK, 1, heavy | {"num_examples": 200})
    scenario.call(ORG2, "declarations:Revoke", "sepsis", 1)
    scenario.refused("FL-DECLARATION-REVOKED", ORG2, "updates:Publish", TASK, 1, claim(scenario, ORG2))
