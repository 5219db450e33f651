"""The tasks of a question, one after the other: initial counts, the result, its curves, and the benefit."""

from __future__ import annotations

import contextlib
import threading
import time
from dataclasses import replace
from functools import partial

from fabric_fl.analyses.questions.curves_task import curves_task
from fabric_fl.data import DataSpec
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.events import POLL_S
from fabric_fl.jobs.lock import only_job
from fabric_fl.jobs.organisation import OrganisationContext, RunOptions
from fabric_fl.jobs.roles.masked_trainer import forget_ended_keys
from fabric_fl.jobs.runner import Job
from fabric_fl.jobs.table_copies import forget_ended_copies
from fabric_fl.jobs.wait_notices import awaits_creation
from fabric_fl.learning import LearningError, TrainingTask
from fabric_fl.learning.trainer import optional_member
from fabric_fl.ledger import FLLedger
from fabric_fl.models import CommittedModel
from fabric_fl.tabular.benefit.creation import judging_task, why_no_benefit
from fabric_fl.tabular.benefit.task import judged_number, prepare, worth_results
from fabric_fl.tabular.compare_job import compare
from fabric_fl.tabular.counts_creation import require_not_ended
from fabric_fl.tabular.local_table import OwnTable
from fabric_fl.tasks.taskgroup import Question
from fl_chaincode.records import Task
from hlf.gateway import GatewayError


def run(member: OrganisationContext, task: str, choices: RunOptions, *, with_benefit: bool = False) -> CommittedModel:
    """Take part in a task, after its initial counts and before its curves and benefit. Return its newest model."""
    member.has_left = False
    together = optional_member(member.trainer, "together")  # several processes that train as one
    with contextlib.nullcontext(True) if together is None else together(f"{member.msp_id}/{task}") as sends:
        if sends:
            model = _run_as_only_job(member, task, choices)
            if with_benefit and not (member.has_left or choices.is_stopped):
                report_benefit(member, task, choices.stop)
            return model
    return member.model(task)


def count_first(member: OrganisationContext, task: str, choices: RunOptions) -> str | None:
    """Take part in the initial counts of a task that does not exist yet, and wait until it does.

    Returns:
        The ID of the initial counts if the job was stopped there; None if it can continue.
    """
    question = Question(member.ledger, task)
    if question.task is not None or question.counts is None:
        return None
    run(member, question.counts.id, replace(choices, without_noise=False))
    return None if await_task(member, task, question.counts, choices.stop) else question.counts.id


def await_task(member: OrganisationContext, task: str, counts: Task, stop: threading.Event | None) -> bool:
    """Wait for the task that follows its initial counts. Return False if the job is stopped or the member leaves."""
    waiting, dismissal = stop or threading.Event(), member.dismissal()
    find = partial(member.outage.call_with_retry, partial(member.ledger.find_task, task), stop)
    create = partial(member.outage.call_with_retry, partial(member.create_if_counted, task), stop)
    require_asked = partial(member.outage.call_with_retry, partial(require_not_ended, member.ledger, counts), stop)
    create()
    if not member.has_left and find() is None:
        require_asked()
        member.on_wait(awaits_creation(task, counts.sponsor, member.ledger))
    while not member.has_left and find() is None:
        if dismissal.on_ledger():
            member.leave(counts)
        elif waiting.wait(POLL_S):
            return False
        else:
            require_asked()  # The creator may withdraw the question after reading the counts.
            create()
    return not member.has_left


def benefit(member: OrganisationContext, task: str, stop: threading.Event | None = None) -> str:
    """Take part in the task that measures a finished task's benefit, and return its sentence; "" if there is none."""
    record = member.ledger.task(task)
    if why := why_no_benefit(member.ledger, record):
        member.on_wait(f"{task} has ended. {why}")
        return ""
    judging = member.outage.call_with_retry(partial(judging_task, member.ledger, member.store, record), stop)
    if judging is None:
        return ""
    if member.msp_id in judging.trainers:
        judged, held, table = None, None, member.table
        if type(table) is OwnTable and record.data is not None:  # devices would have to train once more
            try:
                held = table.parts(DataSpec.from_text(record.data).schema)[1]
                if held is not None:
                    _, judged = compare(member, task, judged_number(judging))
            except LearningError as error:
                member.on_wait(f"Your organisation adds nothing to the combined benefit: {error.message}.")
        if told := prepare(member.private, judging, judged, held):
            member.on_wait(told)
    model = run(member, judging.id, RunOptions(_Patience(member.ledger, judging, stop), progress=False))
    if not model.number:
        return ""
    return worth_results(TrainingTask.from_spec(judging), model.weights).title


def report_benefit(member: OrganisationContext, task: str, stop: threading.Event | None) -> None:
    """Take part in a finished task's benefit, and report it or the reason why there is none."""
    try:
        sentence = benefit(member, task, stop)
    except FabricFLError as error:  # the model itself is there
        sentence = f"The benefit of {task} is not computed: {error.message}"
    if sentence:
        member.on_wait(sentence)


def _run_as_only_job(member: OrganisationContext, task: str, choices: RunOptions) -> CommittedModel:
    def take_part() -> CommittedModel:
        forget_ended_keys(member.ledger, member.private)
        forget_ended_copies(member.ledger, member.private)
        counts = count_first(member, task, choices)
        return Job(member, task, choices).run() if counts is None else member.model(counts)

    with only_job(member.private, task):
        try:
            model = member.outage.call_with_retry(take_part, choices.stop)
            _draw_curves(member, model.task, choices)
        except KeyboardInterrupt as stopped:
            stopped.add_note(f"Nothing is lost: start the same program again, and it continues {task}.")
            raise stopped.with_traceback(None) from None  # the interrupted call would not help anybody
        return model


def _draw_curves(member: OrganisationContext, task: Task, choices: RunOptions) -> None:
    """Take part in the curves that a task's plan has beside its result, if the others do so, too."""
    if member.msp_id not in (*task.trainers, *task.validators) or choices.is_stopped:
        return
    try:
        curves = member.outage.call_with_retry(partial(curves_task, member.ledger, member.store, task), choices.stop)
        if curves is not None:
            run(member, curves.id, replace(choices, stop=_Patience(member.ledger, curves, choices.stop), progress=None))
    except FabricFLError as error:  # the result itself is there
        member.on_wait(f"Your organisation does not take part in the survival curves of {task.id}: {error.message}")


class _Patience(threading.Event):
    """A stop signal that is set if trainers have still not joined after the task's `patience_s`."""

    def __init__(self, ledger: FLLedger, task: Task, also: threading.Event | None = None) -> None:
        super().__init__()
        self._ledger, self._task, self._also = ledger, task, also
        self._ends = time.monotonic() + task.patience_s

    def is_set(self) -> bool:
        """Return whether the job should stop: the time is up, or the caller's own signal is set."""
        if not super().is_set() and time.monotonic() > self._ends:
            with contextlib.suppress(GatewayError):  # the job waits for the ledger, and then asks again
                if self._ledger.status(self._task.id).absent:
                    self.set()
        return super().is_set() or (self._also is not None and self._also.is_set())
