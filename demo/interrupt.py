"""Handle Ctrl-C in the demo so that it stops even if a library swallows KeyboardInterrupt.

Python raises KeyboardInterrupt wherever the program happens to be, and a library that catches everything during its
import swallows it. So the signal also sets a flag, which the demo checks between steps.
"""

from __future__ import annotations

import signal

_received = False


def listen() -> None:
    """Install handlers for SIGINT and SIGTERM that record the signal and raise KeyboardInterrupt."""
    signal.signal(signal.SIGINT, _record_signal_and_interrupt)
    signal.signal(signal.SIGTERM, _record_signal_and_interrupt)


def check() -> None:
    """Raise KeyboardInterrupt if the demo has received SIGINT or SIGTERM.

    The signal handler raises it too, but a library may have swallowed that exception.
    """
    if _received:
        raise KeyboardInterrupt


def _record_signal_and_interrupt(_signal: int, _frame: object) -> None:
    """Handle SIGINT or SIGTERM: remember that a signal has arrived, and raise KeyboardInterrupt."""
    global _received  # noqa: PLW0603 -- a process has one set of signal handlers
    _received = True
    raise KeyboardInterrupt
