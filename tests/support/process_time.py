"""The processor time of this process and of all that it starts, including detached processes such as a network's.

The system adds a child's time to its parent's only if the parent waits for it. So a separate process reads /proc four
times a second. It recognises a detached process by an environment variable that the process has inherited.
"""

from __future__ import annotations

import os
import select
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

_PROC = Path("/proc")
_INTERVAL_S = 0.25
_TOTAL = struct.Struct("d")


class Sample(NamedTuple):
    parent: int
    ticks: int
    """The processor time of the process, and of the children that it has waited for."""


@contextmanager
def process_clock() -> Iterator[Callable[[], float]]:
    """Yield a function that returns the processor seconds so far. Without /proc, detached processes do not count."""
    if not _PROC.is_dir():
        yield lambda: sum(os.times()[:4])
        return
    variable = f"TIMED_BY_TESTS_{os.getpid()}"
    command = [sys.executable, "-I", "-S", __file__, str(os.getpid()), variable]
    with tempfile.TemporaryFile() as total:
        os.pwrite(total.fileno(), _TOTAL.pack(sum(os.times()[:4])), 0)
        # It has its own session, so that Ctrl-C does not end it with a traceback.
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=total, start_new_session=True) as sampler:
            os.environ[variable] = "1"
            try:
                yield lambda: _TOTAL.unpack(os.pread(total.fileno(), _TOTAL.size, 0))[0]
            finally:
                os.environ.pop(variable, None)
                sampler.kill()


class Family:
    """A process and all its descendants."""

    def __init__(self, root: int, variable: str) -> None:
        self._root, self._mark = root, f"{variable}=".encode()
        self._living: dict[int, Sample] = {}
        self._strangers = {os.getpid()}
        self._ended_ticks = 0

    def ticks(self) -> int:
        """Take a sample, and return the processor time of the living and the ended processes."""
        present = all_pids()
        self._strangers &= present
        living: dict[int, Sample] = {}
        for pid in sorted(present - self._strangers):
            with suppress(FileNotFoundError, ProcessLookupError):
                sample = _sample(pid)
                if pid == self._root or pid in self._living or sample.parent in living or self._has_mark(pid):
                    living[pid] = sample
                else:
                    self._strangers.add(pid)
        ended = {pid: sample for pid, sample in self._living.items() if pid not in living}
        for sample in ended.values():
            ancestor = sample.parent
            while ancestor in ended:
                ancestor = ended[ancestor].parent
            if ancestor not in living:  # A living ancestor has this time in its own.
                self._ended_ticks += sample.ticks
        self._living = living
        return self._ended_ticks + sum(sample.ticks for sample in living.values())

    def _has_mark(self, pid: int) -> bool:
        try:
            return self._mark in (_PROC / str(pid) / "environ").read_bytes()
        except PermissionError:
            return False


def all_pids() -> set[int]:
    return {int(name) for name in os.listdir(_PROC) if name.isdigit()}  # noqa: PTH208 -- three times as fast


def _sample(pid: int) -> Sample:
    """Read fields 4 and 14 to 17 of a process's status; see proc_pid_stat(5)."""
    fields = (_PROC / str(pid) / "stat").read_bytes().rpartition(b")")[2].split()
    return Sample(int(fields[1]), sum(map(int, fields[11:15])))


def main(root: int, variable: str) -> None:
    """Keep the total in the file that is the standard output, until the standard input is closed."""
    family, ticks = Family(root, variable), 0
    while not select.select([sys.stdin], [], [], _INTERVAL_S)[0]:
        ticks = max(ticks, family.ticks())  # One sample can miss a child that ends between the two readings.
        os.pwrite(sys.stdout.fileno(), _TOTAL.pack(ticks / os.sysconf("SC_CLK_TCK")), 0)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
