"""List an organisation's stored copies of its data, delete them once analyses have ended, and erase one patient.

`DifferencingGuard` keeps these copies to detect when the difference between two analyses would reveal single patients.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from fabric_fl.data.identifiers import is_rounded
from fabric_fl.data.subject_ids import fingerprint, possible_fingerprints
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.disclosure.records.history_store import METRICS, TOTALS, TRAINING, stored_patients
from fabric_fl.learning.errors import DataError
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.display_names import listed
from fl_chaincode.records import RUNNING


class Erasure(NamedTuple):
    """What `forget_patient` has done.

    Attributes:
        found: The tasks whose stored records had the patient's number.
        unsearchable: The tasks with records that have no patient number. No copy of their tables is left.
    """

    found: tuple[str, ...]
    unsearchable: tuple[str, ...]

    def __str__(self) -> str:
        sentences = [f"The person is deleted from what is kept of {listed(self.found)}."] if self.found else []
        if self.unsearchable:
            sentences.append(
                f"The records of {listed(self.unsearchable)} cannot be searched, because their IDs are missing. "
                "So any stored copy of them is deleted as a whole. Keyed hashes of their values remain."
            )
        outcome = " ".join(sentences) or "No stored analysis has a person with this number."
        return (
            f"{outcome} Your own files, tables added in the web interface, and backups were not searched. This acts on "
            "this folder only: repeat it in any separate folder of a job."
        )


class TableCopy(NamedTuple):
    """A copy of a table's values in the private folder.

    Attributes:
        task: The ID of the analysis that has stored it; "" if that is unknown.
        size: Its size in bytes.
        is_newest: Whether it outlasts its analysis, because the next one is compared with it.
    """

    task: str
    size: int
    is_newest: bool


def stored_copies(private: Path) -> tuple[TableCopy, ...]:
    """Return the copies of tables that `forget_patient` searches, the newest first."""
    copies = []
    for history in _histories(private):
        for place, file in enumerate(history.copy_files()):
            with suppress(FileNotFoundError):  # A job has just deleted it.
                copies.append(TableCopy(history.task_of_copy(file), file.stat().st_size, is_newest=not place))
    return tuple(copies)


def forget_ended_copies(ledger: FLLedger, private: Path) -> None:
    """Delete the local copies of this organisation's table that were saved for statistical analyses that have ended.

    The newest copy is kept.
    """
    DifferencingGuard(private).forget_copies(partial(_is_task_running, ledger))


def forget_patient(ledger: FLLedger, private: Path, name: str) -> Erasure:
    """Erase a patient from the local copies of data kept from earlier analyses.

    Args:
        ledger: The ledger client, used to find out which tasks are running.
        private: The organisation's private folder.
        name: The patient's name or number, as in the column that identifies patients (the schema's `group`).

    Raises:
        DataError: A running analysis may include the patient, or the number has lost digits.
    """
    if is_rounded(name):
        message = f"{name} is a number that a spreadsheet has rounded"
        raise DataError(message, code="FL-DATA-INVALID", remedy="Give the person's number with all its digits.")
    patients = stored_patients(private, possible_fingerprints(name)) or [fingerprint(name)]
    is_running = partial(_is_task_running, ledger)
    histories = _histories(private)
    unsearchable = dict.fromkeys(task for history in histories for task in history.unsearchable_tasks())
    found = dict.fromkeys(
        task for history in histories for patient in patients for task in history.forget_patient(patient, is_running)
    )
    return Erasure(tuple(found), tuple(unsearchable))


def _histories(private: Path) -> list[DifferencingGuard]:
    return [DifferencingGuard(private, history) for history in (TOTALS, METRICS, TRAINING)]


def _is_task_running(ledger: FLLedger, task: str) -> bool:
    try:
        return bool(ledger.tolerant().head(task).status == RUNNING)
    except LedgerRefused:  # a task of another ledger
        return False
