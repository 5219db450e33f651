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
def single_threaded_blas() -> Iterator[None]:
    """Limit BLAS to one thread during the `with` block.

    A product of scoring is finished before another thread would wake up, especially if several
    organisations share a machine.
    """
    with _lock, _linear_algebra().limit(limits=1, user_api="blas"):  # The limit applies to the whole process.
        yield
