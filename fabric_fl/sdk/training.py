"""One call of `Participant.train`: find the task, get a trainer for the data, run the jobs, and read the result."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from types import EllipsisType
from typing import TYPE_CHECKING, Any

from fabric_fl.aggregation.own_rule import Function, OwnRule
from fabric_fl.jobs import workflow
from fabric_fl.jobs.context import OrganisationContext, Participation, RunOptions
from fabric_fl.jobs.task_lookup import current_task
from fabric_fl.jobs.watchers.problem_notices import ProblemWatch, last_model_notice
from fabric_fl.learning.registry import part_of
from fabric_fl.ledger.taskgroup import BENEFIT
from fabric_fl.models import CommittedModel
from fabric_fl.notices import coded
from fabric_fl.sdk.ended_task import comparing_records
from fabric_fl.sdk.own_object import BORROWED, OwnObject
from fabric_fl.sdk.own_trainers import OwnTrainers
from fabric_fl.sdk.result import Result
from fabric_fl.sdk.result_reader import ResultReader
from fabric_fl.sdk.train_checks import require_accepted_config, with_rule
from fl_chaincode.records import Task

if TYPE_CHECKING:
    from fabric_fl.sdk.rounds import OnRound, RoundCaller


@dataclass(frozen=True)
class TrainingCall:
    """The arguments of `Participant.train`, which its docstring describes.

    Attributes:
        choices: Those for the job.
        options: Those for the trainer.
        accepts_config: Whether a client gets any task's `config` without `accept`.
    """

    task: str
    data: Any
    holdout: Any
    choices: RunOptions
    options: Mapping[str, Any]
    rule: OwnRule | Function | EllipsisType | None
    wait: bool
    on_round: OnRound | None
    model_only: bool
    accepts_config: bool


def train(member: OrganisationContext, trainers: OwnTrainers, results: ResultReader, call: TrainingCall) -> Result:
    """Take part in a task, and in its initial counts if these come first, and return the result."""
    task, choices, options = call.task, call.choices, dict(call.options)
    is_borrowed = options.pop(BORROWED, False)
    rounds = None if call.on_round is None else results.round_caller(task, call.on_round)
    if rounds is not None:
        choices = replace(choices, on_status=rounds.report_settled)
    record = current_task(member.ledger, task, member.outage, member.notify, wait=call.wait, stop=choices.stop)
    if call.rule is not ... and record.id == task:
        choices, options = with_rule(call.rule, record, choices, options)
    if "client" in options and not call.accepts_config:
        require_accepted_config(record, member.msp_id, choices.accept)
    has_trainer = call.data is None and call.holdout is None and not options
    table = None
    if record.id != task:  # The kind of model is not known until the records are counted.
        reading = {name: options[name] for name in options.keys() & {"reading"}}
        part = trainers.begin(
            task, None if has_trainer else trainers.new_part(record, call.data, call.holdout, reading)
        )
        if not workflow.count_in_one_rank(part, task, record, choices):
            return results.read(member.model(record.id))
        table = part.table
        record = member.ledger.task(task)
        if call.rule is not ...:
            choices, options = with_rule(call.rule, record, choices, options)
    new_part = None if has_trainer else trainers.new_part(record, call.data, call.holdout, options, table)
    part = trainers.begin(task, new_part)
    own = OwnObject(part, task, is_borrowed=is_borrowed)
    problems = member.problems.of(member.ledger, record)  # The job shares it, so nothing is reported twice.
    with comparing_records(part, record, choices.stop), own.loading_after_error():
        last = workflow.run(part, task, choices, then=partial(_report_benefit, part, choices.stop))
    own.load(last)
    if call.model_only:
        return results.model_only(last)
    workflow.await_settlement(part, last.task, choices.stop)
    result = results.read(last)
    if result.committed.task.id == task:
        if rounds is not None and not choices.is_stopped:
            _report_last_rounds(rounds, own, result, last)
        if result.problems and not trainers.latest.has_left:
            _report_last_problems(member, problems, result)
    return result


def _report_benefit(part: Participation, stop: threading.Event | None, task: Task) -> None:
    """Report how much better a task's global model is than models that each organisation trains by itself."""
    if task.data is not None:  # Only tasks on tables have a benefit.
        part_of(BENEFIT, "report")(part, task.id, stop)


def _report_last_rounds(rounds: RoundCaller, own: OwnObject, result: Result, last: CommittedModel) -> None:
    """Call `on_round` for the rounds that the job has not seen settled: only validators stay until they are paid."""
    with own.loading_after_error():
        rounds.report(result.history)
    own.load(last)  # The callback may have fetched another model into the user's object.


def _report_last_problems(member: OrganisationContext, problems: ProblemWatch, result: Result) -> None:
    """Notify the user of problems that the last rounds' scores have shown, and if the result's model is ruined."""
    task, ledger = result.committed.task.id, member.ledger
    notices = member.outage.call_with_retry(lambda: problems.notices(ledger, ledger.head(task), member.msp_id))
    for notice in (*notices, *coded("FL-WARN-DIVERGES", last_model_notice(task, result.number, result.problems))):
        member.notify(notice)
