"""End the threads that wait for their turn to train or evaluate, once nobody wants their result.

Organisations in one process, or in one worker, take turns. Without this, each would still run its `fit` after Ctrl-C.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from contextvars import ContextVar
from typing import TypeVar

from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

_Result = TypeVar("_Result")
_signals: ContextVar[tuple[threading.Event, ...]] = ContextVar("signals", default=())


class Interrupted(BaseException):
    """Ends a job before a call of its trainer. Like Ctrl-C, it passes the handlers for errors of the user's code."""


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


def raise_if_interrupted() -> None:
    """Raise `Interrupted` if one of this thread's signals is set. Call it when the thread has got its turn."""
    if any(signal.is_set() for signal in _signals.get()):
        raise Interrupted


def warn_of_running_call() -> None:
    """Say why Ctrl-C does not end everything at once."""
    warn(
        logger,
        "FL-NOTE-INTERRUPTED",
        "Interrupted: no further `fit` or `evaluate` begins, but one that is running must end first",
    )
