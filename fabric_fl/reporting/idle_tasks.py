"""Explain a `task_wait` that has lasted, unless an awaited organisation is at work.

Jobs, `todo`, `doctor` and the task's page differ in whether they can see who is at work.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from fabric_fl._util.text import duration
from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.display_names import all_of, joined
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.ledger.waiting import Standstill, Wait, commit_wait
from fabric_fl.ledger.withheld_updates import why_withheld
from fabric_fl.reporting.ways_on import FindWait, task_wait
from fl_chaincode.records import Task

IDLE_S = 60.0
"""Seconds without progress after which a task is explained."""
_WITHOUT_WORK = ("commit", "decision", "settlement")
"""Steps that a running job takes at once. The others may take hours of training, scoring or uploading."""

AtWork = Callable[[Sequence[str]], bool | None]
"""Returns whether one of these organisations is at work on the task; None if that is unknown."""


@dataclass(frozen=True)
class IdleTask:
    """Why a task has not advanced.

    Attributes:
        wait: The step that is missing, and the organisations that have yet to take it.
        problem: A sentence without its subject, which is the task, and without its full stop.
        remedy: What would help, in whole sentences.
        is_certain: Whether it is known that no awaited organisation is at work.
    """

    wait: Wait
    problem: str
    remedy: str
    is_certain: bool


def idle_task(
    ledger: FLLedger,
    status: TaskStatus,
    idle_s: float | None,
    is_at_work: AtWork = lambda _organisations: None,
    wait: Wait | None = None,
    find_wait: FindWait = task_wait,
) -> IdleTask | None:
    """Return why a task that is running, or not yet settled, stands still; None if it does not.

    Args:
        ledger: The ledger, or a local copy of it.
        status: The task's status.
        idle_s: Seconds since the task last advanced; None if that is unknown.
        is_at_work: A task does not stand still while an organisation that it waits for is at work.
        wait: What the task waits for, if the caller knows more than the ledger shows.
        find_wait: Says whom the task waits for, and the ways on.
    """
    if idle_s is None or idle_s < IDLE_S:
        return None
    if (held := find_wait(ledger, status)) is None:
        return None
    wait = wait or held.wait
    if isinstance(wait, Standstill):
        remedy = held.advice or "An organisation whose table has new records starts its job again."
        return IdleTask(wait, _problem(wait, idle_s), remedy, is_certain=True)
    if is_working := is_at_work(wait.organisations):
        return None
    if is_working is not None and wait.what == "result":  # A quorum does not wait for validators that are not at work.
        wait = commit_wait(status) or wait
    is_certain = is_working is not None or not takes_work(status.task, wait)
    doubt = "" if is_certain else "A job that runs may still be at work. "
    check = "Check the job at " + all_of(wait.organisations) + ": `fabric-fl doctor` there shows what hinders it. "
    if wait.what in ("update", "reveal") and (reasons := why_withheld(ledger, status, wait.organisations)):
        check = reasons + " " + check
    remedy = joined(" ", filter(None, (doubt + check + _needs(status, wait), held.advice)))
    return IdleTask(wait, _problem(wait, idle_s), remedy, is_certain)


def takes_work(task: Task, wait: Wait) -> bool:
    """Return whether a running job may need hours for this step. A guard under masks makes it train before it joins."""
    if wait.what == "join":
        return task.masking is not None and task.guard is not None
    return wait.what not in _WITHOUT_WORK


def _problem(wait: Wait, idle_s: float) -> str:
    return joined(" ", (f"has not advanced for {duration(idle_s)}. It", str(wait)))


def _needs(status: TaskStatus, wait: Wait) -> str:
    """Return a sentence that says which jobs the task cannot do without."""
    task, quorum = status.task, status.round.q
    if wait.what == "join":
        return "There is no time limit for joining."
    if status.finished:
        return f"The payments need running jobs at {status.unsettled[0].round.q} of the validators."
    if wait.what == "commit":
        return "Any validator with the attested updates can commit, but a restarted job needs version 0.9.0 or later."
    trainers = f"{task.min_updates} of the trainers" if task.masking is None else "all members of a masked group"
    return f"A round needs running jobs and readable stores at {quorum} of the validators, and at {trainers}."
