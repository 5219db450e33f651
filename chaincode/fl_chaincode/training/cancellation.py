"""Cancel a task, at the request of its creator or of a quorum of its validators.

A cancellation takes effect when the current round is committed or aborted. A round without submissions may then be
aborted at once. Committed rounds are still settled, that is, scored and paid, and the rest of the reward budget then
returns to the creator (`Task.sponsor`). A majority of the consortium can also end a task at once (`force`), so that its
tokens are not locked for ever if its validators are gone.
"""

from dataclasses import replace

from fl_chaincode import access, lookup
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.incentives import settlement
from fl_chaincode.incentives.standing_rule import CumulativeScores
from fl_chaincode.records import ABORTED, CANCELLED, RUNNING, Cancellation, Round, Task
from fl_chaincode.state import KeyReader, Writer
from fl_chaincode.training import early_stopping


def cancel(state: Writer, caller: Caller, task_id: str, reason: str | None = None) -> Cancellation:
    """Ask to cancel a task. Its creator's request suffices; otherwise a quorum of its validators must ask.

    By giving a reason, the creator also withdraws the task's results: they stay on the ledger, and programs show the
    reason beside them. It can do that once, even after the task has ended.
    """
    task = lookup.task(state, task_id)
    if reason is not None:
        return _withdraw_task_results(state, caller, task, reason)
    wanted = Cancellation(task_id, caller.msp_id)
    if caller.msp_id == task.sponsor:
        access.check_role(caller, "coordinator")
    else:
        access.check_role(caller, "validator")
    if (earlier := state.get(Cancellation, task_id, caller.msp_id)) is not None:
        return earlier
    head = lookup.head(state, task_id)
    if head.status != RUNNING:
        raise FLError("FL-TASK-ENDED", f"task {task_id} is {head.status}")
    validators = lookup.round_record(state, task_id, head.round).validators
    if caller.msp_id not in (task.sponsor, *validators):
        raise FLError("FL-TASK-OUTSIDE", f"{caller.msp_id} is neither sponsor nor validator of task {task_id}")
    state.put(wanted)
    return wanted


def _withdraw_task_results(state: Writer, caller: Caller, task: Task, reason: str) -> Cancellation:
    """Record, once, the reason for which a task's creator withdraws its results; reject any other caller."""
    if caller.msp_id != task.sponsor:
        raise FLError("FL-TASK-SPONSOR", f"the creator of task {task.id} is {task.sponsor}")
    access.check_role(caller, "coordinator")
    earlier = state.get(Cancellation, task.id, task.sponsor)
    if earlier is not None and earlier.reason is not None:
        return earlier
    withdrawn = Cancellation(task.id, task.sponsor, reason)
    state.put(withdrawn)
    return withdrawn


def keys(task: Task, round_: Round) -> list[str]:
    """Return the ledger keys at which the task's creator and the round's validators store a request to cancel it."""
    return [Cancellation.key_of(task.id, organisation) for organisation in _eligible_organisations(task, round_)]


def _eligible_organisations(task: Task, round_: Round) -> tuple[str, ...]:
    return (task.sponsor, *(validator for validator in round_.validators if validator != task.sponsor))


def wanted_by(state: KeyReader, task: Task, round_: Round) -> tuple[str, ...]:
    """Return the organisations that have asked to cancel a task, among its creator and the round's validators."""
    cancellations = state.get_many(
        Cancellation, [(task.id, organisation) for organisation in _eligible_organisations(task, round_)]
    )
    return tuple(cancellation.organisation for cancellation in cancellations if cancellation is not None)


def is_decided(task: Task, round_: Round, wanted: tuple[str, ...]) -> bool:
    """Return whether the given requests suffice to cancel a task: its creator's, or those of a validator quorum."""
    return task.sponsor in wanted or len(wanted) >= round_.q


def is_in_force(state: KeyReader, task: Task, round_: Round) -> bool:
    """Return whether the ledger holds enough cancellation requests to end the task with this round."""
    return is_decided(task, round_, wanted_by(state, task, round_))


def force(state: Writer, task_id: str) -> None:
    """Cancel a task at once on the consortium's vote, and settle its rounds with the scores revealed so far."""
    task, head = lookup.task(state, task_id), lookup.head(state, task_id)
    if head.status != RUNNING and not head.unsettled:
        raise FLError("FL-TASK-ENDED", f"task {task_id} is {head.status}, and settled")
    newest = lookup.effective_round(state, lookup.round_record(state, task_id, head.round))
    if not newest.final:
        state.put(replace(newest, status=ABORTED))
    rounds = [lookup.round_record(state, task_id, number) for number in head.unsettled]
    totals = CumulativeScores(task_id, state)
    settlements = [
        settlement.compute_settlement(task, each, settlement.gather_evidence(state, each), totals) for each in rounds
    ]
    head = replace(head, status=CANCELLED if head.status == RUNNING else head.status, unsettled=())
    head = early_stopping.advance(state, task, head, settlements)
    state.put(head)
    settlement.pay(state, task, head, settlements, totals)
