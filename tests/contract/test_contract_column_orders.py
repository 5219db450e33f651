"""The checksums of a member's columns: who may publish them, and that a correction replaces them."""

from contract_scenario import ORG1, ORG2, ORG3, ORG4, TASK, Scenario

from fl_chaincode.levels import signed_level


def test_a_trainer_or_validator_publishes_checksums_and_may_correct_them():
    scenario = Scenario(4)
    scenario.create(trainers=[ORG1, ORG2], validators=[ORG1, ORG3], q=2, k=2, min_updates=2)

    scenario.call(ORG2, "tasks:Columns", TASK, 12, 34)
    assert signed_level(scenario.last.state.reads) == 5
    scenario.call(ORG3, "tasks:Columns", TASK, 12, 34)
    scenario.call(ORG2, "tasks:Columns", TASK, 12, 56)

    stored = [scenario.call(ORG1, "records:Read", f"columns/{TASK}/{member}") for member in (ORG2, ORG3)]
    assert [(each["names"], each["order"]) for each in stored] == [(12, 56), (12, 34)]
    scenario.refused("FL-TRAINER-OUTSIDE", ORG4, "tasks:Columns", TASK, 12, 34)
