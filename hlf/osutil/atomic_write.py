"""Writing a file whole: under its name stands the old content or the new one, never a part of it."""

from __future__ import annotations

import os
import secrets
from pathlib import Path

from hlf.osutil import portability

PRIVATE = 0o600
"""The mode of a file that its owner alone can read."""


def write_whole(path: Path, content: str | bytes, *, mode: int = 0o644, durable: bool = False) -> None:
    """Write a file beside `path` and give it that name.

    Args:
        path: Where the file is to be; its folder exists.
        content: Text, which is written as UTF-8, or bytes.
        mode: Who may read the file, from its first byte on; the process's umask applies.
        durable: Return only when content and name would survive a loss of power.

    Raises:
        OSError: The file cannot be written. What stood there before is unchanged.
    """
    temporary = path.with_name(f".{secrets.token_hex(8)}-{path.name}")
    try:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
        with os.fdopen(descriptor, "wb") as file:
            file.write(content.encode() if isinstance(content, str) else content)
            if durable:
                file.flush()
                os.fsync(file.fileno())
        temporary.replace(path)
        if durable:
            sync(path.parent)
    finally:
        temporary.unlink(missing_ok=True)


def sync(path: Path) -> None:
    """Return when a file's content, or the names in a folder, would survive a loss of power."""
    if not portability.is_posix() and path.is_dir():
        return  # Windows opens no folder, and writes out only what may be written to
    descriptor = os.open(path, os.O_RDONLY if portability.is_posix() else os.O_RDWR)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
