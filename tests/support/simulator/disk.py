"""What the operating system does with a member's files: it syncs, locks and loses them, and runs out of space."""

import fcntl
import os
import resource
from contextlib import contextmanager, suppress
from pathlib import Path

_SYNCED_NS = 10**18
"""The modification time that marks a synced file. Any later write replaces it."""


def mark_synced(descriptor):
    """Stand in for `os.fsync`."""
    os.utime(descriptor, ns=(_SYNCED_NS, _SYNCED_NS))


def is_synced(path):
    return path.stat().st_mtime_ns == _SYNCED_NS


def cut_power(folder, *, keeps_names):
    """Lose each file that has not been synced since its last write: it is left empty, or vanishes."""
    for path in folder.rglob("*"):
        if path.is_file() and not is_synced(path):
            path.write_bytes(b"") if keeps_names else path.unlink()


def release_locks(folder):
    """Release the locks on the files in a folder, as the end of their process does."""
    for link in Path("/proc/self/fd").iterdir():
        with suppress(OSError):
            if link.readlink().is_relative_to(folder):
                fcntl.flock(int(link.name), fcntl.LOCK_UN)


@contextmanager
def full():
    """Let no file grow during the block."""
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
