"""The standing participant's status file, from which it resumes, and from which `doctor` learns of its problems."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from fabric_fl.jobs.journal import writing
from fabric_fl.jobs.lock import is_job_running
from hlf.osutil.json_files import read_cache, write_json

FOLDER = "participant.serve"
"""Its folder in the private folder, with its lock. No task can have this ID."""
_FILE = "status.json"


@dataclass(frozen=True)
class Status:
    """What a standing participant does.

    Attributes:
        tasks: The IDs of the tasks whose jobs it keeps running.
        problems: What needs attention, as pairs of a problem and its remedy.
    """

    tasks: tuple[str, ...] = ()
    problems: tuple[tuple[str, str], ...] = ()


def write_status(private: Path, status: Status) -> None:
    """Save the status in the private folder.

    Raises:
        JournalError: The private folder cannot be written.
    """
    file = private / FOLDER / _FILE
    with writing(file):
        write_json(file, asdict(status), durable=True, ensure_ascii=False)


def last_status(private: Path) -> Status:
    """Return the status that was saved last; an empty one if there is none."""

    def parse(saved: Any) -> Status:
        return Status(tuple(saved["tasks"]), tuple((problem, remedy) for problem, remedy in saved["problems"]))

    return read_cache(private / FOLDER / _FILE, parse, Status())


def current_status(private: Path) -> Status:
    """Return the status of the standing participant that runs in this private folder; an empty one if none does."""
    return last_status(private) if is_job_running(private, FOLDER) else Status()
