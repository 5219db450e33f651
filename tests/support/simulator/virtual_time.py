"""Processes and threads that take turns in one real thread, on a clock that jumps to the next timer."""

import heapq
import itertools
import math
import threading
from contextlib import nullcontext, suppress

from greenlet import GreenletExit, getcurrent, greenlet

from hlf.osutil.scheduler import Scheduler

_SHORTEST_S = 0.001
_LONGEST_SLACK_S = 10.0
_SHORT_SLACK_S = 3.0
"""The same for a timer below a second. These run within a job's step, and a longer step would look like work."""


class Process:
    """The threads of one start of a job. Those of a killed process never run again, not even a `finally` block."""

    def __init__(self, member):
        self.member, self.is_alive, self.main = member, True, None
        self.frozen = None  # while it is frozen, the threads that have become ready


class Thread(greenlet):
    def __init__(self, clock, work, process):
        super().__init__(parent=clock.main)
        self._clock, self._work, self.process = clock, work, process
        self._ended, self.wait_number = Event(clock), 0

    def run(self):
        self._work()
        self._ended.set()

    def is_alive(self):
        return not self._ended.is_set()

    def join(self, timeout=None):
        if timeout != 0:
            self._ended.wait(timeout)


class Condition(nullcontext):
    """It needs no lock, because a thread runs until it waits."""

    def __init__(self, clock):
        super().__init__()
        self._clock, self._waiting = clock, {}

    def notify_all(self):
        for thread in self._waiting:
            self._clock.wake(thread)

    def wait_for(self, predicate, timeout=None):
        thread, until = getcurrent(), self._clock.timer(timeout)
        while not (result := predicate()) and self._clock.now < until:
            self._waiting[thread] = None
            try:
                self._clock.pause(until)
            finally:
                del self._waiting[thread]
        return result


class Event:
    def __init__(self, clock):
        self._changed, self._is_set = Condition(clock), False

    def is_set(self):
        return self._is_set

    def set(self):
        self._is_set = True
        self._changed.notify_all()

    def clear(self):
        self._is_set = False

    def wait(self, timeout=None):
        return self._changed.wait_for(self.is_set, timeout)


class InThisThread:
    """A scheduler that is virtual for the calling thread. Threads that earlier tests have left keep the real one."""

    def __init__(self, clock):
        self._clock, self._real, self._thread = clock, Scheduler(), threading.get_ident()

    def __getattr__(self, name):
        return getattr(self._clock if threading.get_ident() == self._thread else self._real, name)


class VirtualClock(Scheduler):
    """The scheduler of a history.

    Attributes:
        active_at: When something last happened. A job's timer may be late by half of the time since then, and by
            at most ten seconds. Otherwise nearly all processor time would go to polling an unchanged ledger.
        running: Returns the context in which a process runs, given that process or None.
    """

    def __init__(self):
        self.now = self.active_at = 0.0
        self.main, self.running = getcurrent(), nullcontext
        self._timers, self._threads, self._order = [], {}, itertools.count()
        self._is_closed = False

    @property
    def process(self):
        """The process of the running thread; None for the simulation's own threads."""
        return None if self._is_closed else getattr(getcurrent(), "process", None)

    @property
    def is_main_thread(self):
        """Whether the running thread is the first of its process, which gets the signals."""
        return self.process is not None and self.process.main is getcurrent()

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.pause(self.timer(seconds))

    def start_thread(self, work, name=""):
        return self.spawn(work, self.process)

    def event(self):
        return Event(self)

    def condition(self):
        return Condition(self)

    def spawn(self, work, process=None, after=0.0):
        thread = Thread(self, work, process)
        self._threads[thread] = None
        self.wake(thread, self.now + after)
        return thread

    def timer(self, seconds):
        """Return when a timeout that begins now ends."""
        if seconds is None:
            return math.inf
        longest = _LONGEST_SLACK_S if seconds >= 1 else _SHORT_SLACK_S
        slack = min((self.now - self.active_at) / 2, longest) if self.process else 0
        return self.now + max(seconds, slack, _SHORTEST_S)

    def spend(self, seconds):
        """Let exactly this time pass for the running thread."""
        self.pause(self.now + seconds)

    def pause(self, until):
        if self._is_closed:
            raise GreenletExit
        if getcurrent() is self.main:  # The task is being set up, and no other thread exists.
            self.now = until
            return
        self.wake(getcurrent(), until)
        self.main.switch()

    def wake(self, thread, at=None):
        """End a thread's present pause, now or later."""
        if at != math.inf:
            heapq.heappush(self._timers, (at or self.now, next(self._order), thread, thread.wait_number))

    def thaw(self, process):
        threads, process.frozen = process.frozen or (), None
        for thread in threads:
            self.wake(thread)

    def run_until_end_of(self, last):
        while not last.dead:
            at, _, thread, number = heapq.heappop(self._timers)
            process = thread.process
            if number != thread.wait_number or (process and not process.is_alive):
                continue
            if process and process.frozen is not None:
                process.frozen.append(thread)
                continue
            self.now = max(self.now, at)
            thread.wait_number += 1
            with self.running(process):
                thread.switch()
            if thread.dead:
                del self._threads[thread]

    def close(self):
        """Unwind all threads, so that they close their files. Nothing that they do now counts."""
        self._is_closed = True
        while self._threads:
            thread, _ = self._threads.popitem()
            with suppress(Exception):
                thread.throw()
