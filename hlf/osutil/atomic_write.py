"""Atomic file writes: readers see either the old content or the new, never a partial file."""

from __future__ import annotations

import glob
import os
import secrets
import shutil
import stat
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from hlf.errors import FabricError
from hlf.osutil import portability

PRIVATE = 0o600
"""The mode of a file that only its owner can read."""
READABLE = 0o644
"""The mode of a file that every user can read."""


@contextmanager
def replacing(path: Path, *, mode: int = READABLE, durable: bool = False, is_folder: bool = False) -> Iterator[Path]:
    """Yield a new, empty file or folder beside `path`, and rename it to `path` if the block ends without an error.

    Args:
        path: The path to write. Its folder must exist. If it is a folder itself, it must be empty.
        mode: The permissions, set before anything is written. The process's umask applies.
        durable: Whether to sync what was written and the folder of `path`, so that the write survives a power cut.
        is_folder: Whether to write a folder.

    Raises:
        OSError: The path cannot be written or synced. It then has either its previous content or the whole new one.
    """
    with _temporary_beside(path, mode | stat.S_IWUSR, is_folder=is_folder) as temporary:
        yield temporary
        if not mode & stat.S_IWUSR:
            temporary.chmod(temporary.stat().st_mode & ~stat.S_IWUSR)
        if durable:
            for written in (*(temporary.rglob("*") if is_folder else ()), temporary):
                sync(written)
        temporary.replace(path)
    if durable:
        sync(path.parent)


def delete_unfinished_folders(path: Path) -> None:
    """Delete what killed processes have left of `replacing` a folder. No process may still be writing it."""
    for folder in path.parent.glob(f".{'[0-9a-f]' * 16}-{glob.escape(path.name)}"):
        shutil.rmtree(folder, ignore_errors=True)


def write_atomically(path: Path, content: str | bytes, *, mode: int = READABLE, durable: bool = False) -> None:
    """Write text as UTF-8, or bytes, to a file by `replacing` it."""
    with replacing(path, mode=mode, durable=durable) as temporary:
        temporary.write_bytes(content.encode() if isinstance(content, str) else content)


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
        with _temporary_beside(path, PRIVATE) as temporary:
            temporary.write_bytes(make())
            sync(temporary)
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
def _temporary_beside(path: Path, mode: int, *, is_folder: bool = False) -> Iterator[Path]:
    """Yield a new, empty file or folder in the folder of `path`, and delete it unless it has been renamed."""
    temporary = path.with_name(f".{secrets.token_hex(8)}-{path.name}")  # Keras reads the format from the extension.
    try:
        if is_folder:
            temporary.mkdir(mode)
        else:
            temporary.touch(mode, exist_ok=False)
        yield temporary
    finally:
        if is_folder:
            shutil.rmtree(temporary, ignore_errors=True)
        else:
            with suppress(OSError):  # The file was renamed, or an error is already being reported.
                temporary.unlink()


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
