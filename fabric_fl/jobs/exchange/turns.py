"""Let the jobs of one process take turns at the score exchange's many small files.

Threads that all make short system calls spend much of their time on handing over the interpreter's lock.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

_LONGEST_WAIT_S = 0.1


@contextmanager
def in_turn(lock: threading.Lock | None) -> Iterator[None]:
    """Hold the jobs' common lock, if there is one and it is free soon.

    A turn only saves time. So a slow disk or store, or a `fit` that keeps the interpreter busy, holds up no other job.
    """
    if lock is None or not lock.acquire(timeout=_LONGEST_WAIT_S):
        yield
        return
    try:
        yield
    finally:
        lock.release()
