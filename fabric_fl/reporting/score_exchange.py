"""When a masked task can score each member by a score exchange, and why one does not."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fabric_fl.learning.registry import kind_of
from fl_chaincode.records import Task

FEWEST_PROBERS = 3
"""The trainers that must validate, because each update needs two scorers besides its sender."""
WEIGHTS_PER_ROUND = 25
"""The weights that a model must have for each round. Dishonest probes then read at most about a quarter of them."""


def obstacle_to_exchange(spec: Mapping[str, Any], weights: int) -> str:
    """Return why a task with these fields and this number of weights must make no score exchange; "" if it may."""
    if not spec.get("masking"):
        return "its updates are not masked"
    if (rule := spec["scoring"]["rule"]) != "merit":
        return f"its scoring rule is {rule}, and not merit"
    if not kind_of(spec["model"]["kind"]).is_trained:
        return "it adds up totals, and scores could reveal a single member's"
    if spec.get("privacy"):
        return "it has noise, and no privacy budget covers the scores"
    if len(set(spec["trainers"]).intersection(spec["validators"])) < FEWEST_PROBERS:
        return "fewer than three of its trainers validate"
    if weights < WEIGHTS_PER_ROUND * spec["rounds"]:
        return (
            f"its model has fewer than {WEIGHTS_PER_ROUND} weights for each round, so that scores could reveal most "
            "of an update"
        )
    return ""


def most_weights(task: Task) -> int:
    """Return a little more than a model's number of weights. The ledger has only its file's size, with the header."""
    return task.model.size // 4


def why_no_exchange(task: Task) -> str:
    """Return a clause that says why a masked task scores no single member."""
    if obstacle := obstacle_to_exchange(task.to_json(), most_weights(task)):
        return obstacle
    needs = f"{WEIGHTS_PER_ROUND} weights for each round"
    if task.budget:
        return f"its model has fewer than {needs}, or it was created without `scoring.exchange`"
    return f"that needs a reward budget or `scoring: {{rule: merit}}` at its creation, and {needs}"
