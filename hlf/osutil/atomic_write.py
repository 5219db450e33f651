"""Atomic file writes: readers see either the old content or the new, never a partial file."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from hlf.errors import FabricError
from hlf.osutil import portability

PRIVATE = 0o600
"""The mode of a file that only its owner can read."""
READABLE = 0o644
"""The mode of a file that every user can read."""


def write_atomically(path: Path, content: str | bytes, *, mode: int = READABLE, durable: bool = False) -> None:
    """Write a file atomically, by writing a temporary file beside `path` and renaming it.

    Args:
        path: The file's path. Its folder must exist.
        content: Text, which is written as UTF-8, or bytes.
        mode: The file's permissions, set when it is created. The process's umask applies.
        durable: Whether to sync the file and its folder, so that the write survives a power cut.

    Raises:
        OSError: The file cannot be written or synced. It then has either its previous content or the whole new one.
    """
    with _temporary_beside(path, content, mode, durable=durable) as temporary:
        temporary.replace(path)
    if durable:
        sync(path.parent)


def read_or_create_secret(path: Path, make: Callable[[], bytes]) -> bytes:
    """Return the secret in a file, first creating the file durably, for its owner only, if it does not exist.

    Threads and processes that create it at the same time all get the same secret, unless the file system has no hard
    links.

    Args:
        path: The file's path. Its folder must exist.
        make: Returns a new secret.

    Raises:
        OSError: The file cannot be read or written.
        FabricError: The file is empty.
    """
    if not path.exists():
        with _temporary_beside(path, make(), PRIVATE, durable=True) as temporary:
            try:
                os.link(temporary, path)  # Unlike renaming, this never replaces a file.
            except OSError:
                if not path.exists():  # a file system without links
                    temporary.replace(path)
        sync(path.parent)
    if not (secret := path.read_bytes()).strip():
        raise damaged_secret_error(path)
    return secret


def damaged_secret_error(path: Path) -> FabricError:
    """Return the error for a file that no longer holds a whole secret, so that others could guess it."""
    return FabricError(
        f"the secret in {path} is damaged",
        code="FL-SECRET-DAMAGED",
        remedy="Restore this file from a backup. If you delete it, you get a new secret, which matches nothing that "
        "the old one has signed or hashed.",
    )


@contextmanager
def _temporary_beside(path: Path, content: str | bytes, mode: int, *, durable: bool) -> Iterator[Path]:
    """Write a temporary file in the folder of `path`, yield its path, and delete it unless it has been renamed."""
    temporary = path.with_name(f".{secrets.token_hex(8)}-{path.name}")
    try:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
        with os.fdopen(descriptor, "wb") as file:
            file.write(content.encode() if isinstance(content, str) else content)
            if durable:
                file.flush()
                os.fsync(file.fileno())
        yield temporary
    finally:
        temporary.unlink(missing_ok=True)


def sync(path: Path) -> None:
    """Sync a file's content, or a folder's entries, to disk."""
    if not portability.is_posix() and path.is_dir():
        return  # Windows cannot open a folder, and syncs only files opened for writing
    descriptor = os.open(path, os.O_RDONLY if portability.is_posix() else os.O_RDWR)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def sync_tree(folder: Path, skipped: Collection[str] = ()) -> None:
    """Flush a folder's files and subfolders to disk, except the subfolders with a name in `skipped`."""
    for parent, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if name not in skipped]
        for file in (Path(parent, name) for name in names):
            with suppress(FileNotFoundError, PermissionError):  # Another process may own it, or have deleted it.
                if file.is_file():
                    sync(file)
        with suppress(FileNotFoundError):
            sync(Path(parent))
    with suppress(PermissionError):
        sync(folder.parent)
