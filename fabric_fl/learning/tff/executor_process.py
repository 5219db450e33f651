"""Warn of TensorFlow Federated's executor process if a user's code has started it, and end it.

That program runs any graph that it is sent. It listens on all interfaces without authentication, and has no option
against that, so fabric-fl never starts it.
"""

from __future__ import annotations

import logging
import math
import os
import signal
import threading
import time
from contextlib import suppress
from pathlib import Path

from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

PROGRAM = "worker_binary"

_SEARCH_INTERVAL_S = 5  # A search reads a file for each thread, and a simulation has hundreds.

_searched_at = -math.inf
_warning = threading.Lock()
"""Acquired for ever by the thread that warns."""


def warn_of_executor(*, immediately: bool) -> None:
    """Warn, once in this process, if TensorFlow Federated's executor is among its descendants.

    Args:
        immediately: Whether to search even if this process has just searched.
    """
    global _searched_at  # noqa: PLW0603 -- all jobs of a process have the same children
    if not immediately and time.monotonic() < _searched_at + _SEARCH_INTERVAL_S:
        return
    _searched_at = time.monotonic()
    if _has_executor(os.getpid()) and _warning.acquire(blocking=False):
        warn(
            logger,
            "FL-WARN-OPEN-PORT",
            "your code has started TensorFlow Federated's executor, %s, which listens on all network interfaces "
            "without authentication. Anyone who reaches its port can read and write your files, including records and "
            "keys. Use the built-in training, or isolate this job: see `fabric-fl docs tff`",
            PROGRAM,
        )


def end_executors() -> None:
    """Kill the executors that this process has started, which would outlive it and hold its standard output open."""
    for pid in filter(_is_executor, _children(os.getpid())):
        with suppress(OSError):  # It may exit at the same moment.
            os.kill(pid, signal.SIGKILL)  # It can ignore SIGTERM, and TensorFlow Federated would then wait for ever.


def _has_executor(parent: int) -> bool:
    return any(_is_executor(pid) or _has_executor(pid) for pid in _children(parent))


def _is_executor(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/comm").read_bytes().strip() == PROGRAM.encode()
    except OSError:
        return False


def _children(parent: int) -> list[int]:
    """Return the children of all threads of a process. The executor runs only on Linux, so /proc is enough."""
    children: list[int] = []
    with suppress(OSError):
        for thread in Path(f"/proc/{parent}/task").iterdir():
            with suppress(OSError):
                children += map(int, (thread / "children").read_bytes().split())
    return children
