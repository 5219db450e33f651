"""Private scratch folders for training, whose files contain patient records."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from hlf.osutil.portability import lock

_LOCK = "lock"


class TrainingFolder:
    """A new scratch folder that only its owner can read.

    It is locked while this process lives, so that a later process can distinguish it from a killed one's leftovers.

    Args:
        parent: The parent folder; None for the temporary directory.
    """

    def __init__(self, parent: Path | None) -> None:
        if parent is None:
            self.path = Path(tempfile.mkdtemp(prefix="fabric-fl-training-"))
            self._lock: IO[str] | None = None
            return
        parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with _parent_lock(parent):
            self.path = Path(tempfile.mkdtemp(dir=parent))
            self._lock = (self.path / _LOCK).open("w")
            with suppress(OSError):  # Without file locks, no other process removes the folder either.
                lock(self._lock, wait=False)

    def remove(self) -> None:
        """Delete the scratch folder with all its files, and release its lock."""
        shutil.rmtree(self.path, ignore_errors=True)
        if self._lock is not None:
            self._lock.close()


def remove_stale_folders(parent: Path) -> None:
    """Remove the training folders of processes that were killed."""
    if not parent.is_dir():
        return
    with _parent_lock(parent):
        for folder in [path for path in parent.iterdir() if path.is_dir()]:
            try:
                with (folder / _LOCK).open("a") as file:
                    lock(file, wait=False)
            except OSError:  # its process still trains
                continue
            shutil.rmtree(folder, ignore_errors=True)


@contextmanager
def _parent_lock(parent: Path) -> Iterator[None]:
    """Lock the folder that contains the scratch folders, during the `with` block.

    A new scratch folder exists briefly before it is locked itself. Without this lock, another process could delete it
    as a killed process's leftover.
    """
    with (parent / _LOCK).open("a") as file:
        with suppress(OSError):
            lock(file, wait=True)
        yield
