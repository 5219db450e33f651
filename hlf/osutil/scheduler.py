"""The clock, sleep and threads of a job, in one place, so that a test can run whole tasks on a virtual clock.

Code that waits, or that times a wait, calls these functions in place of those of `time` and `threading`. A plain lock
needs no replacement, if nothing waits while it is held.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import TypeVar

_Result = TypeVar("_Result")


class Scheduler:
    """The operating system's clock and threads. A test subclasses it, and passes the result to `use`."""

    def monotonic(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def start_thread(self, work: Callable[[], object], name: str) -> threading.Thread:
        thread = threading.Thread(target=work, name=name, daemon=True)
        thread.start()
        return thread

    def event(self) -> threading.Event:
        return threading.Event()

    def condition(self) -> threading.Condition:
        return threading.Condition()


_current = Scheduler()


def use(scheduler: Scheduler) -> Scheduler:
    """Replace the scheduler of the whole process, and return the previous one."""
    global _current
    previous, _current = _current, scheduler
    return previous


def monotonic() -> float:
    """Return the seconds since an arbitrary moment, as `time.monotonic` does."""
    return _current.monotonic()


def sleep(seconds: float) -> None:
    """Pause the calling thread."""
    _current.sleep(seconds)


def start_thread(work: Callable[[], object], name: str) -> threading.Thread:
    """Return a running thread that does the work, and that does not keep the process from exiting."""
    return _current.start_thread(work, name)


def event() -> threading.Event:
    """Return a new event, whose timeouts follow the scheduler's clock."""
    return _current.event()


def condition() -> threading.Condition:
    """Return a new condition, whose timeouts follow the scheduler's clock."""
    return _current.condition()


def start_call(call: Callable[[], _Result], name: str) -> tuple[threading.Thread, Future[_Result]]:
    """Return a running thread that makes the call, and the future that has its outcome once the thread has ended."""
    outcome: Future[_Result] = Future()

    def run() -> None:
        try:
            outcome.set_result(call())
        except BaseException as error:  # noqa: BLE001 -- The future raises it again.
            outcome.set_exception(error)

    return start_thread(run, name), outcome


@contextmanager
def in_background(call: Callable[[], _Result], name: str) -> Iterator[Future[_Result]]:
    """Make a call in a thread during the `with` block, whose end waits for it. Ask the future for its result then."""
    thread, outcome = start_call(call, name)
    try:
        yield outcome
    finally:
        thread.join()
