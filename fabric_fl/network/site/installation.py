"""Install a network's unit in systemd, start it, and ask systemd about it."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, Self

from fabric_fl.network.directory import Home, shown
from fabric_fl.network.errors import NetworkError
from hlf.osutil import portability
from hlf.osutil.polling import poll_until

UNIT = "fabric-fl.service"
UNITS = Path("/etc/systemd/system")
ARGUMENTS = ("-m", "fabric_fl.network.systemd")
"""What the unit gives to Python."""
_HANDOVER_LOCK = ".handover"
_HANDOVER_S = 60.0


class UnitState(NamedTuple):
    """What systemd says of a unit: a word such as "active", and the ID of its main process, or 0 if it has none."""

    word: str
    process: int

    @property
    def has_failed(self) -> bool:
        """Whether its process has ended with an error. It is "activating" while systemd waits to try again."""
        return self.word in ("failed", "activating") and not self.process


@dataclass(frozen=True)
class InstalledUnit:
    """The systemd unit with this name, which runs the network in `home`."""

    home: Home
    name: str = UNIT

    @classmethod
    def find(cls, home: Home) -> Self | None:
        """Return the enabled unit that runs a network, under any name; None if there is none."""
        if not (home.root / UNIT).exists():
            return None
        for file in sorted(UNITS.glob("*.service")):
            with suppress(OSError, NetworkError):
                is_here = _working_directory(file) == _working_directory(home.root / UNIT)
                if is_here and ARGUMENTS[-1] in _text_of(file):
                    _run("systemctl", "is-enabled", file.name)
                    return cls(home, file.name)
        return None

    @property
    def journal_remedy(self) -> str:
        """The sentence that says where to find the cause of its failure."""
        return f"`sudo journalctl --unit {self.name}` shows why."

    def state(self) -> UnitState | None:
        """Return its state; None if systemd does not answer."""
        with suppress(NetworkError, KeyError):
            answer = _run("systemctl", "show", "--property", "ActiveState,MainPID", self.name)
            values = dict(re.findall(r"^(\w+)=(.*)$", answer, re.MULTILINE))
            return UnitState(values["ActiveState"], int(values["MainPID"]))
        return None

    def last_line(self, since: float) -> str:
        """Return the last line that its newest main process has printed since a Unix time; "" if there is none."""
        words = ("--quiet", "--output=cat", "--lines=1", f"--since=@{since:.0f}", f"_SYSTEMD_UNIT={self.name}")
        with suppress(NetworkError):  # After a restart, the journal may still end with the former process's lines.
            process = _run("systemctl", "show", "--value", "--property", "ExecMainPID", self.name).strip()
            return _run(*_as_root(may_ask=False), "journalctl", *words, f"_PID={process}").strip()
        return ""

    def take_over(self, is_running: Callable[[], bool]) -> bool:
        """Have it start the supervisor with the present supervisord.conf, and return whether that runs.

        The caller may hold the network's lock. sudo asks for a password only at a terminal.
        """
        with suppress(NetworkError), _handing_over(self.home):
            _run(*_as_root(may_ask=os.isatty(0)), "systemctl", "restart", self.name)
            poll_until(lambda: is_running() or not ((state := self.state()) and state.process), 0.1, _HANDOVER_S)
        return is_running()


@contextmanager
def _handing_over(home: Home) -> Iterator[None]:
    with (home.root / _HANDOVER_LOCK).open("w") as lock:
        portability.lock(lock, wait=True)
        yield


def is_handed_over(home: Home) -> bool:
    """Return whether a command is waiting in `InstalledUnit.take_over`."""
    try:
        with (home.root / _HANDOVER_LOCK).open("r+") as lock:
            portability.lock(lock, wait=False)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def install(unit: Path) -> None:
    """Copy a unit to systemd's folder, enable it, and start or restart it. Other users than root need sudo for that.

    Raises:
        NetworkError: Another network's unit has this name, or a command failed.
    """
    target = UNITS / unit.name
    if target.exists() and os.access(target, os.R_OK) and _working_directory(target) != _working_directory(unit):
        raise NetworkError(
            f"{target} runs another network, in {_working_directory(target)}",
            remedy=f"Remove it if that network is gone. Otherwise copy {shown(unit)} there under another name, and "
            "start it with `sudo systemctl enable --now NAME`.",
        )
    for words in (
        ("install", "-m", "644", str(unit), str(target)),
        ("systemctl", "daemon-reload"),
        ("systemctl", "enable", unit.name),
        ("systemctl", "restart", unit.name),
    ):
        _run(*_as_root(may_ask=True), *words)


def _as_root(*, may_ask: bool) -> tuple[str, ...]:
    if not os.geteuid():
        return ()
    return ("sudo",) if may_ask else ("sudo", "-n")


def _run(*command: str) -> str:
    """Return a command's output, or raise `NetworkError` if it fails."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
        if not done.returncode:
            return done.stdout
        failure = (done.stdout + done.stderr).strip() or f"exit code {done.returncode}"
    except OSError as error:
        failure = f"{command[0]} cannot be run: {error.strerror}"
    raise NetworkError(
        f"`{shlex.join(command)}` has failed: {failure}",
        remedy="This needs systemd, and root or sudo. Without --install, the command prints what an administrator "
        "must run.",
    )


def _working_directory(unit: Path) -> str:
    line = re.search(r"^WorkingDirectory=(.*)$", _text_of(unit), re.MULTILINE)
    return line[1] if line else ""


def _text_of(unit: Path) -> str:
    return unit.read_text(encoding="utf-8", errors="replace")
