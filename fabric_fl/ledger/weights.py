"""Look up members' aggregation weights in a task with secure aggregation."""

from __future__ import annotations

from collections.abc import Mapping

from fabric_fl.ledger.client import FLLedger
from fl_chaincode.records import Masking, Round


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
