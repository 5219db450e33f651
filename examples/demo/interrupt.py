"""Handle Ctrl-C in the demo, so that it stops wherever the signal arrives.

Python raises KeyboardInterrupt wherever the program happens to be. During an import, a library may swallow it, or the
import lock may stay held, which blocks all other threads for ever. So the exception waits until the import has ended.
A finaliser can swallow it too, so the signal also sets a flag, which the demo checks between steps.
"""

from __future__ import annotations

import signal
import traceback
from types import FrameType

_RETRY_S = 0.02
_received = False


def listen() -> None:
    """Turn SIGINT and SIGTERM into KeyboardInterrupt from now on. SIGALRM is used to repeat a postponed signal."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGALRM):
        signal.signal(number, _interrupt_unless_importing)


def check() -> None:
    """Raise KeyboardInterrupt if the demo has received SIGINT or SIGTERM."""
    if _received:
        signal.setitimer(signal.ITIMER_REAL, 0)  # A second exception would interrupt the clean-up.
        raise KeyboardInterrupt


def _interrupt_unless_importing(_signal: int, frame: FrameType | None) -> None:
    """Record a signal and raise KeyboardInterrupt; if the main thread is importing a module, try again shortly."""
    global _received  # noqa: PLW0603 -- a process has one set of signal handlers
    _received = True
    callers = () if frame is None else traceback.walk_stack(frame)
    if any(caller.f_code.co_filename.startswith("<frozen importlib") for caller, _ in callers):
        signal.setitimer(signal.ITIMER_REAL, _RETRY_S)
    else:
        check()
