"""The thread that wakes a job at each event."""

import contextlib
import queue
import threading

from organisations import TASK
from waiting import wait_for

from fabric_fl.jobs.events import Wakeups


class Heard:
    """A ledger without events."""

    def __init__(self):
        self.calls = queue.Queue()

    def events(self, _task):
        return contextlib.closing(self)

    def __iter__(self):
        return iter(self.calls.get, None)

    def close(self):
        self.calls.put(None)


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
