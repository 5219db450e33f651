"""End the threads that train, or wait for their turn to do so, once nobody wants their result.

Ctrl-C reaches only the main thread, and the organisations of a simulation have others. Built-in training ends at its
next batch. A user's `fit` is never ended from outside, because it may be writing a checkpoint.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from typing import TypeVar

from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

_Result = TypeVar("_Result")
_Item = TypeVar("_Item")
_signals: ContextVar[tuple[threading.Event, ...]] = ContextVar("signals", default=())


class Interrupted(BaseException):
    """Ends a job without a result of its trainer. Like Ctrl-C, it passes the handlers for errors of the user's code."""


def interruptible(call: Callable[[], _Result], *signals: threading.Event) -> Callable[[], _Result]:
    """Return a call for another thread, which is interrupted by these signals and by those of the present thread."""
    signals += _signals.get()

    def run() -> _Result:
        before = _signals.set(signals)
        try:
            return call()
        finally:
            _signals.reset(before)

    return run


def can_be_interrupted() -> bool:
    """Return whether this thread has any signals."""
    return bool(_signals.get())


def is_interrupted() -> bool:
    """Return whether one of this thread's signals is set."""
    return any(signal.is_set() for signal in _signals.get())


def raise_if_interrupted() -> None:
    """Raise `Interrupted` if one of this thread's signals is set."""
    if is_interrupted():
        raise Interrupted


def unless_interrupted(items: Iterable[_Item]) -> Iterator[_Item]:
    """Yield the items, such as a round's batches, and call `raise_if_interrupted` before each."""
    for item in items:
        raise_if_interrupted()
        yield item


def warn_of_running_call() -> None:
    """Say why Ctrl-C does not end everything at once."""
    warn(
        logger,
        "FL-NOTE-INTERRUPTED",
        "Interrupted: no further `fit` or `evaluate` begins, but one that is running must end first",
    )
