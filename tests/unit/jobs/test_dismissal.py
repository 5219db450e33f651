"""A member that has been suspended or dismissed: the others do not wait for it, and its own job ends."""

import threading

import pytest
from organisations import ORGANISATIONS, TASK

from fabric_fl.jobs import dismissal
from fabric_fl.ledger import FLLedger
from hlf.gateway import EvaluateError

LEAVER = "Org3MSP"


def test_round_does_not_wait_for_a_suspended_trainer(consortium, monkeypatch):
    """The task's patience is an hour."""
    monkeypatch.setattr(dismissal, "_LOOK_S", 0.1)
    consortium.create_task(k=3, min_updates=2, rounds=2, patience_s=3600, validators=ORGANISATIONS[:2], q=2)
    for msp_id in ORGANISATIONS[:2]:
        consortium.ledgers[msp_id].vote_on_motion("leaves", "suspend", LEAVER)

    consortium.run([consortium.participant(msp_id) for msp_id in ORGANISATIONS[:2]])

    ledger = consortium.ledgers["Org1MSP"]
    assert [ledger.model(TASK, j).included for j in (1, 2)] == [ORGANISATIONS[:2]] * 2


def test_payments_do_not_wait_for_the_scores_of_a_validator_that_is_suspended_during_the_task(consortium, monkeypatch):
    """The task's patience is an hour, and the suspended member's job keeps running."""
    monkeypatch.setattr(dismissal, "_LOOK_S", 0.1)
    consortium.create_task(k=3, min_updates=2, rounds=4, patience_s=3600, scoring={"rule": "merit"})

    def suspend(step, _task, number):
        if (step, number) == ("scored", 2):
            for msp_id in ORGANISATIONS[:2]:
                consortium.ledgers[msp_id].vote_on_motion("leaves", "suspend", LEAVER)

    participants = [consortium.participant(msp_id) for msp_id in ORGANISATIONS]
    participants[0]._member.on_step = suspend
    consortium.run(participants)

    head = consortium.ledgers["Org1MSP"].head(TASK)
    assert (head.status, head.j, head.unsettled) == ("finished", 4, ())
    assert consortium.ledgers["Org1MSP"].model(TASK, 4).included == ORGANISATIONS[:2]


def test_a_reinstated_member_is_waited_for_again_at_once(consortium, monkeypatch):
    consortium.create_task()
    ledger = consortium.ledgers[LEAVER]
    suspensions = dismissal.Suspensions(ledger.participants)
    ledger.suspend()
    monkeypatch.setattr(dismissal, "_LOOK_S", 0)
    assert suspensions.include_all([LEAVER])
    assert not suspensions.include_all([LEAVER, "Org1MSP"])

    monkeypatch.setattr(dismissal, "_LOOK_S", 3600)
    assert suspensions.include_all([LEAVER])
    ledger.reinstate()
    assert not suspensions.include_all([LEAVER])


class Denied(FLLedger):
    """Answer once, and then as peers do to an organisation that they do not know."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.answered = threading.Event()  # Clients that are derived from this one share it.

    def status(self, task):
        if self.answered.is_set():
            raise EvaluateError("access denied: channel [fl] creator org unknown, creator is malformed")
        self.answered.set()
        return super().status(task)


@pytest.fixture
def newest(consortium):
    """Return a function that gives the latest model of a task with two models, whose next round needs all three.

    Their jobs may have stopped within a round that the leaver can end on its own, with a third model.
    """
    consortium.create_task(k=3, min_updates=3, rounds=9, patience_s=3600)
    ledger = consortium.ledgers["Org1MSP"]
    consortium.run(stop_when=lambda: ledger.latest_model(TASK).j >= 2)
    assert ledger.latest_model(TASK).j == 2
    return lambda: ledger.latest_model(TASK)


def test_dismissed_member_ends_with_the_newest_model_when_no_blocks_arrive(consortium, newest, monkeypatch):
    """Its own peer answers as before."""
    monkeypatch.setattr(dismissal, "_SILENCE_S", 0.5)
    told = []
    consortium.run([consortium.participant(LEAVER, on_wait=told.append, is_dismissed=lambda: True)])
    assert consortium.models[LEAVER].digest == newest().digest
    assert f"the channel has dismissed {LEAVER}: its part in {TASK} has ended, with model {newest().j} of 9" in told


def test_member_suspended_before_its_dismissal_also_ends_its_job(consortium, newest, monkeypatch):
    """Its own peer refuses whatever it wants to write."""
    monkeypatch.setattr(dismissal, "_SILENCE_S", 0.5)
    for msp_id in ORGANISATIONS[:2]:
        consortium.ledgers[msp_id].vote_on_motion("leaves", "suspend", LEAVER)
    told = []
    consortium.run([consortium.participant(LEAVER, on_wait=told.append, is_dismissed=lambda: True)])
    assert any(said.startswith(f"the channel has dismissed {LEAVER}") for said in told)


def test_dismissed_member_ends_with_the_newest_model_when_peers_deny_access(consortium, newest):
    ledger = Denied(consortium.ledgers[LEAVER]._contract, consortium.chain.events)
    consortium.run([consortium.participant(LEAVER, ledger=ledger, is_dismissed=lambda: True)])
    assert consortium.models[LEAVER].digest == newest().digest


def test_train_returns_the_model_when_the_scores_can_no_longer_be_read(consortium, newest):
    ledger = Denied(consortium.ledgers[LEAVER]._contract, consortium.chain.events)
    ledger.scores = ledger.status
    with consortium.participant(LEAVER, ledger=ledger, is_dismissed=lambda: True) as leaver:
        result = leaver.train(TASK)

    assert result.digest == newest().digest
    assert "no longer a member" in str(result.scores)


def test_access_denied_without_a_dismissal_raises_an_identity_error(consortium, newest):
    """A certificate that is wrong in some way is no dismissal."""
    ledger = Denied(consortium.ledgers[LEAVER]._contract, consortium.chain.events)
    with pytest.raises(EvaluateError, match="FL-IDENTITY-REFUSED") as refused:
        consortium.run([consortium.participant(LEAVER, ledger=ledger)])
    assert "admitted" in refused.value.remedy


@pytest.mark.parametrize(
    ("leave", "why"),
    [
        (lambda ledgers: ledgers[LEAVER].withdraw(), f"{LEAVER} has withdrawn"),
        (
            lambda ledgers: [ledgers[each].vote_on_motion("goes", "dismiss", LEAVER) for each in ORGANISATIONS[:2]],
            f"the channel has dismissed {LEAVER}",
        ),
    ],
)
def test_member_that_leaves_during_a_task_ends_although_peers_still_answer(consortium, newest, monkeypatch, leave, why):
    """As on devnet, one process of which has everybody's peers."""
    monkeypatch.setattr(dismissal, "_LOOK_S", 0.1)
    told = []

    def tell(said):
        told.append(said)
        if len(told) == 1:  # for whom the task waits
            leave(consortium.ledgers)

    leaver = consortium.participant(LEAVER, on_wait=tell)
    consortium.run([leaver])
    assert consortium.models[LEAVER].digest == newest().digest
    assert told[-1] == f"{why}: its part in {TASK} has ended, with model {newest().j} of 9"
    assert leaver.has_left
