"""Stop an analysis whose result would reveal a single record beside an earlier one, unless that is accepted."""

from __future__ import annotations

from typing import TYPE_CHECKING

from fabric_fl._util.waivers import SINGLE_RECORD, how_to_waive, waived
from fabric_fl.learning.errors import DataError
from fabric_fl.ledger.taskgroup import follows_result

if TYPE_CHECKING:
    from fabric_fl.jobs.context import JobContext
    from fl_chaincode.records import Task


def is_checked(task: Task) -> bool:
    """Return whether a job checks that the task reveals no single record.

    A task from `task next` is exempt, because it waits until several organisations have new patients.
    """
    return task.series is None and not follows_result(task)


def require_no_single_record(context: JobContext) -> None:
    """Raise DataError if the job's analysis would reveal one person. A simulation's earlier tasks stop nothing."""
    find = getattr(context.trainer, "revealed_record", None)
    if find is None or context.organisation.is_simulated or not is_checked(context.task):
        return
    if SINGLE_RECORD not in waived(context.options.accept) and (finding := find(context.training)):
        raise DataError(
            f"{context.task.id} would reveal a single record. {finding.removesuffix('.')}",
            code="FL-DATA-SINGLE",
            remedy="Use the table of that analysis again, or wait until more people are new. To take part anyway, pass "
            f"{how_to_waive(SINGLE_RECORD)}. No totals were sent.",
        )
