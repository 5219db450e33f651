"""Let the jobs of one process take turns at the score exchange's many small files.

Threads that all make short system calls spend much of their time on handing over the interpreter's lock.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

_LONGEST_WAIT_S = 0.1


@contextmanager
def one_at_a_time(lock: threading.Lock | None) -> Iterator[None]:
    """Hold the lock during the `with` block. If there is none, or it stays taken for 0.1 s, go on without it.

    The lock only saves time, and protects no data. A slow disk or store in one job must not make the others wait.
    """
    if lock is None or not lock.acquire(timeout=_LONGEST_WAIT_S):
        yield
        return
    try:
        yield
    finally:
        lock.release()
