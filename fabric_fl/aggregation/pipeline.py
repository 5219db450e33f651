"""A multi-threaded pipeline that runs a sequence of steps on each block of data, with deterministic results.

Each thread takes one block through all steps, so the data stays in that core's cache. An ordered step processes blocks
in order and one at a time, so it may keep a running hash or a file position: a thread waits until the previous block
has left that step. The result does not depend on which thread processed which block.

References:
    Cytron 1986, Doacross: Beyond Vectorization for Multiprocessors.
"""

from __future__ import annotations

import _thread
import os
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from fabric_fl.aggregation.errors import AggregationError
from hlf.osutil import portability

THREADS = "FABRIC_FL_THREADS"
"""The environment variable that limits the number of aggregation threads, for organisations that share a machine."""


@dataclass(frozen=True)
class Step:
    """One stage of the pipeline, run on every block after the earlier stages.

    Attributes:
        work: Function that processes the block with the given number. It must release the GIL to run in parallel.
        ordered: Whether blocks must pass in order and one at a time. Otherwise threads do not wait for each other.
    """

    work: Callable[[int], None]
    ordered: bool = True


def cores() -> int:
    """Return the number of cores that this process may use, limited by `FABRIC_FL_THREADS` if that is set.

    Raises:
        AggregationError: FL-AGGREGATE-THREADS if the variable is not a positive integer.
    """
    available = portability.cores()
    limit = os.environ.get(THREADS, str(available))
    if not (limit.isascii() and limit.isdigit() and int(limit) > 0):
        raise AggregationError(
            f"{THREADS} is {limit!r}, not a number of threads",
            code="FL-AGGREGATE-THREADS",
            remedy="Set it to 1 or more; or unset it, and all cores are used.",
        )
    return min(available, int(limit))


def run(steps: Sequence[Step], count: int, threads: int) -> None:
    """Call every step with each number below `count`, in this thread and up to `threads` - 1 others.

    A number stands for a block of work, usually one slice of a large array, which passes through the steps in order. At
    most `threads` blocks are in progress at once, and their numbers differ modulo `threads`. The other threads inherit
    this thread's floating-point environment (POSIX), so they compute in the same way.

    Raises:
        Exception: The first exception that a step raised. The other threads stop before their next step.
    """
    threads = min(threads, count)
    if threads <= 1:
        for number in range(count):
            for step in steps:
                step.work(number)
    else:
        _Run(steps, count).work(threads)


class _Run:
    """The state that threads share while they take a series of blocks through the pipeline's steps.

    Waiting is costly: letting a thread's core go idle takes as long as processing a small block. This object has no
    reference cycles unless a step raised. Buffers are therefore freed as soon as the run ends, and the next run reuses
    them while they are still in the CPU cache.
    """

    def __init__(self, steps: Sequence[Step], count: int) -> None:
        # An empty last step makes blocks finish in order. Otherwise a block could overtake another, and a third would
        # start in a buffer that is still in use.
        self._steps = (*steps, Step(lambda number: None))
        self._numbers = iter(range(count))
        self._done = [0] * len(self._steps)
        self._lock = threading.Lock()
        self._changed = threading.Condition(self._lock)
        self._waiting = 0
        self._helpers = 0
        self._error: BaseException | None = None

    def work(self, threads: int) -> None:
        """Run all pipeline steps on all blocks of data, in this thread and `threads` - 1 new ones, and wait."""
        self._helpers = threads - 1
        for _ in range(threads - 1):
            # threading.Thread.start would wait for the new thread to run; this thread starts the first block instead.
            _thread.start_new_thread(self._run_helper_thread, ())
        self._process_blocks()
        with self._lock:
            while self._helpers:
                self._wait_for_progress()
        if self._error is not None:
            raise self._error

    def _run_helper_thread(self) -> None:
        """Process blocks of data as one of the pipeline's additional threads, then signal that it has finished."""
        self._process_blocks()
        with self._lock:
            self._helpers -= 1
            self._wake_waiting_threads()

    def _process_blocks(self) -> None:
        """Run all steps on each block that no other thread has taken. Store any exception, which stops all threads."""
        try:
            for number in self._numbers:
                for index, step in enumerate(self._steps):
                    if step.ordered:
                        self._wait_for_turn(index, number)
                    if self._error is not None:
                        return
                    step.work(number)
                    if step.ordered:
                        self._end_turn(index)
        except BaseException as error:  # noqa: BLE001 - re-raised in the calling thread
            with self._lock:
                self._error = self._error or error
                self._wake_waiting_threads()

    def _wait_for_turn(self, index: int, number: int) -> None:
        """Wait until all data blocks before block `number` have passed pipeline step `index`, or a step has failed."""
        with self._lock:
            while self._done[index] < number and self._error is None:
                self._wait_for_progress()

    def _end_turn(self, index: int) -> None:
        """Record that a block of data has passed pipeline step `index`, so that the next block may enter that step."""
        with self._lock:
            self._done[index] += 1
            self._wake_waiting_threads()

    def _wait_for_progress(self) -> None:
        self._waiting += 1
        self._changed.wait()
        self._waiting -= 1

    def _wake_waiting_threads(self) -> None:
        if self._waiting:
            self._changed.notify_all()
