"""Find the mark that `network restore` leaves for a masked task, without loading what the journal needs."""

from pathlib import Path

RESTORED = "restored"
"""The name of the mark, in the task's folder."""


def is_restored(private: Path, task: str) -> bool:
    """Return whether a private folder marks a task as one whose rounds a restored ledger would repeat."""
    return (private / task / RESTORED).exists()
