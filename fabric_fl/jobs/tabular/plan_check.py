"""Verify, before joining, that a task still matches the analysis plan that the organisation approved."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from fabric_fl.data import DataSpec
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import organisations
from fabric_fl.ledger.taskgroup import BENEFIT, CURVES, counted_task, expiry_error, name_of, passed_last_day
from fl_chaincode.records import Task


class PlanError(FabricFLError):
    """A task does not match the analysis plan that its organisations approved."""

    code = "FL-PLAN-CHANGED"
    remedy = (
        "Do not take part until your organisation has reviewed the new plan: ask the task's creator what has changed."
    )


def require_plan(ledger: FLLedger, task: Task) -> None:
    """Raise an error if a task differs from the analysis plan that was approved, or the deadline to join has passed.

    Raises:
        PlanError: The task differs from the plan (FL-PLAN-CHANGED).
        FabricFLError: Not all organisations joined by the plan's deadline (FL-PLAN-LAPSED).
    """
    terms = None if task.data is None else DataSpec.from_text(task.data)
    if terms is None:
        return
    agreed = _counting_task(ledger, terms, task)
    before = None if agreed is None or agreed.data is None else DataSpec.from_text(agreed.data).plan
    if terms.plan is None and before is None:
        return
    _require_unchanged(task, _changes(terms, before, task, agreed))
    if passed_last_day(task) and ledger.status(task.id).absent:
        raise expiry_error(task)


def require_planned_model(task: Task) -> None:
    """Reject a task whose model kind or options differ from those in the analysis plan that the task carries.

    Raises:
        PlanError: FL-PLAN-CHANGED.
    """
    if task.data is not None:
        _require_unchanged(task, _changes(DataSpec.from_text(task.data), None, task, None))


def _require_unchanged(task: Task, changes: Iterator[str]) -> None:
    if changed := "; ".join(changes):
        raise PlanError(f"{name_of(task)} is not what was planned: {changed}")


def _counting_task(ledger: FLLedger, terms: DataSpec, task: Task) -> Task | None:
    """Return the preliminary task that computed column histograms for `task`; None if there is none.

    That task carries the analysis plan too, and organisations approve the plan by joining it. So it shows which plan
    was approved.
    """
    counted = terms.counted or ""
    return ledger.find_task(counted) if counted and counted_task(counted) == name_of(task) else None


def _changes(terms: DataSpec, before: AnalysisPlan | None, task: Task, agreed: Task | None) -> Iterator[str]:
    """Yield a phrase for each way in which a task differs from the analysis plan that organisations approved.

    Args:
        terms: The data specification of `task`, with the plan that it carries now. The task's model must be the one
            that this plan names.
        before: The plan that was approved.
        task: The task to check.
        agreed: The preliminary task in which `before` was approved. Its plan and its trainers must be those of `task`.
            If it is None, only the model is checked.
    """
    plan = terms.plan
    if agreed is not None and plan != before:
        old, new = ({} if each is None else each.to_json() for each in (before, plan))
        yield f"the plan now has another {', '.join(name for name in {**old, **new} if old.get(name) != new.get(name))}"
    if agreed is not None and sorted(task.trainers) != sorted(agreed.trainers):
        yield "now take part " + organisations(task.trainers)
    if plan is None or not plan.model or kind_of(task.model.kind).is_counting or task.model.kind == BENEFIT:
        return
    model = plan.model if name_of(task) == task.id else {"kind": CURVES, **plan.curves}
    if not _is_planned(model, task, terms):
        yield f"it computes a model of the kind {task.model.kind} with other options"


def _is_planned(model: Mapping[str, Any], task: Task, terms: DataSpec) -> bool:
    """Return whether a task trains the model that its analysis plan names: `model` has the planned kind and options."""
    kind = str(model.get("kind"))
    if kind != task.model.kind.removeprefix("crossed-"):
        return False
    is_planned = kind_of(task.model.kind).hooks.is_planned
    options = {name: value for name, value in model.items() if name != "kind"}
    return not is_planned or bool(is_planned(task, options, terms))
