"""Read the peak memory and the processor time of processes from /proc."""

from __future__ import annotations

import os
from pathlib import Path

_TICKS = os.sysconf("SC_CLK_TCK")


def peak_memory(pid: int | str = "self") -> int:
    """Return a process's peak resident memory in bytes.

    `getrusage` would also count what its parent had when it was started.
    """
    status = Path(f"/proc/{pid}/status").read_text()
    return 1024 * int(status.partition("VmHWM:")[2].split()[0])


def processor_seconds(*roots: int) -> float:
    """Return the seconds of processor time that these processes and all that they started have taken."""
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
    return sum(taken.get(pid, 0.0) for pid in pids)
