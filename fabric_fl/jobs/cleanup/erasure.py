"""Delete an organisation's secure aggregation keys and stored copies of its data when it withdraws permanently."""

from __future__ import annotations

from pathlib import Path

from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.jobs.journal import Journal, tasks_with_keys


def forget_secrets(private: Path) -> None:
    """Delete all secure aggregation keys, masked updates and copies of data tables from the folder `private`.

    This is for an organisation that has withdrawn from the network. It never trains again, so even the files of
    running tasks are deleted.
    """
    for task in tasks_with_keys(private):
        Journal(private, task).forget_masking()
    DifferencingGuard(private).forget_all_copies()
