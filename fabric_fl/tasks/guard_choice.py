"""Decide whether a new task has the guard against overlong updates, and write its field `guard`.

A *choice* is True or False if the creator or an earlier task decides, and None if the default does. It is `ONLY_WIDE`
for a guard that acts only on updates with a value beyond the ordinary bound, which would otherwise stop their sender.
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
from fabric_fl.tasks.running_statistics import listed_statistics
from fabric_fl.tasks.value_range import may_add_up
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.records import Lengths, Task
from fl_chaincode.specification import ALL_WIDE, GUARD_RULE, ONLY_WIDE, ROBUST
from fl_chaincode.training.spec_parser import MAX_FRACTION_BITS

Choice = bool | str | None


def with_guard(
    spec: Mapping[str, Any], initial: bytes, choice: Choice, usual: Sequence[int] | None = None
) -> dict[str, Any]:
    """Return a task's specification with the guard for its first model, or without a guard.

    Args:
        spec: The specification, with all defaults.
        initial: The blob of the first model.
        choice: Whether the task has the guard; None for the default.
        usual: The usual lengths of an update, if an earlier task has measured them.
    """
    others = {name: value for name, value in spec.items() if name != "guard"}
    if choice is None and not is_guard_default(spec):
        choice = ONLY_WIDE
    if choice is False or (choice == ONLY_WIDE and not _lacks_bound(spec)) or (f := _fraction_bits(spec)) is None:
        return others
    weights = decode_model(initial).tensors
    statistics = listed_statistics(spec, weights.names)
    first = length_of_model(weights, statistics, f)
    # A task that starts from zeros often only adds up.
    only = ONLY_WIDE if choice == ONLY_WIDE or (choice is None and not first.trained) else None
    if only and not _lacks_bound(spec):
        return others
    steps = steps_in(spec.get("config"))
    optional = {"statistics": statistics, "usual": list(usual or ()), "steps": steps, "only": only}
    guard = {"v": GUARD_RULE, "first": list(first), **{name: value for name, value in optional.items() if value}}
    return others | {"guard": guard}


def choice_in(spec: Mapping[str, Any]) -> Choice:
    """Return the choice that gives another task the guard of this specification, or none if it has none."""
    return spec["guard"].get("only", True) if spec.get("guard") else False


def inherited_choice(earlier: Task, spec: Mapping[str, Any]) -> Choice:
    """Return whether a task that continues another has the guard; None, the default, if that could have none."""
    if earlier.guard is None:  # Masked tasks of earlier releases had neither wide tensors nor a guard.
        had_no_choice = earlier.masking and (earlier.privacy or earlier.quantisation.wide is None)
        return None if had_no_choice and not spec.get("masking") else False
    is_kept = _is_possible(spec) and (earlier.privacy is not None or not spec.get("privacy"))
    return ONLY_WIDE if earlier.guard.only or not is_kept else True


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
    is_hidden = spec.get("masking") and (spec.get("privacy") or may_add_up(spec))
    return not is_hidden and rule is not None and rule.allows_guard


def is_guard_default(spec: Mapping[str, Any]) -> bool:
    """Return whether a task gets the guard for all updates by default, unless its first model is all zeros.

    Noise makes a small member's updates long, and a Flower App must give the result of its own strategy.
    """
    return (
        _is_possible(spec) and kind_of(spec["model"]["kind"]).is_trained and not (spec.get("privacy") or _is_app(spec))
    )


def _lacks_bound(spec: Mapping[str, Any]) -> bool:
    """Return whether a task needs a guard that stops a diverged update, because its trained weights are wide."""
    is_wide = isinstance(spec["quantisation"], dict) and spec["quantisation"].get("wide") == ALL_WIDE
    return is_wide and _is_possible(spec) and not _is_app(spec)


def _is_app(spec: Mapping[str, Any]) -> bool:
    return APP_DIGEST in json.loads(spec.get("config") or "{}")


def _fraction_bits(spec: Mapping[str, Any]) -> int | None:
    """Return the task's `quantisation.f`; None if it is invalid, which the contract will report."""
    f = spec["quantisation"].get("f") if isinstance(spec["quantisation"], dict) else None
    return f if isinstance(f, int) and 0 <= f <= MAX_FRACTION_BITS else None
