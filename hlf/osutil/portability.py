"""What Linux has and other operating systems lack, each with what takes its place there."""

from __future__ import annotations

import os
import sys
import threading
from contextlib import suppress
from pathlib import Path
from typing import IO, Any

try:
    import fcntl
    import resource
except ImportError:  # Windows
    fcntl = resource = None  # type: ignore[assignment]

NO_LINK: int = getattr(os, "O_NOFOLLOW", 0) | getattr(os, "O_BINARY", 0)
"""Flags of `os.open` for a file's own bytes, not those of what a link in its place leads to."""
NO_WAIT: int = getattr(os, "O_NONBLOCK", 0)
"""The flag that keeps a named pipe in a file's place from making us wait for its writer."""

_position = threading.Lock()
_GROUP_LIMITS = ("/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes")  # of containers


def cores() -> int:
    """Return how many cores this process may run on."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


def memory() -> int:
    """Return how many bytes this process may use: those of the machine, or as many as it is allowed."""
    limits = [sys.maxsize]
    if hasattr(os, "sysconf") and "SC_PHYS_PAGES" in os.sysconf_names:
        limits.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
    for file in _GROUP_LIMITS:
        with suppress(OSError, ValueError):  # without a limit it says `max`
            limits.append(int(Path(file).read_text(encoding="ascii")))
    if resource is not None:
        allowed = resource.getrlimit(resource.RLIMIT_DATA)[0]
        limits += [allowed] if allowed != resource.RLIM_INFINITY else []
    return min(limits)


def is_containers_own(path: Path) -> bool:
    """Return whether a path lies on a container's own disk, which ends with the container."""
    with suppress(OSError):
        root = [line for line in Path("/proc/self/mountinfo").read_text().splitlines() if line.split()[4] == "/"]
        layered = any(" - overlay " in line for line in root)
        return layered and path.stat().st_dev == Path("/").stat().st_dev
    return False


def read_at(descriptor: int, block: memoryview, position: int) -> int:
    """Read into a block from a place in a file, whoever else reads it; return how many bytes there were."""
    if hasattr(os, "preadv"):
        return os.preadv(descriptor, [block], position)
    with _position:
        os.lseek(descriptor, position, os.SEEK_SET)
        content = os.read(descriptor, len(block))
    block[: len(content)] = content
    return len(content)


def is_posix() -> bool:
    """Return whether this is Linux, macOS or a like of theirs: only there the processes of a network can run."""
    return fcntl is not None


def lock(file: IO[Any], *, wait: bool) -> None:
    """Lock an open file until it is closed, which the system does however the process ends.

    Raises:
        OSError: Another process has it, and this one did not want to wait.
    """
    if sys.platform == "win32":
        _lock_on_windows(file, wait=wait)
    elif fcntl is not None:
        fcntl.flock(file, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)


def allow_most_files() -> None:
    """Let this process open as many files as the system's own limit allows."""
    if resource is not None:
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def limit_memory(most: int) -> None:
    """Let this process take so many bytes at most, where the system can keep it from more."""
    if resource is not None:
        least, highest = resource.getrlimit(resource.RLIMIT_DATA)
        known = [limit for limit in (least, highest) if limit != resource.RLIM_INFINITY]
        resource.setrlimit(resource.RLIMIT_DATA, (min([most, *known]), highest))


def set_mode(descriptor: int, mode: int) -> None:
    """Say who may read an open file, where that is a file's property."""
    if hasattr(os, "fchmod"):
        os.fchmod(descriptor, mode)


if sys.platform == "win32":
    import msvcrt

    def _lock_on_windows(file: IO[Any], *, wait: bool) -> None:
        while True:
            try:
                msvcrt.locking(file.fileno(), msvcrt.LK_LOCK if wait else msvcrt.LK_NBLCK, 1)
            except OSError:  # LK_LOCK gives up after ten seconds
                if not wait:
                    raise
            else:
                return
