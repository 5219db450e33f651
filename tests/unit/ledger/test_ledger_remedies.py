"""Remedies for the contract's errors name commands, if there is one."""

import re

import pytest
from specifications import specification

from fabric_fl.ledger.transport import LedgerRefused, remedy_of
from fl_chaincode.errors import HELP

UNSCORED = {"scoring": {"rule": "none"}, "min_updates": 3}
ONLY_PROGRAMS_CALL = {
    "masks:Join",
    "updates:Publish",
    "updates:Submit",
    "updates:Reveal",
    "rounds:Read",
    "exchanges:Read",
}


def test_remedy_for_an_unknown_task_names_task_list():
    assert remedy_of("FL-TASK-UNKNOWN") == "Check the task's id; `fabric-fl task list` shows what there is."


def test_remedy_depends_on_the_cause_if_a_code_has_several(clients):
    clients["Org1MSP"].create_task(specification(id="heart", start="joined", masking={"groups": 1}, **UNSCORED))
    with pytest.raises(LedgerRefused, match="cannot start without") as refused:
        clients["Org1MSP"].start_task("heart")
    assert "`fabric-fl task next TASK NEW --without ORG`" in refused.value.remedy  # and not to start it

    clients["Org1MSP"].join_masked("heart", "1" * 64, 1)
    with pytest.raises(LedgerRefused, match="with another key") as refused:
        clients["Org1MSP"].join_masked("heart", "2" * 64, 1)
    assert "one private folder" in refused.value.remedy

    clients["Org3MSP"].withdraw()
    with pytest.raises(LedgerRefused, match="is withdrawn") as refused:
        clients["Org3MSP"].issue("more", "Org1MSP", 1)
    assert refused.value.remedy.startswith("A withdrawal is final")


def test_no_remedy_names_a_function_of_the_contract_that_a_person_has_a_command_for():
    left = {name for code in HELP for name in re.findall(r"\b[a-z]+:[A-Z]\w+", remedy_of(code))}
    assert left <= ONLY_PROGRAMS_CALL
