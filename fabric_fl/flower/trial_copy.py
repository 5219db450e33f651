"""Copy a strategy for a trial, so that what it saves, collects, prints and logs leaves no trace."""

from __future__ import annotations

import builtins
import copy
import io
import logging
import os
import shutil
import tempfile
import threading
from collections.abc import Iterator
from contextlib import chdir, contextmanager, redirect_stdout, suppress
from itertools import islice
from pathlib import Path
from typing import Any

from flwr.serverapp.strategy import Strategy

from fabric_fl.flower.app_objects import restoring_variables
from fabric_fl.flower.hooks import replaced
from fabric_fl.flower.strategies import parts_of
from fabric_fl.learning.seeding import seeded

_MOST_FOLDERS = 1000


@contextmanager
def trial_copy(strategy: Strategy, substitutes: dict[int, Any]) -> Iterator[Strategy]:
    """Yield a deep copy of a strategy, in a temporary working directory with the same folders as the real one.

    An attribute with an absolute path gets a temporary one instead. What cannot be copied, such as an open file, is
    shared. The app's variables and the random generators are restored afterwards. `substitutes` has objects to use in
    place of copies, by the `id` of the original.
    """
    originals = parts_of(strategy)
    copies = {id(part): copy.copy(part) for part in originals}
    for attributes in (vars(part) for part in copies.values()):
        for name, value in attributes.items():
            with suppress(Exception):
                attributes[name] = copy.deepcopy(value, substitutes | copies)
    with tempfile.TemporaryDirectory() as temporary:
        for folder in islice(_folders_here(), _MOST_FOLDERS):
            Path(temporary, folder).mkdir(exist_ok=True)
        for attributes in (vars(part) for part in copies.values()):
            for name, value in attributes.items():
                if isinstance(value, str | Path) and Path(value).is_absolute():
                    with suppress(OSError, ValueError):  # Not every such text is a path.
                        attributes[name] = type(value)(_stand_in(value, tempfile.mkdtemp(dir=temporary)))
        with (
            restoring_variables([*originals, *map(vars, originals)]),
            seeded(0),
            chdir(temporary),
            _diverting_appends(Path.cwd()),
            redirect_stdout(io.StringIO()),
            _without_logs(),
        ):
            yield copies[id(strategy)]


@contextmanager
def _without_logs() -> Iterator[None]:
    before = logging.root.manager.disable
    logging.disable()
    try:
        yield
    finally:
        logging.disable(before)


@contextmanager
def _diverting_appends(temporary: Path) -> Iterator[None]:
    """Let this thread append to temporary copies of files. Other files are written anew in the real rounds."""
    real_open, threads, copies = io.open, {threading.get_ident()}, dict[Path, str]()

    def diverting_open(file: Any, mode: str = "r", *args: Any, **named: Any) -> Any:
        if threading.get_ident() in threads and isinstance(file, str | Path):
            path = Path(file).absolute()
            if "a" in mode and path not in copies and not path.is_relative_to(temporary):
                copies[path] = _stand_in(path, tempfile.mkdtemp(dir=temporary))
            file = copies.get(path, file)
        return real_open(file, mode, *args, **named)

    try:
        with replaced(builtins, "open", diverting_open), replaced(io, "open", diverting_open):
            yield
    finally:
        threads.clear()  # A module that was imported meanwhile may have kept the function.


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
