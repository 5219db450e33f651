"""Write a user's output file or folder atomically."""

from __future__ import annotations

import os
import secrets
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from fabric_fl.errors import FabricFLError
from hlf.osutil.atomic_write import sync


def _unwritable_error(path: Path, why: str) -> FabricFLError:
    return FabricFLError(
        f"cannot write {path}: {why}",
        code="FL-OUTPUT-FILE",
        remedy="Choose a folder that exists, is writable and has free space. Nothing was changed.",
    )


@contextmanager
def new_file(path: Path) -> Iterator[Path]:
    """Write a file atomically: yield a temporary path, then sync it and rename it to `path`.

    An existing file is kept until the rename. Enter the context before any long work, so that an unwritable path fails
    at once.

    Raises:
        FabricFLError: The file cannot be written (FL-OUTPUT-FILE). Nothing was changed.
    """
    target = Path(os.path.realpath(path))  # Write to a symbolic link's target, and keep the link.
    temporary = target.with_name(f".{secrets.token_hex(8)}-{target.name}")  # Keras reads the format from the extension.
    try:
        _reject_non_regular_file(target)
        temporary.touch(exist_ok=False)
        yield temporary
        sync(temporary)
        temporary.replace(target)
        sync(target.parent)  # Otherwise a power failure could undo the rename.
    except OSError as error:
        raise _unwritable_error(path, error.strerror or str(error)) from error
    finally:
        with suppress(OSError):  # The file was renamed, or the error is already being reported.
            temporary.unlink()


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
    temporary = target.with_name(f".{secrets.token_hex(8)}-{target.name}")
    try:
        temporary.mkdir(mode)
        yield temporary
        for written in (*temporary.rglob("*"), temporary):
            sync(written)
        temporary.replace(target)
        sync(target.parent)
    except OSError as error:
        raise error_of(path, error.strerror or str(error)) from error
    finally:
        shutil.rmtree(temporary, ignore_errors=True)


def _reject_non_regular_file(target: Path) -> None:
    if target.exists() and not target.is_file():
        raise OSError("it is not a plain file")
