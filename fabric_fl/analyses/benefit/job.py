"""Run an organisation's part in the masked follow-up task that compares the global model with local models."""

from __future__ import annotations

import threading
from functools import partial

from fabric_fl.analyses.benefit.creation import ensure_benefit_task, why_no_benefit
from fabric_fl.analyses.benefit.task import evaluated_model, prepare
from fabric_fl.data import DataSpec
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.context import Participation, RunOptions
from fabric_fl.jobs.tabular.comparison.job import compare
from fabric_fl.jobs.workflow import is_machine_fault, note_open_follow_up, run_follow_up
from fabric_fl.learning import LearningError, TrainingTask
from fabric_fl.learning.registry import part_of
from fabric_fl.learning.tabular.local_table import OwnTable
from fabric_fl.ledger.taskgroup import BENEFIT
from fabric_fl.notices import Notice, WarningError


def benefit(part: Participation, task: str, stop: threading.Event | None = None) -> str:
    """Take part in the follow-up task that compares a finished task's global model with locally trained ones.

    Each organisation contributes its models' errors on held-out records. Return the one-line summary of the combined
    result, or "" if no such comparison is made.
    """
    try:
        return _take_part(part, task, stop)
    except FabricFLError as error:
        if is_machine_fault(error):
            note_open_follow_up(part, task)
        raise


def _take_part(part: Participation, task: str, stop: threading.Event | None) -> str:
    record = part.ledger.task(task)
    if why := why_no_benefit(part.ledger, record):
        part.notify(Notice("FL-NOTE-BENEFIT", f"{task} has ended. {why}"))
        return ""
    benefit_task = part.organisation.outage.call_with_retry(
        partial(ensure_benefit_task, part.ledger, part.store, record), stop
    )
    if benefit_task is None:
        return ""
    if part.msp_id in benefit_task.trainers:
        predictions, held, table = None, None, part.table
        # Only an ordinary table is compared. If the records are on the organisation's devices, it sends zeros.
        if type(table) is OwnTable and record.data is not None:
            try:
                held = table.parts(DataSpec.from_text(record.data).schema)[1]
                if held is not None:
                    _, predictions = compare(part, task, evaluated_model(benefit_task))
            except LearningError as error:
                part.notify(
                    Notice(
                        "FL-NOTE-BENEFIT", f"Your organisation adds nothing to the combined benefit: {error.message}."
                    )
                )
        if notice := prepare(part.private, benefit_task, predictions, held):
            part.notify(Notice("FL-WARN-WITHHELD-METRICS", notice))
    model = run_follow_up(part, task, benefit_task, RunOptions(stop, progress=False))
    if not model.number:
        return ""
    title: str = part_of(BENEFIT, "results")(TrainingTask.from_spec(benefit_task), model.weights).title
    return title


def report_benefit(part: Participation, task: str, stop: threading.Event | None) -> None:
    """Take part in the follow-up task that compares federated and local models, and show the user its result.

    `task` is the finished task that trained the global model. If the comparison fails, the user is shown the reason.
    """
    try:
        sentence = benefit(part, task, stop)
    except WarningError:
        raise
    except FabricFLError as error:  # The finished task's model is not affected.
        sentence = f"The benefit of {task} is not computed: {error.message}"
    if sentence:
        part.notify(Notice("FL-NOTE-BENEFIT", sentence))
