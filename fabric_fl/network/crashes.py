"""Find the network's processes that keep crashing, although supervisord or Docker restarts them each time."""

from __future__ import annotations

import datetime
import os
import re
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

from fabric_fl.network.directory import Home, shown
from fabric_fl.network.doctor.finding import Finding
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.program import ProcessStatus

CRASHES = 3
"""A process keeps crashing once it has ended this many times within five minutes. A container has no time limit."""
STEADY_SECONDS = 15
"""It has recovered once it has run for this long."""
_PERIOD = datetime.timedelta(minutes=5)
_TAIL_BYTES = 2**16
_EVENT = re.compile(r"^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d),\d+ \w+ (\w+): '?([^\s']+)(.*)$", re.MULTILINE)
_ONLY_LOOPBACK = "no non-loopback, IPv4 interface detected"
_FORGOTTEN_LOG = "Was the raft log corrupted, truncated, or lost?"
_DAMAGED_INDEX = re.compile(r"(orderer\d\S*) .*Error opening leveldb: .*corrupted")
_DAMAGED_BLOCKS = re.compile(r"orderer\d.*Failed getting channel \S+ ledger")

LogReader = Callable[[str], str]
"""Returns the last lines of a process's log, given its name. Docker keeps those of its containers."""


def crashing(home: Home, processes: Sequence[ProcessStatus]) -> list[str]:
    """Return the names of the processes that cannot start, or that have ended repeatedly and not run for long since."""
    exits = _recent_crashes(home)
    # Docker still reports a stopped container's earlier restarts, so only those of running containers count.
    exits.update({process.name: process.restarts or 0 for process in processes if process.state == "RUNNING"})
    return [
        process.name
        for process in processes
        if process.state in ("BACKOFF", "FATAL")
        or (exits[process.name] >= CRASHES and process.state != "STOPPED" and process.uptime_s < STEADY_SECONDS)
    ]


def _recent_crashes(home: Home) -> Counter[str]:
    """Count the crashes in supervisord's log, except those of a process that had recovered when it was stopped."""
    since = datetime.datetime.now().astimezone() - _PERIOD
    log = _tail(home.logs / "supervisord.log").rpartition("supervisord started with pid")[2]
    crashes: Counter[str] = Counter()
    started: dict[str, datetime.datetime] = {}
    for stamp, event, name, detail in _EVENT.findall(log):
        moment = datetime.datetime.fromisoformat(stamp).astimezone()  # supervisord logs the local time.
        if event == "spawned":
            started[name] = moment
        elif event == "exited" and detail.endswith("not expected)") and moment >= since:
            crashes[name] += 1
        elif event == "stopped" and (moment - started.get(name, moment)).total_seconds() >= STEADY_SECONDS:
            del crashes[name]
    return crashes


def crash_findings(home: Home, processes: Sequence[ProcessStatus], read: LogReader | None = None) -> list[Finding]:
    """Return a finding for each process that keeps crashing, with its `last_error`."""
    errors = {name: last_error(home, name, read) for name in crashing(home, processes)}
    return [
        Finding(
            f"{name} keeps crashing: {error}",
            known_remedy(home, f"{name} {error}") or f"{home.command('network', 'logs', name)} shows why.",
        )
        for name, error in errors.items()
    ]


def log_end(home: Home, name: str) -> str:
    """Return the last lines of the log that supervisord keeps of a process."""
    return _tail(home.logs / f"{name}.log")


def last_error(home: Home, name: str, read: LogReader | None = None) -> str:
    """Return the last line of a process's log, or the message of its last panic, which a long stack trace follows."""
    text = (log_end(home, name) if read is None else read(name)).strip()
    return str((re.findall(r"^panic: .*", text, re.MULTILINE) or text.splitlines() or ["it printed nothing"])[-1])


def known_remedy(home: Home, error: str) -> str:
    """Return what to do about an error that begins with its process's name; "" if that is not known."""
    rejoin = f"{home.command('orderer', 'rejoin')} brings it back."
    if _ONLY_LOOPBACK in error:
        return (
            "Fabric's peer needs an IPv4 address besides 127.0.0.1, even if it never uses it. "
            "Connect this computer to a network, or give it such an address, as with "
            "`sudo ip address add 192.0.2.1/32 dev lo` on Linux. Devnet needs none."
        )
    if _FORGOTTEN_LOG in error:
        return (
            f"The other orderers remember blocks that this one has lost, as after a copy of an older folder. {rejoin}"
        )
    if damaged := _DAMAGED_INDEX.match(error):
        index = shown(FabricLayout.of(home).node(damaged[1]) / "data" / "index")
        return f"Its index is damaged. Delete the folder {index}: the orderer builds it again from its blocks."
    return f"Its blocks are damaged. {rejoin}" if _DAMAGED_BLOCKS.match(error) else ""


def _tail(path: Path) -> str:
    try:
        with path.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - _TAIL_BYTES))
            return file.read().decode(errors="replace")
    except OSError:
        return ""
