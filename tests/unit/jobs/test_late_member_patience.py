"""How long a round waits for a late member: as long as the task's patience, and no longer."""

import threading
from collections import Counter

import organisations
import pytest
from clock import Clock
from organisations import TASK, Consortium
from waiting import wait_for

from fabric_fl.jobs.roles.validator import ValidatorRole

PATIENCE_S = 10_000  # far more than the test itself takes
SIX = tuple(f"Org{number}MSP" for number in range(1, 7))
*PUNCTUAL, LATE = SIX
TASK_OF_SIX = {"trainers": list(SIX), "k": 6, "min_updates": 3, "validators": list(SIX), "q": 4}
MASKED = {"masking": {"groups": 2}, "scoring": {"rule": "none"}}


@pytest.mark.parametrize("kind", [{}, MASKED], ids=["plain", "masked"])
def test_a_round_waits_for_a_late_member_as_long_as_the_task_says(tmp_path, worker, monkeypatch, kind):
    monkeypatch.setattr(organisations, "ORGANISATIONS", SIX)
    consortium = Consortium(tmp_path, worker=worker)
    clock, looks, act = Clock(monkeypatch), Counter(), ValidatorRole.act

    def counted(role, status):
        acted = act(role, status)
        looks[role] += 1
        return acted

    def all_have_looked_again():
        before = looks.copy()
        wait_for(lambda: sum(looks[role] >= before[role] + 3 for role in list(looks)) >= len(PUNCTUAL), 30)

    monkeypatch.setattr(ValidatorRole, "act", counted)
    monkeypatch.setattr("fabric_fl.jobs.runner.POLL_S", 0.05)
    consortium.create_task(**TASK_OF_SIX, rounds=1, budget=0, patience_s=PATIENCE_S, **kind)
    ledger, stop = consortium.ledgers[LATE], threading.Event()
    if kind:  # it publishes its masking key, and is not seen again
        with consortium.participant(LATE, on_step=lambda *_: stop.set()) as late:
            late.run(TASK, stop=stop)
    seen = []

    def pass_the_time():
        wait_for(lambda: len(ledger.status(TASK).submitted) == len(PUNCTUAL), 30)
        all_have_looked_again()
        clock.turn(0.95 * PATIENCE_S)
        all_have_looked_again()
        seen.append((ledger.round(TASK, 1).status, any(ledger.status(TASK).votes.values())))
        clock.turn(0.05 * PATIENCE_S)
        wait_for(lambda: ledger.round(TASK, 1).status != "open", 30)
        return True

    consortium.run([consortium.participant(msp_id) for msp_id in PUNCTUAL], until=lambda: seen or pass_the_time())

    assert seen == [("open", False)]
    assert LATE not in ledger.round(TASK, 1).set
