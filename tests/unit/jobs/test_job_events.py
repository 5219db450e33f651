"""The status of a round that a job infers from events, without querying the ledger."""

import contextlib
import queue
import threading
from dataclasses import fields

import pytest
from organisations import ORGANISATIONS, TASK
from waiting import wait_for

from fabric_fl.jobs.events import Wakeups

ME = ORGANISATIONS[0]


@pytest.fixture
def opened(consortium):
    """A round to which nobody but the first organisation has submitted, and its status."""
    consortium.create_task(k=3, min_updates=3, rounds=2, scoring={"rule": "none"}, budget=0)
    consortium.ledgers[ME].submit_update(TASK, 1, "0" * 64)
    return consortium.ledgers[ME].status(TASK)


def test_status_inferred_after_the_last_submission_equals_the_ledgers(consortium, opened):
    for organisation in ORGANISATIONS[1:]:
        consortium.ledgers[organisation].submit_update(TASK, 1, "0" * 64)
    for organisation, ledger in consortium.ledgers.items():
        told, read = opened.with_all_submitted(organisation), ledger.status(TASK)
        for field in fields(read):
            if field.name != "actions":
                assert getattr(told, field.name) == getattr(read, field.name), field.name
        assert told.due("updates:Reveal")
        assert read.due("updates:Reveal")


class Heard:
    """A ledger whose events the test puts in."""

    def __init__(self):
        self.calls = queue.Queue()

    def events(self, _task):
        return contextlib.closing(self)

    def __iter__(self):
        return iter(self.calls.get, None)

    def put(self, call):
        function, number = call
        self.calls.put((function, {"task": TASK, "round": number}))

    def close(self):
        self.calls.put(None)


def told(status, first, *calls):
    """Return the messages for a participant that last read the ledger after the first of these calls."""
    ledger = Heard()
    with Wakeups(ledger, TASK) as wakeups:
        ledger.put(first)
        wait_for(lambda: wakeups._counts.total() == 1, 60)
        wakeups.reset()
        for call in calls:
            ledger.put(call)
        wait_for(lambda: wakeups._counts.total() == len(calls), 60)
        return wakeups.predicted_status(status, ME)


def test_a_stream_that_opens_after_the_job_has_ended_leaves_no_thread(monkeypatch):
    class Late(Heard):
        def events(self, task):
            closed.wait()
            return super().events(task)

    monkeypatch.setattr("fabric_fl.jobs.events.POLL_S", 0)
    closed, wakeups = threading.Event(), Wakeups(Late(), TASK)
    wakeups._close_stream = closed.set
    with wakeups:
        pass

    wait_for(lambda: not wakeups._thread.is_alive(), 60)


SUBMIT = ("updates:Submit", 1)


def test_submit_events_of_all_selected_trainers_imply_a_sealed_round(opened):
    assert told(opened, SUBMIT, SUBMIT, SUBMIT).round.status == "sealed"
    assert told(opened, SUBMIT, SUBMIT, SUBMIT, ("updates:Reveal", 1)).round.status == "sealed"


@pytest.mark.parametrize(
    "calls",
    [
        [SUBMIT, SUBMIT],  # the status has the first of them already: two calls are not two that were missing
        [("updates:Submit", 2)] * 3,
        [SUBMIT, SUBMIT, ("rounds:Vote", 1), SUBMIT],
        [SUBMIT, ("tasks:Cancel", 1), SUBMIT, SUBMIT],
    ],
)
def test_other_event_sequences_imply_no_status(opened, calls):
    assert told(opened, *calls) is None
