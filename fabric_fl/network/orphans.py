"""Processes of a network that outlived their supervisord.

Everything that a network starts inherits one environment variable that names the network's directory. A process that
carries it belongs to that network and to no other, however its parents ended.
"""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path

from fabric_fl.network.directory import Home
from hlf.osutil.polling import poll_until

_VARIABLE = "FABRIC_FL_NETWORK_HOME"


def mark(home: Home) -> dict[str, str]:
    """Return the environment by which the network's processes are known."""
    return {_VARIABLE: str(home.root)}


def find(home: Home) -> list[int]:
    """Return the ids of this user's processes that belong to the network."""
    return find_marked(_VARIABLE, str(home.root))


def end(home: Home, grace_s: float) -> None:
    """End the network's processes with SIGTERM, and with SIGKILL if they remain after `grace_s` seconds."""
    end_marked(_VARIABLE, str(home.root), grace_s)


def find_marked(variable: str, value: str) -> list[int]:
    """Return the ids of this user's other processes that have this environment variable."""
    wanted = f"{variable}={value}".encode()
    marked = []
    for entry in Path("/proc").glob("[0-9]*"):
        # not ours, or gone by now
        with suppress(OSError):
            if wanted in (entry / "environ").read_bytes().split(b"\0"):
                marked.append(int(entry.name))
    return [pid for pid in marked if pid != os.getpid()]


def end_marked(variable: str, value: str, grace_s: float) -> None:
    """End all processes with this environment variable, as `end` does."""
    signalled = find_marked(variable, value)
    _signal(signalled, signal.SIGTERM)

    def remaining() -> list[int]:
        # a process that is ending has no environment any more, and still holds its ports
        return [*find_marked(variable, value), *filter(_is_ending, signalled)]

    if not poll_until(lambda: not remaining(), 0.05, grace_s):
        _signal(remaining(), signal.SIGKILL)


def _is_ending(pid: int) -> bool:
    try:
        entry = Path(f"/proc/{pid}")
        state = (entry / "stat").read_text().rpartition(") ")[2][0]
        return state not in "ZX" and not (entry / "environ").read_bytes()
    except OSError:
        return False


def _signal(pids: list[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
