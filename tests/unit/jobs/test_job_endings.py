"""How a training job ends when it is interrupted or its task is cancelled."""

import pytest
from organisations import TASK

from fabric_fl.ledger.status import TaskStatus


def test_a_task_that_was_cancelled_before_its_first_model_says_so(consortium):
    consortium.create_task(budget=0)
    for ledger in consortium.ledgers.values():
        ledger.cancel_task(TASK)
    said = []
    with consortium.participant("Org1MSP") as me:
        me._member.notify = said.append
        assert me.run(TASK).number == 0
    assert said == ["task-1 was cancelled after 0 of 3 models: there is only the initial one, which has learnt nothing"]


def test_ctrl_c_adds_a_resume_hint_and_hides_the_interrupted_exception(consortium, monkeypatch):
    consortium.create_task(budget=0)

    def interrupted(_self):
        try:
            raise ValueError("something inside")
        finally:
            raise KeyboardInterrupt

    monkeypatch.setattr(TaskStatus, "ending", property(interrupted))
    with consortium.participant("Org1MSP") as me, pytest.raises(KeyboardInterrupt) as stopped:
        me.run(TASK)
    assert stopped.value.__notes__ == ["Nothing is lost: start the same program again, and it continues task-1."]
    assert stopped.value.__suppress_context__
