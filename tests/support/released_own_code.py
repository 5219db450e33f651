"""The half-done tasks with own training code that released versions left, and what must hold of each."""

from __future__ import annotations

import json
import sys
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from release_variants import folders_since

from fabric_fl.testing import Network

RELEASED = Path(__file__).parents[1] / "released"
sys.path.append(str(RELEASED))  # Its scripts import each other, and tests/libraries needs them, too.

from leave_own_code import GUARDED, PROGRAMS, RULED, STOPPED_IN, create, train  # noqa: E402
from leave_unfinished import outcome  # noqa: E402

TASKS = tuple(task for task in PROGRAMS if task not in GUARDED | RULED)
GUARDED_TASKS = tuple(GUARDED)
RULED_TASKS = tuple(RULED)
VERSIONS = folders_since("dd02d903")


@contextmanager
def restarted(version: Path, home: Path, network: str = "own-code.tar.xz") -> Iterator[Path]:
    """Start a version's network in an empty folder, and yield that folder."""
    with tarfile.open(version / network) as archive:
        archive.extractall(home, filter="data")
    with Network(3, directory=home, command=None):
        yield home


def check_continuation(version: Path, home: Path, task: str) -> None:
    """Run the creator's and the organisations' programs again, and compare with what the version made of the task."""
    stored = json.loads((version / "own-code.json").read_text())[task]
    assert outcome(home, task)["digests"] == stored["outcome"]["digests"][:STOPPED_IN]

    record = create(home, task)
    train(home, task)

    assert record == stored["record"], (record, stored["record"])
    assert (ended := outcome(home, task)) == stored["outcome"], (ended, stored["outcome"])
