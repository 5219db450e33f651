"""Look up members' aggregation weights in a task with secure aggregation, and warn if they are very unequal."""

from __future__ import annotations

from collections.abc import Mapping

from fabric_fl.ledger.client import FLLedger
from fl_chaincode.records import Masking, Round

UNEQUAL = 3
"""The largest ratio of weights within a group that causes no warning."""


class Weights:
    """The weights with which the trainers of a task have joined. They never change, so they are read once.

    Args:
        ledger: the ledger client, which is only read.
        task: the task's id.
    """

    def __init__(self, ledger: FLLedger, task: str) -> None:
        self._ledger = ledger
        self._task = task
        self._found: dict[str, int] = {}

    def of(self, round_: Round) -> tuple[Mapping[str, int], ...]:
        """Return {member: aggregation weight} for each group that secure aggregation sums together in a round.

        The result is empty if the round does not use secure aggregation.
        """
        if round_.groups is None:
            return ()
        if not self._found:
            records = self._ledger.records(Masking, {"task": self._task})
            self._found = {record.participant: record.num_examples for record in records}
        return tuple({member: self._found[member] for member in group} for group in round_.groups)


def unequal_weights_warning(weights: Mapping[str, int]) -> str | None:
    """Return a warning if one member so outweighs another that the group's sum reveals much of its update."""
    heaviest = max(sorted(weights), key=lambda member: weights[member])
    if weights[heaviest] <= UNEQUAL * min(weights.values()):
        return None
    share = f"{weights[heaviest]} of its group's {sum(weights.values())} examples"
    return f"{heaviest} has {share}: their sum reveals much of its update; more partners of similar size would hide it"
