"""Remember the rounds in which an organisation's update was submitted, but its file never reached the validators."""

from __future__ import annotations

from pathlib import Path

from fabric_fl._util.text import capitalised, count_of
from fabric_fl.jobs.journal import writing
from fabric_fl.jobs.watchers.own_problems.served_check import UNSERVED_REMEDY
from fabric_fl.reporting.problems import TaskProblem
from hlf.osutil.json_files import json_object, read_cache, write_json

_ADVICE = "Keep your job running, and check with `fabric-fl doctor` that the others can read your store."


class UndeliveredUpdates:
    """The list of such rounds in a task's private folder, each with what the job knew to be wrong with its store."""

    def __init__(self, private: Path, task: str) -> None:
        self._path = private / task / "undelivered.json"

    def note(self, number: int, unserved: str) -> None:
        """Add a round. `unserved` is the problem that `ServedCheck` has found, or ""."""
        with writing(self._path):
            write_json(self._path, {str(number): unserved} | self._causes())

    def problem(self) -> TaskProblem | None:
        """Return the problem, without its members; None if all updates have arrived."""
        if not (causes := self._causes()):
            return None
        finding = f"In {count_of(len(causes), 'round')}, your update was submitted, but never reached the validators."
        if cause := next(filter(None, causes.values()), ""):
            return TaskProblem("undelivered", (), f"{finding} {capitalised(cause)}.", UNSERVED_REMEDY)
        return TaskProblem("undelivered", (), finding, _ADVICE)

    def _causes(self) -> dict[str, str]:
        return read_cache(self._path, json_object, {})
