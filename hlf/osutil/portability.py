"""Portable wrappers for operating system features, with fallbacks for macOS and Windows."""

from __future__ import annotations

import errno
import getpass
import math
import os
import stat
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
"""Flags for `os.open` that refuse to follow a symbolic link, and select binary mode on Windows."""
NO_WAIT: int = getattr(os, "O_NONBLOCK", 0)
"""The flag for `os.open` that prevents blocking if the path is a named pipe."""

_UNSUPPORTED = (errno.ENOSYS, errno.ENOTSUP, errno.EOPNOTSUPP, 524)  # Linux has no name for the last, as on Cray DVS.
_seek_lock = threading.Lock()
_CGROUP_MEMORY_LIMITS = ("/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes")  # of containers
# A container's quota of processor time and its period: cgroup v2 has both in one file, and v1 in two.
_CGROUP_CPU_LIMITS = (
    ("/sys/fs/cgroup/cpu.max",),
    ("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "/sys/fs/cgroup/cpu/cpu.cfs_period_us"),
)


def cores() -> int:
    """Return how many cores this process may use: those it may run on, or its container's limit, rounded up."""
    limits = [len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1]
    for files in _CGROUP_CPU_LIMITS:
        with suppress(OSError, ValueError):  # Without a limit, the quota is `max` or -1.
            quota, period = (int(word) for file in files for word in Path(file).read_bytes().split())
            limits += [math.ceil(quota / period)] if quota > 0 else []
    return min(limits)


def memory() -> int:
    """Return the bytes of memory that this process may use: the least of physical memory, cgroup limit and rlimit."""
    limits = [sys.maxsize]
    if hasattr(os, "sysconf") and "SC_PHYS_PAGES" in os.sysconf_names:
        limits.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
    for file in _CGROUP_MEMORY_LIMITS:
        with suppress(OSError, ValueError):  # without a limit it says `max`
            limits.append(int(Path(file).read_text(encoding="ascii")))
    if resource is not None:
        allowed = resource.getrlimit(resource.RLIMIT_DATA)[0]
        limits += [allowed] if allowed != resource.RLIM_INFINITY else []
    return min(limits)


def user_name() -> str:
    """Return the name of this process's user, or its ID if it has no name, as often in a container."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # OSError since Python 3.13
        return str(os.getuid())


def is_on_container_overlay(path: Path) -> bool:
    """Return whether a path is on a container's own overlay file system, which is deleted with the container."""
    with suppress(OSError):
        root = [line for line in Path("/proc/self/mountinfo").read_text().splitlines() if line.split()[4] == "/"]
        layered = any(" - overlay " in line for line in root)
        return layered and path.stat().st_dev == Path("/").stat().st_dev
    return False


def read_at(descriptor: int, block: memoryview, position: int) -> int:
    """Read from a file into the buffer `block`, starting at byte `position`, and return the number of bytes read.

    That number can be less than the buffer's length, as at the end of the file.
    Several threads may call this with the same file descriptor.
    """
    if hasattr(os, "preadv"):
        return os.preadv(descriptor, [block], position)
    with _seek_lock:
        os.lseek(descriptor, position, os.SEEK_SET)
        content = os.read(descriptor, len(block))
    block[: len(content)] = content
    return len(content)


def is_posix() -> bool:
    """Return whether this is a POSIX system such as Linux or macOS. A network's processes run only on those."""
    return fcntl is not None


def lock(file: IO[Any], *, wait: bool) -> None:
    """Take an exclusive lock on an open file. It is released when the file is closed or the process exits.

    Raises:
        OSError: Another process holds the lock, and `wait` is false.
    """
    if sys.platform == "win32":
        _lock_on_windows(file, wait=wait)
    elif fcntl is not None:
        fcntl.flock(file, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)


def lock_if_possible(file: IO[Any], *, wait: bool) -> bool:
    """Do what `lock` does, but return False if the file system has no locks, as some shared ones do not."""
    try:
        lock(file, wait=wait)
    except OSError as error:
        if error.errno not in (errno.ENOLCK, errno.EINVAL, *_UNSUPPORTED):
            raise
        return False
    return True


def unlock(file: IO[Any]) -> None:
    """Release a file's lock, if it has one. Closing the file is not enough while a forked process shares it."""
    if fcntl is not None:  # Windows has no forks.
        with suppress(OSError):
            fcntl.flock(file, fcntl.LOCK_UN)


def raise_open_file_limit() -> None:
    """Raise this process's limit on open files to the hard limit."""
    if resource is not None:
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def limit_memory(max_bytes: int) -> None:
    """Limit this process's data memory to `max_bytes` bytes, if the system supports it."""
    if resource is not None:
        least, highest = resource.getrlimit(resource.RLIMIT_DATA)
        known = [limit for limit in (least, highest) if limit != resource.RLIM_INFINITY]
        with suppress(ValueError, OSError):  # macOS refuses a limit below the process's virtual size.
            resource.setrlimit(resource.RLIMIT_DATA, (min([max_bytes, *known]), highest))


def set_mode(descriptor: int | Path, mode: int) -> None:
    """Set the permissions of an open file or a path, unless its file system has fixed ones, as a Windows share can."""
    try:
        if isinstance(descriptor, Path):
            descriptor.chmod(mode)
        elif hasattr(os, "fchmod"):
            os.fchmod(descriptor, mode)
    except OSError as error:
        if error.errno not in (errno.EPERM, errno.EACCES, *_UNSUPPORTED):
            raise


def is_readable_by_all(path: Path) -> bool:
    """Return whether the modes let every user reach and read a file or folder. Those of Windows say nothing."""
    with suppress(OSError):
        is_readable = is_posix() and path.stat().st_mode & stat.S_IROTH
        return bool(is_readable) and all(each.stat().st_mode & stat.S_IXOTH for each in path.resolve().parents)
    return False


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
