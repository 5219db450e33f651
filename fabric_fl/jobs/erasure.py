"""What an organisation deletes when it leaves for good: keys and tables that it needs no more."""

from __future__ import annotations

from pathlib import Path

from fabric_fl.jobs.journal import Journal, tasks_with_keys
from fabric_fl.learning.disclosure.differencing_guard import DifferencingGuard


def forget_secrets(private: Path) -> None:
    """Delete the keys of all masked tasks, with masked updates that have not left, and all copies of tables.

    Who has withdrawn never trains again, also in tasks that still run.
    """
    for task in tasks_with_keys(private):
        Journal(private, task).forget_masking()
    DifferencingGuard(private).forget_all_copies()
