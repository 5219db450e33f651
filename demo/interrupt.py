"""Reliable Ctrl-C handling for the demo.

Python raises KeyboardInterrupt wherever the program happens to be, and a library that catches everything during its
import swallows it. So the signal also sets a flag, which the demo checks between steps.
"""

from __future__ import annotations

import signal

_received = False


def listen() -> None:
    """Install the handlers for SIGINT and SIGTERM."""
    signal.signal(signal.SIGINT, _note)
    signal.signal(signal.SIGTERM, _note)


def check() -> None:
    """Raise KeyboardInterrupt if a signal has arrived, even if a library swallowed the first exception."""
    if _received:
        raise KeyboardInterrupt


def _note(_signal: int, _frame: object) -> None:
    global _received  # noqa: PLW0603 -- a process has one set of signal handlers
    _received = True
    raise KeyboardInterrupt
