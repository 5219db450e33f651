"""The trainer of an evaluation task, which sends a zero and reports metrics that were measured beforehand."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.trainer import TrainingTask, TrainResult


class MeasuredTrainer:
    """A trainer that has no records, so its update can reveal none.

    Args:
        metrics: What the organisation has measured; None if it has not called `Participant.evaluate_everywhere`, and
            empty if it withholds its metrics.
        examples: On how many examples; None if they cannot be counted.
    """

    def __init__(self, metrics: Mapping[str, float] | None, examples: int | None) -> None:
        self._metrics, self._examples = metrics, examples

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        """Raise DataError unless the model has been measured."""
        if self._metrics is None:
            raise DataError(
                f"{task.id} evaluates the model of another task, and was given no records for that",
                code="FL-DATA-TYPE",
                remedy=f"Take part from a program, with `me.evaluate_everywhere({task.id!r}, committed, data)`.",
            )

    def num_examples(self, _task: TrainingTask) -> int:
        """Return 1, so that all updates have the same weight."""
        return 1

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        """Return an update of zeros."""
        return TrainResult(self.holdout_gradient(task, model), 1)

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        """Return the metrics. If they are withheld, the organisation validates as one without a holdout does."""
        self.check(task, model)
        if not self._metrics:
            raise DataError(f"your organisation withholds its metrics in {task.id}", code="FL-DATA-HOLDOUT")
        return dict(self._metrics)

    def holdout_examples(self, _task: TrainingTask, _model: ModelBlob) -> int | None:
        """Return the number of examples, which decides how a masked task rounds the metrics."""
        return self._examples

    def holdout_gradient(self, _task: TrainingTask, model: ModelBlob) -> Tensors:
        """Return zeros, because the metrics do not depend on this task's model."""
        return Tensors({name: np.zeros_like(array) for name, array in model.tensors.items()})

    def close(self) -> None:
        """Do nothing, because this trainer holds no resources."""
