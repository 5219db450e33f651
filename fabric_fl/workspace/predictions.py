"""Write a table of new records again with a model's predictions, for `models predict` and the web interface."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import numpy as np

from fabric_fl.aggregation import ModelBlob
from fabric_fl.data import ReadingOptions
from fabric_fl.data.formats.extended_table import ExtendedTable
from fabric_fl.data.reader import find_header
from fabric_fl.data.schema import Number
from fabric_fl.learning.models.prediction import predict_table, prediction_reading, terms_of_records
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.workspace.saved_data_options import SavedDataOptions


@dataclass(frozen=True)
class WrittenPredictions:
    """What a file of predictions holds.

    Attributes:
        records: The number of records.
        lacking: How many of them have no prediction.
        notes: Sentences on how the table was read.
    """

    records: int
    lacking: int
    notes: tuple[str, ...]

    def sentence(self, file: str, task: str, number: int) -> str:
        """Return what the named file holds, given the task and the number of its model."""
        text = f"{file} has the predictions of model {number} of {task} for {self.records} records."
        why = "lack a value that the model needs, or have one that does not fit"
        return f"{text} {self.lacking} of them {why}: their predictions are empty." if self.lacking else text


def usual_reading(private: Path | None, task: str) -> ReadingOptions | None:
    """Return how the organisation's table for a task was read, as the defaults for new records; None if unknown."""
    saved = None if private is None else SavedDataOptions.kept(private, task)
    return None if saved is None else saved.reading


def write_predictions(
    task: TrainingTask,
    model: ModelBlob,
    data: Path,
    target: Path,
    *,
    is_workbook: bool,
    reading: ReadingOptions | None = None,
    usual: ReadingOptions | None = None,
) -> WrittenPredictions:
    """Write the table `data` to `target`, with a further column for each of the model's outputs.

    Args:
        task: The task, with its schema.
        model: A model of this task.
        data: The table of new records.
        target: The file to write.
        is_workbook: Whether to write an .xlsx file, and not text.
        reading: Options for reading this table.
        usual: The options for reading the organisation's other tables, applied to columns with the same headers.

    Raises:
        DataError: The task has no schema, or the table does not fit it.
        ModelError: The model cannot be used here.
    """
    table, predictions = predict_table(task, model, data, reading, usual)
    schema, reading = prediction_reading(task, data, reading, usual)
    outcome = terms_of_records(task).schema.column(schema.target)
    columns = {
        f"{outcome.name}: {'predicted' if name == outcome.name else name}": values.tolist()
        for name, values in predictions.items()
    }
    decimals = outcome.decimals if isinstance(outcome, Number) else 0
    extended = ExtendedTable(*find_header(data, schema, reading), table, columns, decimals)
    if is_workbook:
        extended.write_workbook(target, "predictions")
    else:
        extended.write_text(target)
    lacking = int(np.isnan(np.array([*predictions.values()])).any(axis=0).sum())
    return WrittenPredictions(len(table), lacking, tuple(table.notes))
