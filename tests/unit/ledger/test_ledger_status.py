"""The typed status objects that Python programs get from the contract's answers."""

import dataclasses

from fabric_fl.ledger import status
from fl_chaincode import responses

RENAMED = {"cancel": {"cancel_wanted_by", "cancelled"}}


def test_task_status_has_every_field_of_the_contracts_response():
    fields = {field.name for field in dataclasses.fields(status.TaskStatus)}
    assert fields == set().union(*(RENAMED.get(name, {name}) for name in responses.TaskStatus.__annotations__))


def test_action_has_every_field_of_the_contracts_response():
    told = {name: f"the {name}" for name in responses.Action.__annotations__}
    action = dataclasses.asdict(status.Action.from_json(told))
    about = action.pop("about")
    assert action.keys() <= told.keys()
    assert action | about == told


def test_unknown_fields_from_a_newer_contract_are_ignored():
    answer = {"digest": "ab", "size": 3, "num_examples": 7, "colour": "blue"}
    assert status.Revealed.from_json(answer) == status.Revealed("ab", 3, 7)


def test_from_json_converts_fields_to_their_declared_types():
    vote = {"schema": 1, "task": "t", "term": 0, "organisation": "Org1MSP", "validators": ["Org1MSP"], "q": 1}
    told = {"task": "t", "term": 0, "validators": ["Org1MSP", "Org2MSP"], "q": 2, "votes": [vote]}
    read = status.Electorate.from_json(told)
    assert read.validators == ("Org1MSP", "Org2MSP")
    assert [wanted.to_json() for wanted in read.votes] == [vote]
    assert read.to_json() == told
