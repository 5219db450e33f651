"""Access control: every function against every kind of caller, as one table."""

import pytest
from contract_scenario import ORG1, ORG2, ORG3, ORG4, ORG5, TASK, Scenario, caller
from functions import OK, ROWS, WRITING, row_of

from fl_chaincode.caller import Caller
from fl_chaincode.canonical import H
from fl_chaincode.errors import FLError
from fl_chaincode.records import Consortium
from fl_chaincode.routes import FUNCTIONS

# Org1 to Org3 are the consortium, and validators and trainers of the task; Org4 is registered and neither; NobodyMSP
# is not registered; Org5 is of the consortium and validates another task. Who passes all checks of access gets OK, or
# what the rest of the rule answers in a fresh task. Revoked and expired certificates do not come as far as the rules:
# tests/integration/test_gateway_access.py. Beside each caller is what tests/support/functions.py calls its kind.
CALLERS = {
    "the right organisation": (caller(ORG1), "right"),
    "every role but the right ones": (caller(ORG1, "auditor"), "role"),
    "no roles": (caller(ORG1, ""), "role"),
    "an admin certificate with the roles": (caller(ORG1, node_ou="admin"), "right"),
    "a peer's certificate": (caller(ORG1, node_ou="peer"), "certificate"),
    "an orderer's certificate": (caller(ORG1, node_ou="orderer"), "certificate"),
    "a certificate without a node unit": (caller(ORG1, node_ou=""), "certificate"),
    "an MSP id that is a path": (caller("Org1MSP/../Org2MSP"), "certificate"),
    "suspended": (caller(ORG2), "away"),
    "withdrawn": (caller(ORG3), "withdrawn"),
    "not of the consortium": (caller(ORG4), "other"),
    "not registered": (caller("NobodyMSP"), "stranger"),
    "validator of another task": (caller(ORG5), "elsewhere"),
}


@pytest.fixture(scope="module")
def scenario() -> Scenario:
    scenario = Scenario()
    scenario.create()
    scenario.add_non_member(ORG4, "outside")
    scenario.add_non_member(ORG5, "elsewhere")
    scenario.plant(Consortium((ORG1, ORG2, ORG3, ORG5), changes=1))
    scenario.create(id="another", validators=[ORG1, ORG2, ORG5])
    scenario.create(id="waiting", start="joined")
    scenario.create(id="masked", min_updates=3, scoring={"rule": "none"}, masking={"groups": 1})
    scenario.suspend(ORG2)
    scenario.suspend(ORG3, "withdrawn")
    return scenario


def test_access_table_has_one_row_for_every_function():
    assert all(row_of(function) for function in FUNCTIONS)
    assert set(ROWS) == set(FUNCTIONS)


@pytest.mark.parametrize("function", WRITING)
def test_each_kind_of_caller_gets_what_the_table_says(scenario, function):
    row = row_of(function)
    answers = {name: answer(scenario, who, function, *row.arguments) for name, (who, _) in CALLERS.items()}
    assert answers == {name: row.answers[kind] for name, (_, kind) in CALLERS.items()}


def answer(scenario: Scenario, who: Caller, function: str, *arguments: object) -> str:
    try:
        scenario.endorse(who, function, *arguments)
    except FLError as error:
        return error.code
    return OK


def test_every_caller_may_call_every_query(scenario):
    assert len(CALLERS) >= 10
    for function in [name for name in FUNCTIONS if name not in WRITING]:
        row = row_of(function)
        answers = [answer(scenario, who, function, *row.arguments) for who, _ in CALLERS.values()]
        assert answers == [row.answer] * len(CALLERS), function


def test_a_renewed_certificate_makes_the_same_writes(scenario):
    before = caller(ORG1)
    after = type(before)(ORG1, "a new name", "client", before.attributes)
    first = scenario.endorse(before, "updates:Submit", TASK, 1, H("c"))
    assert scenario.endorse(after, "updates:Submit", TASK, 1, H("c")).state.writes == first.state.writes
