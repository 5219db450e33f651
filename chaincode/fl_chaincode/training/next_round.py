"""Open the next round after a commit or an abort, or end the task.

A task ends if it has all its models, has stopped early, is cancelled, or too few trainers have privacy budget left.
`Head` is the record of a task's progress, in which `j` counts its models. An *electorate* is validators and a quorum.
"""

from collections.abc import Sequence
from dataclasses import replace

from fl_chaincode.governance import privacy_budgets
from fl_chaincode.records import CANCELLED, FINISHED, Head, Round, Task
from fl_chaincode.state import KeyReader, Writer
from fl_chaincode.training import cancellation, elections, selection
from fl_chaincode.training.mask_groups import complete_group_members


def open_next_or_end(state: Writer, task: Task, head: Head, ended: Round, moved: Sequence[str]) -> Head:
    """Write a task's next round, or end the task; return the task's updated `Head` record, which the caller writes.

    Args:
        state: the ledger.
        task: the task.
        head: the task's `Head` record, with this transaction's new model, settlements and early stopping decision.
        ended: the round that this transaction commits or aborts.
        moved: the trainers that are selected last in the next round, because they failed in an attempt at this model.
    """
    following = next_round_or_head(state, task, head, ended, moved)
    if isinstance(following, Head):
        return following
    state.put(following)
    return replace(head, round=following.number)


def next_round_or_head(state: KeyReader, task: Task, head: Head, ended: Round, moved: Sequence[str]) -> Round | Head:
    """Build, but do not store, a task's next round, or its final head record if the task ends instead."""
    if head.j == task.rounds or head.stopped is not None:
        return replace(head, status=FINISHED)
    if cancellation.is_in_force(state, task, ended):
        return replace(head, status=CANCELLED)
    if task.privacy is not None and not _can_pay(state, task, head.j + 1):
        return replace(head, status=FINISHED, stopped=privacy_budgets.SPENT)
    electorate = elections.next_electorate(state, ended)
    return selection.open_round(state, task, ended.number + 1, head.j + 1, head.model, electorate, moved, before=ended)


def _can_pay(state: KeyReader, task: Task, j: int) -> bool:
    """Return whether enough trainers have privacy budget left for the j-th model."""
    payers = privacy_budgets.payers(state, task, task.trainers, j)
    # With secure aggregation, only the sum of a whole group can be used, so all its members must be able to pay.
    return len(complete_group_members(task.groups, payers) if task.groups else payers) >= task.min_updates
