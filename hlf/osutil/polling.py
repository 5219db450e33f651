"""Polling: repeat a check or a call at a fixed interval until it succeeds or a timeout passes."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import TypeVar

from hlf.osutil import scheduler

_Result = TypeVar("_Result")


def poll_until(condition: Callable[[], object], interval_s: float, timeout_s: float = math.inf) -> bool:
    """Call `condition` every `interval_s` seconds until it is true, and return False if `timeout_s` passes first.

    The result is otherwise True. `condition` is called at least once.
    """
    deadline = scheduler.monotonic() + timeout_s
    while not condition():
        if scheduler.monotonic() >= deadline:
            return False
        scheduler.sleep(interval_s)
    return True


def retry_on(error_type: type[Exception], call: Callable[[], _Result], interval_s: float, timeout_s: float) -> _Result:
    """Return the result of `call()`, which is repeated while it raises `error_type`.

    After the timeout, the last error is raised.
    """
    deadline = scheduler.monotonic() + timeout_s
    while True:
        try:
            return call()
        except error_type:
            if scheduler.monotonic() >= deadline:
                raise
        scheduler.sleep(interval_s)
