"""Validators take turns to commit a round: once, with all attestations that arrived in time."""

from __future__ import annotations

import contextlib
import queue
import threading
import time
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast

import pytest
from organisations import ORGANISATIONS, TASK, Consortium, once_committed
from waiting import wait_for

from fabric_fl.jobs.events import Wakeups
from fabric_fl.jobs.roles import validator
from fabric_fl.jobs.waiting import turns
from fabric_fl.ledger import FLLedger

LAST = "Org3MSP"
LONG = 600.0  # seconds, which nobody waits here


class Noting(FLLedger):
    """Note who asks for a commit; `hold` is called before an attestation."""

    commits: list[int]
    hold: Callable[[], None]

    def attest(self, task: str, number: int, attestation: Any) -> Any:
        self.hold()
        return super().attest(task, number, attestation)

    def commit(self, task: str, number: int, aggregate: str | None = None) -> Any:
        self.commits.append(number)
        return super().commit(task, number, aggregate)


def run(consortium: Consortium, last: Callable[[], None]) -> list[int]:
    """Let all take part and return of which rounds commits were asked for; `last` is called before Org3 attests."""
    commits: list[int] = []
    participants = []
    for organisation in ORGANISATIONS:
        ledger = Noting(consortium.ledgers[organisation]._contract, consortium.chain.events)
        ledger.commits = commits
        ledger.hold = last if organisation == LAST else lambda: None
        participants.append(consortium.participant(organisation, ledger=ledger))
    consortium.run(participants)
    return commits


def test_commit_waits_for_a_pending_attestation_and_is_submitted_once(
    consortium: Consortium, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(validator, "_GRACE_S", LONG)
    monkeypatch.setattr(turns, "SHORTEST_TURN_S", LONG)
    monkeypatch.setattr(validator, "SHORTEST_TURN_S", LONG)
    consortium.create_task(k=3, min_updates=3, rounds=2)
    ledger = consortium.ledgers[LAST]

    def a_moment_later() -> None:
        number = ledger.status(TASK).round.number
        wait_for(lambda: len(ledger.attestations(TASK, number)) >= 2, 30)
        time.sleep(0.3)

    assert run(consortium, a_moment_later) == [1, 2]
    assert {ledger.model(TASK, j).attested_by for j in (1, 2)} == {ORGANISATIONS}


def test_commit_does_not_wait_for_a_late_attestation(consortium: Consortium) -> None:
    consortium.create_task(k=3, min_updates=3, rounds=1)
    ledger = consortium.ledgers[LAST]
    assert 1 in run(consortium, lambda: once_committed(ledger, 1))
    assert ledger.model(TASK, 1).attested_by == ORGANISATIONS[:2]
    assert len(ledger.attestations(TASK, 1)) == 3


def test_next_validator_commits_when_the_first_in_turn_does_not(
    consortium: Consortium, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The wait for a turn ends on a timer, without any event."""
    monkeypatch.setattr("fabric_fl.jobs.runner.POLL_S", LONG)
    consortium.create_task(k=3, min_updates=3, rounds=1)
    first = consortium.ledgers[ORGANISATIONS[1]]  # of three, in the first round

    class Silent(FLLedger):
        def commit(self, task: str, number: int, aggregate: str | None = None) -> Any:
            once_committed(self, 1)
            return super().commit(task, number, aggregate)

    silent = Silent(first._contract, consortium.chain.events)
    others = [
        consortium.participant(organisation) for organisation in ORGANISATIONS if organisation != ORGANISATIONS[1]
    ]
    consortium.run([*others, consortium.participant(ORGANISATIONS[1], ledger=silent)])
    assert first.model(TASK, 1).attested_by == ORGANISATIONS


def test_one_validator_settles_each_round_at_the_end_of_a_task(
    consortium: Consortium, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(validator, "_GRACE_S", LONG)
    monkeypatch.setattr(turns, "SHORTEST_TURN_S", LONG)
    settled, settle = [], FLLedger.settle

    def slowly(self: FLLedger, task: str, number: int) -> Any:
        settled.append(number)
        time.sleep(0.3)  # Without turns, the others would send theirs meanwhile.
        return settle(self, task, number)

    monkeypatch.setattr(FLLedger, "settle", slowly)
    consortium.create_task(k=3, min_updates=3, rounds=1)
    consortium.run()
    assert settled == [1]


@pytest.mark.parametrize(
    ("transactions", "turn"), [([], 0.3), ([0.01], 0.3), ([2, 0.1], 4), ([60], 10), ([60, 1, 0.5, 1], 2)]
)
def test_a_turn_outlasts_the_slowest_recent_transaction(transactions, turn, monkeypatch):
    now, third = [0.0], turns.Turns("Org3MSP")
    monkeypatch.setattr(turns, "scheduler", SimpleNamespace(monotonic=lambda: now[0]))
    for seconds in transactions:
        with third.timing():
            now[0] += seconds

    assert [third.left_s("commit", ORGANISATIONS, number) for number in (1, 2, 3)] == pytest.approx([turn, 0, 2 * turn])
    assert third.left_s("commit", ORGANISATIONS[:2], 1) == pytest.approx(2 * turn)


def test_the_turns_begin_when_the_last_attestation_ends_the_grace(monkeypatch):
    now, everybody = [0.0], [turns.Turns(each) for each in ORGANISATIONS]
    monkeypatch.setattr(turns, "scheduler", SimpleNamespace(monotonic=lambda: now[0]))

    def left(seconds, grace_s):
        now[0] = seconds
        return [each.left_s("commit", ORGANISATIONS, 3, grace_s) for each in everybody]

    assert left(0, grace_s=30) == pytest.approx([30, 30.3, 30.6])
    assert left(10, grace_s=30) == pytest.approx([20, 20.3, 20.6])
    assert left(20, grace_s=0) == pytest.approx([0, 0.3, 0.6])
    assert left(20.3, grace_s=0) == pytest.approx([-0.3, 0, 0.3])


def test_validators_begin_their_downloads_with_different_trainers() -> None:
    orders = ["".join(validator._fetching_order("fedcba", "eca", me)) for me in "ace"]
    assert orders == ["abcdef", "cdefab", "efabcd"]


class Heard:
    """A ledger whose events are put in by the test."""

    def __init__(self) -> None:
        self.calls: queue.Queue[str | None] = queue.Queue()

    def events(self, _task: str) -> Any:
        heard = ((call, {}) for call in iter(self.calls.get, None))
        return contextlib.nullcontext(Stream(heard, self.calls))


class Stream:
    def __init__(self, heard: Any, calls: queue.Queue[str | None]) -> None:
        self.heard, self.close = heard, lambda: calls.put(None)

    def __iter__(self) -> Any:
        return self.heard


def test_validator_awaiting_anothers_commit_wakes_on_the_commit_and_not_on_attestations() -> None:
    ledger, woken = Heard(), threading.Event()
    with Wakeups(cast(FLLedger, ledger), TASK) as wakeups:

        def wait(defer_s: float) -> None:
            wakeups.wait(LONG, {"attestations:Submit": 2}, defer_s)
            woken.set()

        waiting = threading.Thread(target=wait, args=(LONG,))
        waiting.start()
        for call in ("attestations:Submit",) * 3:
            ledger.calls.put(call)
        assert not woken.wait(0.1)
        ledger.calls.put("rounds:Commit")
        assert woken.wait(60)
        waiting.join()
        wakeups.reset()
        ledger.calls.put("attestations:Submit")
        ledger.calls.put("attestations:Submit")
        wait(0.0)  # whose turn it is does not wait for anything else
