"""A placeholder trainer for an organisation without data, which raises an error if asked to train or evaluate."""

from __future__ import annotations

from fabric_fl.aggregation import ModelBlob
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.trainer import TrainingTask, TrainResult


class NoData:
    """A trainer without data, for an organisation that only validates, or has no columns in a linked analysis.

    Example:
        >>> from fabric_fl import Participant
        >>> with Participant.connect(".network/org4", trainer=NoData()) as me:  # doctest: +SKIP
        ...     me.run("default")
    """

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        """Raise DataError, because this organisation has no data with which to train in the task."""
        raise no_data_error(task)

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        """Raise DataError, because the organisation has no data to train on."""
        raise no_data_error(task)

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        """Raise DataError, because there are no held-out data. A validator then aggregates, but scores no updates."""
        raise no_data_error(task, "FL-DATA-HOLDOUT")

    def close(self) -> None:
        """Do nothing: this trainer holds no resources."""


def no_data_error(task: TrainingTask, code: str = "FL-DATA-TYPE") -> DataError:
    """Return the error for a task that needs data from an organisation without any."""
    return DataError(
        f"{task.id or 'this task'} needs data from each organisation, and none was given",
        code=code,
        remedy="Name the table: `--data FILE.csv`, or `me.train(task, data)` in a program.",
    )
