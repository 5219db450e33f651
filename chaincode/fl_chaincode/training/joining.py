"""Join, decline and start a task that waits for its trainers (`start: joined` in its specification).

The task's first round is stored as *waiting*, takes no updates, and opens when the last trainer has joined. The creator
(`Task.sponsor`) can open it earlier. Only trainers that have joined are selected, a late one from the next round on. A
masked task (secure aggregation) always waits for all its trainers, which join it through masks.py.
"""

from fl_chaincode import lookup
from fl_chaincode.caller import Caller
from fl_chaincode.codec import Record
from fl_chaincode.errors import FLError
from fl_chaincode.records import RUNNING, WAITING, Decline, Join, Masking, Round, Task
from fl_chaincode.state import Writer
from fl_chaincode.training import repeated_analyses, selection
from fl_chaincode.training.elections import Electorate

FIRST_ROUND = 1  # the number of the round that waits


def join(state: Writer, caller: Caller, task_id: str, approval: str | None = None) -> Join:
    """Join a task as one of its trainers; the task starts when all its trainers have joined.

    Before an organisation joins, its approver may read and approve a text that describes what the task will share. The
    optional `approval` is an HMAC of that text, with a key that only the organisation has. The contract only stores it.
    """
    task = lookup.task(state, task_id)
    if task.masking is not None:
        raise FLError("FL-TASK-MASKED", f"task {task_id} is masked: join it with a key")
    if task.start is None:
        raise FLError("FL-TASK-UNJOINED", f"task {task_id} has started when it was created")
    stored = state.get(Join, task_id, caller.msp_id)
    if stored is not None:
        return stored
    joined = Join(task_id, caller.msp_id, approval)
    record_join(state, task, caller.msp_id, joined)
    return joined


def decline(state: Writer, caller: Caller, task_id: str) -> Decline:
    """Decline a task as one of its trainers, so that the others know not to wait. The caller can still join later."""
    task = lookup.task(state, task_id)
    declined = Decline(task_id, caller.msp_id)
    if state.get(Decline, task_id, caller.msp_id) is not None:
        return declined
    if caller.msp_id not in task.trainers:
        raise FLError("FL-TRAINER-OUTSIDE", f"{caller.msp_id} is not a trainer of task {task_id}")
    head = lookup.head(state, task_id)
    if head.status != RUNNING:
        raise FLError("FL-TASK-ENDED", f"task {task_id} is {head.status}")
    if state.get(Join if task.masking is None else Masking, task_id, caller.msp_id) is not None:
        raise FLError("FL-TASK-JOINED", f"{caller.msp_id} has joined task {task_id}")
    state.put(declined)
    return declined


def record_join(state: Writer, task: Task, trainer: str, record: Record) -> None:
    """Write the record by which a trainer joins, and start the task if all its trainers have now joined."""
    if trainer not in task.trainers:
        raise FLError("FL-TRAINER-OUTSIDE", f"{trainer} is not a trainer of task {task.id}")
    head = lookup.head(state, task.id)
    if head.status != RUNNING:
        raise FLError("FL-TASK-ENDED", f"task {task.id} is {head.status}")
    if not state.has_level(2):
        lookup.joined_trainers(state, task)  # The audit compares the keys read, and a join used to read all of these.
    waiting = lookup.round_record(state, task.id, FIRST_ROUND)
    is_last = waiting.status == WAITING and _is_last_to_join(state, task, trainer, type(record))
    if is_last and _renew_series(state, task, record):
        state.put(_open_first_round(state, task, waiting, task.trainers))
    state.put(record)


def _renew_series(state: Writer, task: Task, record: Record) -> bool:
    """Return whether a task may start with this last join, and record the new tables if it repeats an analysis."""
    if not isinstance(record, Masking) or task.series is None:
        return True
    # The difference of two runs' totals could expose added patients. So `renew` requires three trainers to state that
    # they have new patients: two could read each other's totals. `record` replaces any stored record of its trainer.
    others = [known for known in lookup.maskings(state, task) if known.participant != record.participant]
    return repeated_analyses.renew(state, task, [*others, record])


def _is_last_to_join(state: Writer, task: Task, trainer: str, kind: type[Record]) -> bool:
    """Return whether all other trainers have joined, reading from this one's successor to the first that has not.

    The key of each absent trainer is then read by only one other. So a join invalidates at most one other, and n
    trainers send fewer than 2n. The last valid join always opens the round, because any trainer that it has missed
    invalidates it.
    """
    place = task.trainers.index(trainer)
    others = (*task.trainers[place + 1 :], *task.trainers[:place])
    return all(state.get(kind, task.id, other) is not None for other in others)


def start(state: Writer, caller: Caller, task_id: str) -> Round:
    """Start a task without the trainers that have not joined yet, as its sponsor."""
    task = lookup.task(state, task_id)
    if caller.msp_id != task.sponsor:
        raise FLError("FL-TASK-SPONSOR", f"the creator of task {task_id} is {task.sponsor}")
    waiting = lookup.round_record(state, task_id, FIRST_ROUND)
    if waiting.status != WAITING:
        return waiting
    joined = lookup.joined_trainers(state, task)
    absent = [trainer for trainer in task.trainers if trainer not in joined]
    if task.series is not None:
        raise FLError(
            "FL-TASK-SERIES", f"task {task_id} starts automatically, once three organisations have new patients"
        )
    if task.masking is not None and absent:
        raise FLError("FL-TASK-WAITING", f"task {task_id} is masked, and cannot start without {', '.join(absent)}")
    first_round = _open_first_round(state, task, waiting, joined)
    if len(first_round.selected) < task.min_updates:
        progress = f"{len(first_round.selected)} of the {task.min_updates} trainers that a round needs have joined"
        raise FLError("FL-TASK-WAITING", f"{progress} task {task_id}")
    state.put(first_round)
    return first_round


def _open_first_round(state: Writer, task: Task, waiting: Round, joined: tuple[str, ...]) -> Round:
    """Build a waiting task's first open round, selecting its trainers from those that have joined."""
    electorate = Electorate(waiting.validators, waiting.q, waiting.term)
    return selection.open_round(state, task, FIRST_ROUND, waiting.j, waiting.base, electorate, joined=joined)
