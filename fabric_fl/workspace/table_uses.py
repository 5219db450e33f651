"""Find what each stored table is needed for, and which copies of tables the private folder holds."""

from __future__ import annotations

from typing import NamedTuple

from fabric_fl.jobs.cleanup.table_copies import TableCopy, stored_copies
from fabric_fl.jobs.supervisor import JobStore
from fabric_fl.workspace.drafts import Drafts
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.saved_mappings import CHECK_SUFFIX, ChoiceStore

__all__ = ["CHECK", "CHOSEN", "DRAFT", "JOB", "PAUSED", "TableCopy", "TableUse", "stored_copies", "table_uses"]

JOB, PAUSED, CHOSEN, CHECK, DRAFT = "job", "paused", "chosen", "check", "draft"
"""A table is read by a job, waits for a paused one, is chosen for taking part or for checking a model, or is that of an
unsent question."""


class TableUse(NamedTuple):
    """What a table is needed for.

    Attributes:
        kind: `JOB`, `PAUSED`, `CHOSEN`, `CHECK` or `DRAFT`.
        task: The ID of the task; "" for an unsent question.
        draft: The ID of that question's draft.
    """

    kind: str
    task: str = ""
    draft: str = ""


def table_uses(workspace: Workspace, jobs: JobStore | None) -> dict[str, TableUse]:
    """Return the use of each table that has one, by the table's ID. Of several, the most advanced one counts."""
    uses = {
        draft.file: TableUse(CHOSEN, draft.task) if draft.task else TableUse(DRAFT, draft=draft.id)
        for draft in Drafts(workspace).all()
    }
    for name, choice in ChoiceStore(workspace).with_tables().items():
        use = TableUse(CHECK if name.endswith(CHECK_SUFFIX) else CHOSEN, name.removesuffix(CHECK_SUFFIX))
        uses |= dict.fromkeys(choice.tables, use)
    if jobs is not None:
        uses |= {table: TableUse(PAUSED, task) for task, job in jobs.paused_jobs().items() for table in job.tables}
        uses |= {table: TableUse(JOB, job.task) for job in jobs.desired_jobs() for table in job.tables}
    return uses
