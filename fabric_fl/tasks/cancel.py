"""End a cancelled task without waiting for its validators, and create the task that takes its place."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress

from fabric_fl._util.command_text import command_line
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.older_contracts import ContractTooOldError
from fabric_fl.tasks.taskfile import TaskDraft
from fl_chaincode.records import RUNNING, Escrow, Task

_POLL_S = 1.0
_TOO_FEW_TOKENS = "FL-TOKEN-FUNDS"


def end_task(ledger: FLLedger, task: str, *, now: bool = False) -> bool:
    """End a cancelled task at once by aborting its current round, unless a trainer has already submitted an update.

    With `now`, its creator also ends a round that has some of its updates. Return whether the task has finished and
    all its rounds have been paid.
    """
    status = ledger.status(task)
    if status.head.status == RUNNING and (not status.submitted or (now and not status.sealed)):
        with suppress(LedgerRefused, ContractTooOldError):  # An update has come meanwhile, or votes are needed.
            ledger.abort(task, status.round.number, now=now and bool(status.submitted))
        status = ledger.status(task)
    return status.finished and not status.unsettled


def create_in_place_of(
    ledger: FLLedger, old: Task, draft: TaskDraft, create: Callable[[], Task], waits: Callable[[], None] | None
) -> Task:
    """Create a task, and end the creator's old one at once. Nothing is ended if the contract rejects the new task.

    Args:
        ledger: The ledger, connected as the creator of both.
        old: The task to end.
        draft: The new task.
        create: Creates it.
        waits: Called once if the new task has to wait for the tokens that the old one holds. If None, an error then
            asks for a later attempt.
    """
    lacking = draft.spec["budget"] - ledger.balance(old.sponsor)
    if lacking <= 0 or ledger.find_task(draft.spec["id"]) or lacking > ledger.stored(Escrow, old.id).amount:
        created = create()
        _end_now(ledger, old.id)
        return created
    try:
        ledger.create_task(draft.spec, ())  # The contract looks at the tokens last.
    except LedgerRefused as refusal:
        if refusal.code != _TOO_FEW_TOKENS:
            raise
    if not _end_now(ledger, old.id):
        if waits is None:
            raise FabricFLError(
                f"{old.id} is cancelled, but holds the tokens for {draft.spec['id']} until its rounds are paid",
                code=_TOO_FEW_TOKENS,
                remedy=f"Try again when `{command_line('task', 'show', old.id)}` shows that it waits for nobody.",
            )
        waits()
        while not end_task(ledger, old.id, now=True):
            time.sleep(_POLL_S)
    return create()


def _end_now(ledger: FLLedger, task: str) -> bool:
    try:
        ledger.cancel_task(task)
    except LedgerRefused as refusal:
        if refusal.code != "FL-TASK-ENDED":
            raise
    return end_task(ledger, task, now=True)
