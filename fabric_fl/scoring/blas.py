"""Keep small matrix products from waking the threads of BLAS, which then spin for longer than the product takes."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

from threadpoolctl import ThreadpoolController

_linear_algebra = cache(ThreadpoolController)
_lock = threading.Lock()


@contextmanager
def single_threaded_blas(*, may_wait: bool = True) -> Iterator[None]:
    """Limit BLAS to one thread during the `with` block.

    A product of scoring is finished before another thread would wake up, especially if several
    organisations share a machine.

    Args:
        may_wait: Whether to wait for another thread's block, which may read a large model. Otherwise that block's limit
            is used, and it may end early, so the result must not depend on the number of threads.
    """
    if not _lock.acquire(blocking=may_wait):
        yield
        return
    try:
        with _linear_algebra().limit(limits=1, user_api="blas"):  # The limit applies to the whole process.
            yield
    finally:
        _lock.release()
