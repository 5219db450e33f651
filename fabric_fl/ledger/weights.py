"""Look up members' aggregation weights in a task with secure aggregation, and warn if they are very unequal."""

from __future__ import annotations

from collections.abc import Mapping

from fabric_fl.ledger.client import FLLedger
from fl_chaincode.records import Masking, Round

UNEQUAL = 3
"""The largest ratio of weights within a group that causes no warning."""


class Weights:
    """Looks up the weights that a masked task's trainers declared on joining. They never change, so it reads once."""

    def __init__(self, ledger: FLLedger, task: str) -> None:
        self._ledger = ledger
        self._task = task
        self._found: dict[str, int] = {}

    def of(self, round_: Round) -> tuple[Mapping[str, int], ...]:
        """Return {member: weight} for each group whose updates are summed together in a round; () if it is unmasked."""
        if round_.groups is None:
            return ()
        if not self._found:
            records = self._ledger.records(Masking, {"task": self._task})
            self._found = {record.participant: record.num_examples for record in records}
        return tuple({member: self._found[member] for member in group} for group in round_.groups)


def unequal_weights_warning(weights: Mapping[str, int]) -> str | None:
    """Return a warning if one member's weight so dominates a secure aggregation sum that its update is barely hidden.

    `weights` has the aggregation weight of each member in the sum. The result is None unless the largest weight is more
    than three times the smallest. Above that ratio, the sum reveals much of the heaviest member's update.
    """
    heaviest = max(sorted(weights), key=lambda member: weights[member])
    if weights[heaviest] <= UNEQUAL * min(weights.values()):
        return None
    share = f"{weights[heaviest]} of its group's {sum(weights.values())} examples"
    risk = "the group's sum reveals much of its update; more partners of similar size would hide it"
    return f"{heaviest} has {share}, so {risk}"
