"""Dry-run an analysis on the organisation's own table, to find errors before anything is sent."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.jobs.disclosure_preview import SelectedRecords, select_records
from fabric_fl.analyses.jobs.model_kind import describe_study
from fabric_fl.data import DataSpec
from fabric_fl.data.counts import Counts
from fabric_fl.learning import TrainingTask
from fabric_fl.learning.models.description import ModelRequest
from fabric_fl.learning.registry import kind_of
from fabric_fl.tabular.plan_check import require_planned_model
from fabric_fl.tasks.taskgroup import COUNTS, CURVES, counts_id, curves_id, name_of
from fl_chaincode.records import Task

if TYPE_CHECKING:
    from pathlib import Path

    from fabric_fl.tabular.local_table import OwnTable


def planned_kind(task: Task) -> str:
    """Return the kind of model that a task computes or, if it only collects initial counts, that its main task will.

    The main task's kind is read from the plan. If there is no plan, or it names no kind, the task's own kind is
    returned.
    """
    plan = DataSpec.from_text(task.data).plan if task.data and task.model.kind == COUNTS else None
    return task.model.kind if plan is None else str(plan.model.get("kind", COUNTS))


def rehearse(task: Task, terms: DataSpec, counts: Counts, table: OwnTable, private: Path) -> list[SelectedRecords]:
    """Dry-run a question's analyses on the local table, and return the records that each of them would use.

    Each analysis computes its first round's totals, so that errors show before joining. Nothing is sent.

    Args:
        task: The analysis's task, which need not be on the ledger yet, or the task that collects its initial counts.
        terms: The task's data specification.
        counts: The organisation's initial counts. They stand in for the other organisations' counts until those are
            known.
        table: The organisation's table.
        private: The organisation's private folder. The dry run does not record there that an analysis has begun.

    Raises:
        FabricFLError: An analysis fails on this table, as it later would in `participant run`.
    """
    parts = []
    for analysis in _tasks_to_rehearse(task, terms, counts):
        require_planned_model(analysis)
        part = select_records(TrainingTask.from_spec(analysis), table, private)
        part.study.totals(part.records, None)
        parts.append(part)
    return parts


def _tasks_to_rehearse(task: Task, terms: DataSpec, counts: Counts) -> Iterator[Task]:
    """Yield the tasks that a dry run must try: a question's analysis, and then its survival curves if planned."""
    name, kind, plan = name_of(task), planned_kind(task), terms.plan
    if not kind_of(kind).results:
        return
    is_counted = task.model.kind != COUNTS and (terms.counts is not None or plan is None)
    if is_counted:
        yield task
    else:
        expected = {column: tuple(len(task.trainers) * each for each in own) for column, own in counts.items()}
        terms = replace(terms, counts=expected, counted=counts_id(name, kind_of(kind).counts))
    if plan is None:
        return
    models = {} if is_counted else {name: plan.model}
    if plan.curves and task.id != curves_id(name):
        models[curves_id(name)] = {"kind": CURVES, **plan.curves}
    for task_id, model in models.items():
        options = {option: value for option, value in model.items() if option != "kind"}
        try:
            described = describe_study(ModelRequest(str(model["kind"]), options, terms, len(task.trainers)))
        except StudyError as error:
            if error.code == "FL-DATA-TOO-FEW":  # the other organisations may have more records
                continue
            raise
        record = task.to_json() | {"id": task_id, "model": described.encoded()[0], "data": terms.to_text()}
        yield Task.from_json(record)
