"""Tell a job's user what its task waits for, which problems it has, and if it has ended badly."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.roles.outcome import StepOutcome
from fabric_fl.jobs.waiting.signs_of_life import Lookout
from fabric_fl.jobs.watchers.wait_notices import Announcer, IdleWatch
from fabric_fl.jobs.watchers.watcher import Watcher
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.ledger.taskgroup import name_of
from fabric_fl.notices import Notice
from fabric_fl.reporting.ways_on import task_wait
from fl_chaincode.records import CANCELLED, Head, Task


class TaskWaits(Watcher):
    """Reports whom the task waits for, and what would help if it stands still.

    Args:
        context: The job's context.
        lookout: Knows which other organisations are at work.
        validation: Returns the outcome of the validator's last step.
        trains_in_background: Returns whether the round's update is being produced outside the job's loop.

    Attributes:
        announcer: Also reports rejected updates, each once.
    """

    def __init__(
        self,
        context: JobContext,
        lookout: Lookout,
        validation: Callable[[], StepOutcome],
        trains_in_background: Callable[[TaskStatus], bool],
    ) -> None:
        self._member = member = context.organisation
        self._lookout, self._validation, self._trains_in_background = lookout, validation, trains_in_background
        find_wait = partial(task_wait, is_restored=context.journal.is_restored(), is_simulated=member.is_simulated)
        self.announcer = Announcer(
            member.ledger, member.msp_id, member.notify, context.as_of_status, find_wait=find_wait
        )
        self._idle = IdleWatch(member.ledger, member.notify, self._is_at_work, find_wait)

    def observe(self, status: TaskStatus) -> None:
        validation = self._validation()
        self.announcer.observe(status, validation.refusals, validation.unpublished)
        self._idle.observe(status, validation.unpublished)

    def _is_at_work(self, status: TaskStatus, since: float, organisations: Sequence[str]) -> bool | None:
        """Return whether one of these organisations is at work; None if that is unknown."""
        member = self._member
        if member.msp_id in organisations and (member.store.live_transfers() or self._trains_in_background(status)):
            return True
        others = [msp_id for msp_id in organisations if msp_id != member.msp_id]
        return any(map(self._lookout.is_taking_turns, others)) or self._lookout.is_any_at_work(others, since)


class TaskProblems(Watcher):
    """Reports each problem that the ledger shows, and an end by cancellation or without the stop rule's metric."""

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._member = member = context.organisation
        self._problems = member.problems.of(member.ledger, context.task)

    def observe(self, status: TaskStatus) -> None:
        for notice in self._problems.notices(self._context.ledger.as_of_status(), status.head, self._member.msp_id):
            self._member.notify(notice)

    def ended(self, status: TaskStatus) -> None:
        if status.state == CANCELLED:
            self._member.notify(Notice("FL-WARN-CANCELLED", _cancellation_notice(status)))
        elif unmeasured := _stopped_unmeasured(status.task, status.head):
            self._member.notify(Notice("FL-WARN-STOP-METRIC", unmeasured))


def _cancellation_notice(status: TaskStatus) -> str:
    models = status.head.j
    newest = f"the newest is model {models}" if models else "there is only the initial one, which has learnt nothing"
    return f"{name_of(status.task)} was cancelled after {models} of {status.task.rounds} models: {newest}"


def _stopped_unmeasured(task: Task, head: Head) -> str:
    """Return a sentence if no validator has measured the metric of an ended task's stop rule; else ""."""
    if task.stop is None or task.adds_up or not head.counted or head.best is not None:
        return ""
    return (
        f"{task.id} ended after {head.j} of {task.rounds} models, and no validator measured the {task.stop.metric} of "
        "its stop rule. Give the validators a holdout that defines it, or create a task without `stop`."
    )
