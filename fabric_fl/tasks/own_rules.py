"""Decide where a task with an own aggregation rule can be created: only where the function is at hand."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fabric_fl.aggregation.errors import RULE_GUIDE, RuleError
from fl_chaincode.specification import OWN_RULE


def names_own_rule(spec: Mapping[str, Any]) -> bool:
    """Return whether a task's specification, which may be invalid, has an own rule."""
    aggregation = spec.get("aggregation")
    return isinstance(aggregation, Mapping) and aggregation.get("rule") == OWN_RULE


def require_no_own_rule(spec: Mapping[str, Any]) -> None:
    """Raise RuleError if a task with an own rule is to be created, copied or continued without that function."""
    if names_own_rule(spec):
        name = spec["aggregation"].get("name", "FUNCTION")
        raise RuleError(
            "a task with an own rule can be created only from Python, with that function",
            remedy=f"Call `create_task(…, aggregation={name})`, also to continue an earlier task. See {RULE_GUIDE}.",
        )
