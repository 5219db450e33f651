"""End a cancelled task at once by aborting its current round, if no trainer has submitted an update to it yet."""

from __future__ import annotations

from fabric_fl.ledger import FLLedger, LedgerRefused
from fl_chaincode.records import RUNNING


def end_task(ledger: FLLedger, task: str) -> bool:
    """End a cancelled task at once by aborting its current round, unless a trainer has already submitted an update.

    Return whether the task has finished and all its rounds have been paid.
    """
    status = ledger.status(task)
    if status.head.status == RUNNING and not status.submitted:
        try:
            ledger.abort(task, status.round.number)
        except LedgerRefused:  # A trainer has submitted an update meanwhile.
            return False
        status = ledger.status(task)
    return status.finished and not status.unsettled
