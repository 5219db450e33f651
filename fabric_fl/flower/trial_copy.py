"""Copy a strategy for a trial, so that what it saves, prints and logs leaves no trace."""

from __future__ import annotations

import copy
import io
import logging
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import chdir, contextmanager, redirect_stdout, suppress
from itertools import islice
from pathlib import Path
from typing import Any

from flwr.serverapp.strategy import Strategy

from fabric_fl.flower.hooks import parts_of, replaced

_MOST_FOLDERS = 1000


@contextmanager
def trial_copy(strategy: Strategy, substitutes: dict[int, Any]) -> Iterator[Strategy]:
    """Yield a deep copy of a strategy, in a temporary working directory with the same folders as the real one.

    An attribute with an absolute path gets a temporary one instead. What cannot be copied, such as an open
    file, is shared. `substitutes` has objects to use in place of copies, by the `id` of the original.
    """
    trial = copy.copy(strategy)
    for name, value in vars(strategy).items():
        with suppress(Exception):
            vars(trial)[name] = copy.deepcopy(value, {**substitutes, id(strategy): trial})
    originals = {id(part) for part in parts_of(strategy)}
    with tempfile.TemporaryDirectory() as temporary:
        for folder in islice(_folders_here(), _MOST_FOLDERS):
            Path(temporary, folder).mkdir(exist_ok=True)
        for attributes in (vars(part) for part in parts_of(trial) if id(part) not in originals):
            for name, value in attributes.items():
                if isinstance(value, str | Path) and Path(value).is_absolute():
                    with suppress(OSError, ValueError):  # Not every such text is a path.
                        attributes[name] = type(value)(_stand_in(value, tempfile.mkdtemp(dir=temporary)))
        with chdir(temporary), redirect_stdout(io.StringIO()), replaced(logging.getLogger("flwr"), "disabled", True):
            yield trial


def _stand_in(path: str | Path, folder: str) -> str:
    """Return what replaces an absolute path: an empty folder, or a file of the same name and content in it."""
    if Path(path).is_dir():
        return folder + os.sep
    return shutil.copy(str(path), folder) if Path(path).is_file() else str(Path(folder, Path(path).name))


def _folders_here() -> Iterator[Path]:
    """Yield the folders below the working directory that are not hidden, the nearest first."""
    queue = [Path()]
    for parent in queue:
        with suppress(OSError):
            for folder in parent.glob("[!.]*/"):
                queue.append(folder)
                yield folder
