"""Delete an organisation's secure aggregation keys and stored copies of its data when it withdraws permanently."""

from __future__ import annotations

from pathlib import Path

from fabric_fl.jobs.journal import Journal, tasks_with_keys
from fabric_fl.learning.disclosure.differencing_guard import DifferencingGuard


def forget_secrets(private: Path) -> None:
    """Delete the keys and retained masked updates of all masked tasks, and all copies of tables.

    An organisation that has withdrawn never trains again, not even in tasks that are still running.
    """
    for task in tasks_with_keys(private):
        Journal(private, task).forget_masking()
    DifferencingGuard(private).forget_all_copies()
