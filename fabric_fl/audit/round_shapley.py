"""Compute the Shapley values of a committed round's updates from the ledger and the blob stores."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from dataclasses import replace
from fractions import Fraction
from pathlib import Path

from fabric_fl.aggregation import AggregationWorker, ModelBlob
from fabric_fl.audit.recomputation import TaskInputs, round_inputs
from fabric_fl.blobs import BlobReader
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.weights import Weights
from fabric_fl.models import CommittedModels
from fabric_fl.scoring.shapley import require_few_players, shapley_round
from fl_chaincode.records import Round, Task


class RoundShapley:
    """The Shapley values of one committed round.

    Attributes:
        groups: The members of each masking group, by the first of them. Only a group's sum is known, so it has one
            value.

    Raises:
        FabricFLError: The round has too many updates.
    """

    def __init__(self, ledger: FLLedger, reader: BlobReader, task: Task, round_: Round) -> None:
        self._ledger, self._reader, self._task, self._round = ledger, reader, task, round_
        self._models, self._weights = CommittedModels(ledger, reader, task, patience=0), Weights(ledger, task.id)
        self._record = self._models.record(round_.j)
        self.groups = {min(group): tuple(sorted(group)) for group in self._weights.of(round_)}
        included = self._record.included
        require_few_players(sum(group in included for group in self.groups) or len(included))

    def values(self, worker: AggregationWorker, loss: Callable[[ModelBlob], float]) -> dict[str, Fraction]:
        """Return each update's mean reduction of the loss in millionths, by the MSP ID of its sender."""
        models, included = self._models, self._record.included
        start = models.files(self._round.j - 1)
        shared = TaskInputs(self._task, models, self._reader, models.layout(self._round.j - 1), self._weights)
        updates = self._ledger.updates(self._task.id, self._round.number)
        inputs = round_inputs(shared, self._round, updates, included, (start.model, start.state))
        inputs = replace(inputs, rule_output=self._record.rule_output)
        with tempfile.TemporaryDirectory(prefix="fabric-fl-shapley-") as folder:
            return shapley_round(inputs, included, worker.aggregate, loss, Path(folder))
