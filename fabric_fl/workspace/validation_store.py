"""Store the result of validating a model on the organisation's own patients, until an approver publishes it."""

from __future__ import annotations

import re
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from fabric_fl.analyses.stats.discrimination import ValidationResult
from fabric_fl.workspace.folder import Workspace
from hlf.osutil.json_files import read_cache, write_json


@dataclass(frozen=True)
class StoredValidation:
    """The result of one external validation of a model.

    Attributes:
        j: The model's number in its task.
        digest: The model's digest.
        file: The name that the owner gave the table; the table itself is deleted.
        person: The name of the person who added the table.
        made: The measured performance.
        notes: Messages for the table's owner.
        signed: Whether the result is published on the ledger.
    """

    j: int
    digest: str
    file: str
    person: str
    made: ValidationResult
    notes: tuple[str, ...] = ()
    signed: bool = False


class ValidationStore:
    """The latest validation result of each task's model in one organisation's workspace."""

    def __init__(self, workspace: Workspace) -> None:
        """Use the validation results in this workspace."""
        self._workspace = workspace

    def of(self, task: str) -> StoredValidation | None:
        """Return the latest result of validating a task's model on local data; None if there is none."""

        def parse(fields: Any) -> StoredValidation:
            made = ValidationResult(**fields["made"])
            return StoredValidation(**fields | {"made": made, "notes": tuple(fields["notes"])})

        return read_cache(self._result_file(task), parse, None)

    def save(self, task: str, check: StoredValidation) -> None:
        """Save the result of validating a task's model on local data, replacing an earlier one."""
        write_json(self._result_file(task), asdict(check), ensure_ascii=False)

    def _result_file(self, task: str) -> Path:
        return self._workspace.validations / f"{re.sub('[^a-z0-9-]', '_', task)}.json"
