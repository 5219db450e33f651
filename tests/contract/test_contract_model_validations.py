"""Model validations: the signed results of evaluating a model on an organisation's own records."""

import pytest
from contract_scenario import ORG1, ORG2, ORG4, TASK, Scenario, caller, validation

from fl_chaincode.args import two_digits
from fl_chaincode.canonical import H


@pytest.fixture
def scenario() -> Scenario:
    """A task with one committed model."""
    scenario = Scenario()
    scenario.create()
    scenario.play(1)
    return scenario


def claim(scenario: Scenario, **changes) -> dict:
    return validation(model=scenario.read("models:Latest", TASK)["digest"], **changes)


def test_an_organisation_outside_the_task_can_validate_its_model(scenario):
    scenario.add_non_member(ORG4, "outside")
    signed = scenario.call(ORG4, "validations:Submit", TASK, claim(scenario))
    assert signed == {**claim(scenario), "schema": 1, "task": TASK, "participant": ORG4}
    assert scenario.read("validations:List", TASK) == [signed]


def test_a_validation_is_final_and_a_later_one_is_added_beside_it(scenario):
    scenario.call(ORG2, "validations:Submit", TASK, claim(scenario, pairs=40))
    scenario.call(ORG2, "validations:Submit", TASK, claim(scenario, pairs=40))
    assert not scenario.wrote
    scenario.refused("FL-CONFLICT", ORG2, "validations:Submit", TASK, claim(scenario, pairs=90))
    scenario.call(ORG2, "validations:Submit", TASK, claim(scenario, number=2, pairs=90))
    assert [each["pairs"] for each in scenario.read("validations:List", TASK)] == [40, 90]


def test_a_validation_names_the_digest_of_the_model_that_was_tried(scenario):
    for wrong in ({"model": H("another")}, {"j": 2}):
        scenario.refused("FL-MODEL-UNKNOWN", ORG1, "validations:Submit", TASK, claim(scenario) | wrong)
    scenario.refused("FL-CALLER-ROLE", caller(ORG1, "trainer"), "validations:Submit", TASK, claim(scenario))


@pytest.mark.parametrize(
    "finer",
    [
        {"records": 121},
        {"cases": 9},
        {"cases": 130},
        {"records": 19, "cases": 10},
        {"pairs": 81},
        {"pairs": 102},
        {"said": 31},
        {"seen": 26},
        {"seen": True},
    ],
    ids=str,
)
def test_a_validation_with_more_precision_than_allowed_is_rejected(scenario, finer):
    scenario.refused("FL-ARGUMENT-INVALID", ORG1, "validations:Submit", TASK, claim(scenario) | finer)


def test_a_validation_may_omit_predicted_and_observed_rates(scenario):
    signed = scenario.call(ORG1, "validations:Submit", TASK, claim(scenario, said=None, seen=None))
    assert (signed["said"], signed["seen"]) == (None, None)


def test_counts_are_rounded_to_two_significant_digits():
    counts = {7: 7, 99: 99, 104: 100, 105: 110, 1234: 1200, 1250: 1300, 99_600: 100_000}
    assert {count: two_digits(count) for count in counts} == counts
