"""A member's consent to a revealed update, and a creator's end of a cancelled round: both belong to level 5."""

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, TASK, Scenario
from test_contract_levels import Earlier

from fl_chaincode.canonical import H
from fl_chaincode.errors import FLError


def test_a_consent_is_stored_for_its_caller_and_only_a_trainer_can_give_it_for_leaving():
    scenario = Scenario(4)
    scenario.create(trainers=[ORG1, ORG2, ORG3], k=3)

    assert scenario.call(ORG4, "tasks:Consent", TASK, "task")["participant"] == ORG4
    assert scenario.call(ORG3, "tasks:Consent", TASK, "leaving")["scope"] == "leaving"
    scenario.refused("FL-TRAINER-OUTSIDE", ORG4, "tasks:Consent", TASK, "leaving")
    scenario.refused("FL-TASK-UNKNOWN", ORG4, "tasks:Consent", "other", "task")


def half_done(scenario):
    scenario.create(budget=100)
    scenario.call(ORG2, "updates:Submit", TASK, 1, H("update"))
    return scenario


def test_only_a_creator_that_has_cancelled_its_task_ends_an_open_round_at_once():
    scenario = half_done(Scenario())
    scenario.refused("FL-ROUND-VOTES", ORG1, "rounds:Abort", TASK, 1, "now")
    scenario.call(ORG1, "tasks:Cancel", TASK)
    scenario.call(ORG2, "tasks:Cancel", TASK)
    scenario.refused("FL-ROUND-VOTES", ORG2, "rounds:Abort", TASK, 1, "now")
    scenario.refused("FL-ROUND-VOTES", ORG1, "rounds:Abort", TASK, 1)

    assert scenario.call(ORG1, "rounds:Abort", TASK, 1, "now")["missed"] == []
    assert scenario.head()["status"] == "cancelled"


def test_a_creator_cannot_end_a_round_unpaid_once_its_files_may_have_left():
    scenario = half_done(Scenario())
    scenario.call(ORG1, "tasks:Cancel", TASK)
    for trainer in (ORG1, ORG3):
        scenario.call(trainer, "updates:Submit", TASK, 1, H(trainer))

    scenario.refused("FL-ROUND-VOTES", ORG1, "rounds:Abort", TASK, 1, "now")


def test_level_4_has_neither():
    scenario = Earlier()
    scenario.ledger.level = 4
    half_done(scenario).call(ORG1, "tasks:Cancel", TASK)

    with pytest.raises(FLError, match="FL-FUNCTION-UNKNOWN"):
        scenario.call(ORG1, "tasks:Consent", TASK, "task")
    with pytest.raises(FLError, match="FL-ROUND-VOTES"):
        scenario.call(ORG1, "rounds:Abort", TASK, 1, "now")
