"""Delete an organisation's stored copies of its data once analyses have ended, and erase one patient on request.

`DifferencingGuard` keeps these copies to detect when the difference between two analyses would reveal single patients.
"""

from __future__ import annotations

from functools import partial
from itertools import chain
from pathlib import Path

from fabric_fl.data.subject_ids import fingerprint
from fabric_fl.learning.disclosure.differencing_guard import DifferencingGuard
from fabric_fl.learning.disclosure.history_store import METRICS, TOTALS
from fabric_fl.ledger import FLLedger, LedgerRefused
from fl_chaincode.records import RUNNING


def forget_ended_copies(ledger: FLLedger, private: Path) -> None:
    """Delete the local copies of this organisation's table that were saved for statistical analyses that have ended.

    The newest copy is kept.
    """
    DifferencingGuard(private).forget_copies(partial(_is_task_running, ledger))


def forget_patient(ledger: FLLedger, private: Path, name: str) -> tuple[str, ...]:
    """Erase a patient from the local copies of data kept from earlier analyses; return the tasks that included them.

    Args:
        ledger: The ledger client, used to find out which tasks are running.
        private: The organisation's private folder.
        name: The patient's name or number, as in the column that identifies patients (the schema's `group`).

    Raises:
        DataError: A running analysis includes the patient.
    """
    patient, is_running = fingerprint(name), partial(_is_task_running, ledger)
    tasks = (DifferencingGuard(private, history).forget_patient(patient, is_running) for history in (TOTALS, METRICS))
    return tuple(dict.fromkeys(chain.from_iterable(tasks)))


def _is_task_running(ledger: FLLedger, task: str) -> bool:
    try:
        return bool(ledger.tolerant().head(task).status == RUNNING)
    except LedgerRefused:  # a task of another ledger
        return False
