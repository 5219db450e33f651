"""Where training keeps files while it runs: patients and the plain update lie in them, for nobody else to read."""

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
    """A new folder that its owner alone may read.

    It is locked as long as this process lives, so that a later one can tell it from what a killed one has left.

    Args:
        beside: The folder in which it is made; None for the temporary directory.
    """

    def __init__(self, beside: Path | None) -> None:
        if beside is None:
            self.path = Path(tempfile.mkdtemp(prefix="fabric-fl-training-"))
            self._lock: IO[str] | None = None
            return
        beside.mkdir(mode=0o700, parents=True, exist_ok=True)
        with _alone(beside):
            self.path = Path(tempfile.mkdtemp(dir=beside))
            self._lock = (self.path / _LOCK).open("w")
            with suppress(OSError):  # a file system without locks: then nobody takes the folder for a killed one's
                lock(self._lock, wait=False)

    def remove(self) -> None:
        """Remove it with all that it holds."""
        shutil.rmtree(self.path, ignore_errors=True)
        if self._lock is not None:
            self._lock.close()


def clear_left_behind(beside: Path) -> None:
    """Remove the training folders of processes that were killed."""
    if not beside.is_dir():
        return
    with _alone(beside):
        for folder in [path for path in beside.iterdir() if path.is_dir()]:
            try:
                with (folder / _LOCK).open("a") as file:
                    lock(file, wait=False)
            except OSError:  # its process still trains
                continue
            shutil.rmtree(folder, ignore_errors=True)


@contextmanager
def _alone(beside: Path) -> Iterator[None]:
    """Keep other processes waiting: a folder is made before it is locked."""
    with (beside / _LOCK).open("a") as file:
        with suppress(OSError):
            lock(file, wait=True)
        yield
