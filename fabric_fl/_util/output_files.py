"""Write a user's output file or folder atomically."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from fabric_fl.errors import FabricFLError
from hlf.osutil.atomic_write import replacing


def _unwritable_error(path: Path, why: str) -> FabricFLError:
    return FabricFLError(
        f"cannot write {path}: {why}",
        code="FL-OUTPUT-FILE",
        remedy="Choose a folder that exists, is writable and has free space. Nothing was changed.",
    )


@contextmanager
def new_file(path: Path, *, mode: int = 0o666) -> Iterator[Path]:
    """Write a file atomically: yield a temporary path, then sync it and rename it to `path`.

    An existing file is kept until the rename. Enter the context before any long work, so that an unwritable path fails
    at once.

    Raises:
        FabricFLError: The file cannot be written (FL-OUTPUT-FILE). Nothing was changed.
    """
    target = Path(os.path.realpath(path))  # Write to a symbolic link's target, and keep the link.
    try:
        _reject_non_regular_file(target)
        with replacing(target, mode=mode, durable=True) as temporary:
            yield temporary
    except OSError as error:
        raise _unwritable_error(path, error.strerror or str(error)) from error


@contextmanager
def new_folder(
    path: Path, *, mode: int = 0o777, error_of: Callable[[Path, str], FabricFLError] = _unwritable_error
) -> Iterator[Path]:
    """Write a folder atomically, as `new_file` writes a file. An existing folder must be empty.

    Args:
        path: The folder to create.
        mode: Its permissions, which the umask restricts.
        error_of: Returns the error for the path and the reason why it cannot be written.

    Raises:
        FabricFLError: The folder cannot be written, or holds files. Nothing was changed.
    """
    target = Path(os.path.realpath(path))
    if target.exists() and not (target.is_dir() and not any(target.iterdir())):
        message = f"{path} already exists and is not an empty folder"
        raise FabricFLError(message, code="FL-EXPORT-EXISTS", remedy="Name a new folder, or delete this one.")
    try:
        with replacing(target, mode=mode, durable=True, is_folder=True) as temporary:
            yield temporary
    except OSError as error:
        raise error_of(path, error.strerror or str(error)) from error


def _reject_non_regular_file(target: Path) -> None:
    if target.exists() and not target.is_file():
        raise OSError("it is not a plain file")
