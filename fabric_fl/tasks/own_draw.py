"""Give a new task its own initial weights, if the default ones would let its sums be subtracted from earlier ones.

Tasks with the same columns get the same weights from the default seed. If their trainers differ, the difference of
their first sums can be one member's update. A model that a user has built, and a named seed, are never replaced.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from fabric_fl.disclosure.sums.masked_weights import MaskedTasks, is_compared
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger, LedgerFormatError
from fabric_fl.tasks.resolve import task_of
from fabric_fl.tasks.taskfile import TaskDraft
from fl_chaincode.errors import FLError
from fl_chaincode.records import Task


def seed_of(name: str, trainers: Iterable[str] = ()) -> int:
    """Return the seed that follows from a task's name and trainers, so that a repeated call draws the same weights."""
    return int.from_bytes(hashlib.sha256("\n".join((name, *sorted(trainers))).encode()).digest()[:8], "big")


def with_safe_draw(ledger: FLLedger, draft: TaskDraft, name: str = "") -> TaskDraft:
    """Return a new task's draft, with weights drawn from `name` or else its ID, if its own would reveal an update."""
    if not _can_draw(draft):
        return draft
    with suppress(FLError, LedgerFormatError):  # The checks that follow report these.
        task = task_of(draft.spec)
        if is_compared(ledger, task, compares_training=True) and MaskedTasks(ledger).exposed(task):
            return _drawn(draft, name or task.id)
    return draft


def with_original_draw(draft: TaskDraft, existing: Task | None) -> TaskDraft:
    """Return the draft with the initial weights of `existing`, if that task got them from `with_safe_draw`."""
    if existing is None or not _can_draw(draft) or draft.spec["model"]["initial"] == existing.model.initial:
        return draft
    drawn = _drawn(draft, str(draft.spec["id"]))
    return drawn if drawn.spec["model"]["initial"] == existing.model.initial else draft


def _can_draw(draft: TaskDraft) -> bool:
    is_built = draft.request is not None and draft.request.terms is not None and kind_of(draft.request.kind).is_trained
    return is_built and "seed" not in draft.spec


def _drawn(draft: TaskDraft, name: str) -> TaskDraft:
    request = draft.request
    assert request is not None
    assert request.terms is not None
    return replace(draft, request=replace(request, seed=seed_of(name, draft.spec["trainers"]))).with_terms(
        request.terms
    )
