"""What came out when a model was checked on the organisation's own patients, until somebody signs it."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from fabric_fl.analyses.stats.discrimination import Checked
from fabric_fl.workspace.folder import Desk
from hlf.osutil.atomic_write import PRIVATE, write_whole


@dataclass(frozen=True)
class Check:
    """One check of a model.

    Attributes:
        j: Which of the task's models.
        digest: Of the model.
        file: What the owner of the table calls it; the table itself is deleted.
        person: Who has brought it.
        made: What came out.
        notes: What the table's owner should know.
        signed: Whether it stands on the ledger.
    """

    j: int
    digest: str
    file: str
    person: str
    made: Checked
    notes: tuple[str, ...] = ()
    signed: bool = False


class Checks:
    """The newest check of each task's model at one desk."""

    def __init__(self, desk: Desk) -> None:
        """Name the desk."""
        self._desk = desk

    def of(self, task: str) -> Check | None:
        """Return what came out last; None where nobody has checked the task's model."""
        with suppress(OSError, ValueError, KeyError, TypeError):
            fields = json.loads(self._file(task).read_text(encoding="utf-8"))
            return Check(**{**fields, "made": Checked(**fields["made"]), "notes": tuple(fields["notes"])})
        return None

    def keep(self, task: str, check: Check) -> None:
        """Keep what came out, in the place of an earlier check."""
        write_whole(self._file(task), json.dumps(asdict(check), ensure_ascii=False), mode=PRIVATE)

    def _file(self, task: str) -> Path:
        return self._desk.checks / f"{re.sub('[^a-z0-9-]', '_', task)}.json"
