"""Decide how far a new task lets each tensor change in a round, and write that into its `quantisation`.

A wide value costs four more bytes. So all tensors of a small model are wide, but only a large one's running statistics.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fabric_fl.aggregation import decode_model
from fabric_fl.aggregation.usual_range import SMALL_MODEL
from fabric_fl.learning.registry import kind_of
from fabric_fl.tasks.running_statistics import listed_statistics, with_scales
from fl_chaincode.specification import ALL_WIDE, ROBUST


def with_range(spec: Mapping[str, Any], initial: bytes, *, is_named: bool) -> Any:
    """Return a task's `quantisation` with its wide tensors or, if it can have none, with scales for its statistics.

    Args:
        spec: The task's specification, with all defaults.
        initial: The blob of its first model.
        is_named: Whether the creator has chosen the quantisation, whose limit then applies to every tensor.
    """
    if not isinstance(spec["quantisation"], dict):  # The contract says what is wrong.
        return spec["quantisation"]
    steps = {name: value for name, value in spec["quantisation"].items() if name != "wide"}
    if is_named or not _can_be_wide(spec):
        return with_scales({**spec, "quantisation": steps}, initial)
    weights = decode_model(initial).tensors
    is_small = weights.size <= SMALL_MODEL and spec.get("bits") in (None, 32)
    wide = ALL_WIDE if is_small else listed_statistics(spec, weights.names)
    return steps | {"wide": wide} if wide else steps


def may_add_up(spec: Mapping[str, Any]) -> bool:
    """Return whether the contract takes a task for an analysis if it has one masking group, which may be open yet."""
    return bool(spec.get("masking")) and spec.get("max_examples") == 1


def _can_be_wide(spec: Mapping[str, Any]) -> bool:
    """Return whether a task trains, with a rule that does not judge whole updates, which variances would dominate."""
    aggregation = spec["aggregation"]
    rule = ROBUST.get(str(aggregation.get("rule"))) if isinstance(aggregation, dict) else None
    is_trained = kind_of(spec["model"]["kind"]).is_trained and not may_add_up(spec)
    return is_trained and rule is not None and not rule.chooses and "norm" not in rule.options
