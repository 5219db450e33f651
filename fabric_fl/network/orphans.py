"""Find and stop the processes of a network that have outlived their supervisord.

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
    """Return the environment variable that tags a network's processes, so that orphans can be found later."""
    return {_VARIABLE: str(home.root)}


def find(home: Home) -> list[int]:
    """Return the IDs of this user's running processes that the network in `home` started, including orphans."""
    return find_marked(_VARIABLE, str(home.root))


def end(home: Home, grace_s: float) -> None:
    """End the network's processes with SIGTERM, and with SIGKILL if they remain after `grace_s` seconds."""
    end_marked(_VARIABLE, str(home.root), grace_s)


def find_marked(variable: str, value: str) -> list[int]:
    """Return the ids of this user's other processes that have this environment variable."""
    wanted = f"{variable}={value}".encode()
    marked = []
    for entry in Path("/proc").glob("[0-9]*"):
        # Skip processes that belong to another user or have exited.
        with suppress(OSError):
            if wanted in (entry / "environ").read_bytes().split(b"\0"):
                marked.append(int(entry.name))
    return [pid for pid in marked if pid != os.getpid()]


def end_marked(variable: str, value: str, grace_s: float) -> None:
    """Stop all processes whose environment sets `variable` to `value`: SIGTERM, then SIGKILL after `grace_s`."""
    signalled = find_marked(variable, value)
    _send_signal(signalled, signal.SIGTERM)

    def remaining() -> list[int]:
        """Return the IDs of the processes that have the marker in their environment or are still exiting."""
        # An exiting process has no environment any more, but still holds its ports.
        return [*find_marked(variable, value), *filter(_is_process_exiting, signalled)]

    if not poll_until(lambda: not remaining(), 0.05, grace_s):
        _send_signal(remaining(), signal.SIGKILL)


def _is_process_exiting(pid: int) -> bool:
    """Return whether a process is exiting: /proc shows no environment for it, but it is not a zombie yet."""
    try:
        entry = Path(f"/proc/{pid}")
        state = (entry / "stat").read_text().rpartition(") ")[2][0]
        return state not in "ZX" and not (entry / "environ").read_bytes()
    except OSError:
        return False


def _send_signal(pids: list[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
