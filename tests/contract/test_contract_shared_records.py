"""Decoded records are shared between calls, and a job takes its status from them without JSON."""

from __future__ import annotations

import json
from typing import Any

from every_call import call_everything
from market_scenario import Market

from fabric_fl.ledger.status import TaskStatus
from fl_chaincode.caller import Caller
from fl_chaincode.codec import Record
from fl_chaincode.dispatching import dispatch
from fl_chaincode.records import Task
from fl_chaincode.state import Reader
from fl_chaincode.training.status import status


class ComparingStatuses(Market):
    """After every call, each task's status is taken from the rule's objects and from its JSON."""

    compared = 0

    def call(self, who: Any, function: str, *arguments: Any) -> Any:
        answer, state, caller = super().call(who, function, *arguments), self.ledger.state(), Caller("Org2MSP")
        for task in Reader(state).scan(Task):
            parsed = TaskStatus.from_json(json.loads(dispatch(state, caller, "tasks:Status", [task.id]).payload))
            assert TaskStatus.from_rule(status(Reader(state), caller, task.id)) == parsed
            self.compared += 1
        return answer


def test_no_call_changes_a_shared_record_and_a_status_is_the_same_without_json(monkeypatch):
    shared, decode = {}, Record.decode.__func__

    def noted(kind, data):
        record = decode(kind, data)
        shared[id(record)] = record, data
        return record

    monkeypatch.setattr(Record, "decode", classmethod(noted))
    market = ComparingStatuses(4)
    call_everything(market)

    assert market.compared > 100
    assert [record for record, data in shared.values() if record.encode() != data] == []
    task, data = next(each for each in shared.values() if isinstance(each[0], Task))
    assert Task.decode(bytes(bytearray(data))) is Task.decode(data) == task
