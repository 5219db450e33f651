"""Look up members' aggregation weights in a task with secure aggregation, and the magnitudes of their updates."""

from __future__ import annotations

from collections.abc import Mapping

from fabric_fl.ledger.client import FLLedger
from fl_chaincode.records import Masking, Reveal, Round


class Weights:
    """Looks up the weights that a masked task's trainers declared on joining. They never change, so it reads once."""

    def __init__(self, ledger: FLLedger, task: str) -> None:
        self._ledger = ledger
        self._task = task
        self._found: dict[str, Masking] = {}

    def joined(self) -> Mapping[str, Masking]:
        """Return each trainer's record of joining, by MSP ID. All must have joined."""
        if not self._found:
            self._found = {each.participant: each for each in self._ledger.records(Masking, {"task": self._task})}
        return self._found

    def of(self, round_: Round) -> tuple[Mapping[str, int], ...]:
        """Return {member: weight} for each group whose updates are summed together in a round; () if it is unmasked."""
        if round_.groups is None:
            return ()
        return tuple({member: self.joined()[member].num_examples for member in group} for group in round_.groups)

    def magnitudes(self, round_: Round) -> dict[str, tuple[int, ...]]:
        """Return the magnitudes that trainers have published with their updates of a round, by MSP ID."""
        reveals = self._ledger.records(Reveal, {"task": self._task, "round": round_.number})
        return {reveal.participant: reveal.magnitudes for reveal in reveals if reveal.magnitudes}
