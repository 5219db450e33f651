"""Decide whether a new task has the guard against overlong updates, and write its field `guard`.

A *choice* is True or False if the creator or an earlier task decides, and None if the default does.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from fabric_fl.aggregation import decode_model
from fabric_fl.aggregation.guard import length_of_model
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.task_config import steps_in
from fabric_fl.tasks.notices import APP_DIGEST
from fabric_fl.tasks.running_statistics import statistics_of
from fl_chaincode.args import MAX_LIST
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.records import Lengths, Task
from fl_chaincode.specification import GUARD_RULE, ROBUST
from fl_chaincode.training.spec_parser import MAX_FRACTION_BITS


def with_guard(
    spec: Mapping[str, Any], initial: bytes, choice: bool | None, usual: Sequence[int] | None = None
) -> dict[str, Any]:
    """Return a task's specification with the guard for its first model, or without a guard.

    Args:
        spec: The specification, with all defaults.
        initial: The blob of the first model.
        choice: Whether the task has the guard; None for the default.
        usual: The usual lengths of an update, if an earlier task has measured them.
    """
    others = {name: value for name, value in spec.items() if name != "guard"}
    if not (is_guard_default(spec) if choice is None else choice) or (f := _fraction_bits(spec)) is None:
        return others
    weights, model = decode_model(initial).tensors, spec["model"]
    listed = spec["server"].get("statistics") if isinstance(spec["server"], dict) else None
    statistics = list(listed or statistics_of(model["kind"], model["architecture"], weights.names))[:MAX_LIST]
    first = length_of_model(weights, statistics, f)
    if choice is None and not first.trained:  # Such tasks often only add up.
        return others
    optional = {"statistics": statistics, "usual": list(usual or ()), "steps": steps_in(spec.get("config"))}
    guard = {"v": GUARD_RULE, "first": list(first), **{name: value for name, value in optional.items() if value}}
    return others | {"guard": guard}


def inherited_choice(earlier: Task, spec: Mapping[str, Any]) -> bool | None:
    """Return whether a task that continues another has the guard; None, the default, after a masked task."""
    if earlier.guard is None:
        return None if earlier.masking else False
    return _is_possible(spec) and (earlier.privacy is not None or not spec.get("privacy"))


def inherited_lengths(earlier: Task, lengths: Lengths | None, spec: Mapping[str, Any]) -> list[int] | None:
    """Return the usual lengths of an earlier task in the new task's quantisation; None if it has measured none.

    Without them, a newcomer's update would be compared only with those of members that have converged.

    Args:
        earlier: The task that is continued.
        lengths: What its guard had found at the model from which the new task starts.
        spec: The new task's specification.
    """
    usual = lengths.usual if lengths else earlier.guard and earlier.guard.usual
    if not usual or (f := _fraction_bits(spec)) is None:
        return None
    return [min(MAX_INTEGER, (length << f) >> earlier.quantisation.f) for length in usual]


def _is_possible(spec: Mapping[str, Any]) -> bool:
    rule = ROBUST.get(str(spec["aggregation"].get("rule"))) if isinstance(spec["aggregation"], dict) else None
    return not spec.get("masking") and rule is not None and rule.allows_guard


def is_guard_default(spec: Mapping[str, Any]) -> bool:
    """Return whether a task gets the guard by default, provided that its first model is not all zeros.

    Noise makes a small member's updates long, and a Flower App must give the result of its own strategy.
    """
    is_app = APP_DIGEST in json.loads(spec.get("config") or "{}")
    return _is_possible(spec) and kind_of(spec["model"]["kind"]).is_trained and not (spec.get("privacy") or is_app)


def _fraction_bits(spec: Mapping[str, Any]) -> int | None:
    """Return the task's `quantisation.f`; None if it is invalid, which the contract will report."""
    f = spec["quantisation"].get("f") if isinstance(spec["quantisation"], dict) else None
    return f if isinstance(f, int) and 0 <= f <= MAX_FRACTION_BITS else None
