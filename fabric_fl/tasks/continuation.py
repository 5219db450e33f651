"""Draft a task that continues training from an earlier task's newest model, or that repeats its analysis.

The new task may have other trainers. In a specification, `k` is the number of trainers per round, and `q` the
validators' quorum. `head.j` is the number of models committed so far.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from typing import Any

from fabric_fl.aggregation import digest
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger.group_plans import fewest_updates, has_former_default, next_groups
from fabric_fl.reporting.ways_on import remainder
from fabric_fl.tasks.exchange_choice import inherited_wish
from fabric_fl.tasks.guard_choice import inherited_choice, inherited_lengths, with_guard
from fabric_fl.tasks.inheritance import inheritable_fields
from fabric_fl.tasks.own_rules import require_no_own_rule
from fabric_fl.tasks.taskfields import default_max_examples, require_enough_for_rule
from fabric_fl.tasks.taskfile import TaskDraft
from fabric_fl.tasks.update_width import inherited_width
from fl_chaincode.records import Head, Lengths, Task
from fl_chaincode.training.mask_groups import MIN_GROUP_SIZE, assign_stable_groups


def next_task(
    task: Task,
    head: Head,
    newest: bytes,
    name: str,
    *,
    without: Collection[str] = (),
    including: Collection[str] = (),
    plain: bool = False,
    sitting_out: Collection[str] = (),
    lengths: Lengths | None = None,
    redrawn: bytes | None = None,
    changes: Mapping[str, int] | None = None,
) -> TaskDraft:
    """Draft a task that continues training for an earlier task's remaining rounds, or that repeats its analysis.

    Args:
        task: The earlier task.
        head: The ledger's record of the earlier task's progress, which names its newest model.
        newest: The encoded weights of that model, from which the new task starts.
        name: The new task's ID.
        without: Organisations that no longer train or validate.
        including: Organisations that train from now on.
        plain: Whether to turn off masking (secure aggregation).
        sitting_out: Organisations that no longer train, but still validate.
        lengths: What the earlier task's guard had found at that model.
        redrawn: New initial weights, from which the new task trains all rounds again, for the remaining reward budget.
        changes: The new task's `rounds` or `budget`, in place of what remains.

    Raises:
        FabricFLError: Too few trainers or no validators remain (FL-TASK-FEW), or this kind of model cannot be continued
            (FL-MODEL-KIND).
    """
    # The hook `again` builds a new, unfitted analysis. A linked analysis (`crossing`) cannot be repeated this way.
    if (again := kind_of(task.model.kind).hooks.again) and task.adds_up and task.crossing is None:
        repeated = _repeat_analysis(task, again, name, without, including)
        return replace(repeated, spec=repeated.spec | dict(changes or {}))
    if not kind_of(task.model.kind).continues:
        raise FabricFLError(
            f"a model of the kind {task.model.kind} depends on the organisations that took part, so it cannot "
            "continue with others",
            code="FL-MODEL-KIND",
            remedy="Create a new task: `fabric-fl task create FILE`.",
        )
    trainers = sorted({*task.trainers, *including} - {*without, *sitting_out})
    validators = [validator for validator in task.validators if validator not in without]
    if not trainers or not validators:
        raise FabricFLError("no trainer would be left", code="FL-TASK-FEW", remedy="Name others: --with ORG.")
    spec = inheritable_fields(task)
    require_no_own_rule(spec)
    (left, budget), initial = remainder(task, head.j), redrawn or newest
    spec |= {
        "id": name,
        "trainers": trainers,
        "validators": validators,
        "q": max(len(validators) // 2 + 1, min(task.q, len(validators))),
        "k": min(task.k, len(trainers)),
        "min_updates": min(task.min_updates, task.k, len(trainers)),
        "rounds": task.rounds if redrawn else left,
        "budget": budget,
        **(changes or {}),
        "model": {**spec["model"], "initial": digest(initial), "size": len(initial)},
    }
    if task.horizon_rounds == task.rounds < spec["rounds"]:  # The updates of all rounds are still kept.
        spec["horizon_rounds"] = spec["rounds"]
    if task.masking is not None and plain:
        del spec["masking"]
        spec.pop("bits", None)
        spec |= inherited_width(task.to_json(), is_masked=False) if task.bits else {}
    elif task.masking is not None:
        if len(trainers) < MIN_GROUP_SIZE:
            raise FabricFLError(
                f"{len(trainers)} trainers are too few for masks: with two, each can work out the other's update from "
                "their sum",
                code="FL-TASK-FEW",
                remedy="Name another trainer (--with ORG), or let updates be plain from now on (--plain).",
            )
        spec |= _masking_fields(task, trainers)
    if task.max_examples == default_max_examples(task.to_json()):
        spec["max_examples"] = default_max_examples(spec)
    if task.min_updates >= task.aggregation.groups:  # Its creator has not asked for fewer updates than the rule needs.
        require_enough_for_rule(spec, f" in a task file with `model: {{from: {task.id}}}`")
    usual = None if redrawn else inherited_lengths(task, lengths, spec)
    guarded = with_guard(spec, initial, inherited_choice(task, spec), usual)
    return TaskDraft(guarded, initial, exchange=inherited_wish(task))


def _masking_fields(task: Task, trainers: list[str]) -> dict[str, Any]:
    """Return `masking`, `k` and `min_updates` for a masked task that continues `task` with these trainers."""
    groups, needed = next_groups(task, trainers), task.aggregation.groups
    masking: dict[str, Any] = {"groups": len(groups)}
    if groups != assign_stable_groups(trainers, len(groups)):  # Earlier releases cannot read the field.
        masking["members"] = [list(group) for group in groups]
    least = fewest_updates(map(len, groups), needed)
    if task.min_updates > fewest_updates(map(len, task.groups), needed) and not has_former_default(task):
        least = max(least, task.min_updates)  # The creator has asked for more.
    return {"masking": masking, "k": len(trainers), "min_updates": min(least, len(trainers))}


def _repeat_analysis(
    task: Task,
    again: Callable[[Task, int], ModelDescription],
    name: str,
    without: Collection[str],
    including: Collection[str],
) -> TaskDraft:
    """Draft a task that repeats a statistical analysis after the organisations have added new patients.

    The new task starts from an unfitted model, and keeps the earlier task's schema and preliminary record counts.
    """
    trainers = sorted({*task.trainers, *including} - set(without))
    validators = [validator for validator in task.validators if validator not in without]
    if len(trainers) < MIN_GROUP_SIZE or not validators:
        raise FabricFLError(
            f"an analysis needs {MIN_GROUP_SIZE} organisations, and one that checks it",
            code="FL-TASK-FEW",
            remedy="Name others: --with ORG.",
        )
    model, blob = again(task, len(trainers)).encoded()
    spec = inheritable_fields(task)
    spec |= {
        "id": name,
        "trainers": trainers,
        "validators": validators,
        "q": max(len(validators) // 2 + 1, min(task.q, len(validators))),
        "k": len(trainers),
        "min_updates": len(trainers),
        "model": model,
        "series": task.series or task.id,  # The ID of the first analysis, which all its repetitions share.
    }
    return TaskDraft(spec, blob)
