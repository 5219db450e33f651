"""Read the memory and the processor time of processes from /proc."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

_TICKS = os.sysconf("SC_CLK_TCK")


def peak_memory(pid: int | str = "self") -> int:
    """Return a process's peak resident memory in bytes.

    `getrusage` would also count the memory that the parent process had when it started this one.
    """
    status = Path(f"/proc/{pid}/status").read_text()
    return 1024 * int(status.partition("VmHWM:")[2].split()[0])


def current_memory(*pids: int) -> int:
    """Return the bytes that these processes hold in memory now. Pages that processes share are divided among them."""
    total = 0
    for pid in pids:
        with suppress(OSError, IndexError):  # It has just ended.
            total += 1024 * int(Path(f"/proc/{pid}/smaps_rollup").read_text().partition("Pss:")[2].split()[0])
    return total


def processor_seconds(*roots: int) -> float:
    """Return the total CPU seconds that these processes and all their descendants have used."""
    return sum(family(*roots).values())


def own_processor_seconds(pid: int) -> float:
    """Return the CPU seconds that one process has used, without those of its children."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:13])) / _TICKS


def family(*roots: int) -> dict[int, float]:
    """Return the CPU seconds of each of these processes and of their descendants, by process ID."""
    parents, taken = {}, {}
    for file in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = file.read_text().rpartition(")")[2].split()
        except OSError:  # it has just ended
            continue
        pid = int(file.parent.name)
        parents[pid] = int(fields[1])
        taken[pid] = sum(map(int, fields[11:15])) / _TICKS  # with the children that have ended
    pids, todo = set(), set(roots)
    while todo:
        pids |= todo
        todo = {pid for pid, parent in parents.items() if parent in todo} - pids
    return {pid: taken.get(pid, 0.0) for pid in pids}
