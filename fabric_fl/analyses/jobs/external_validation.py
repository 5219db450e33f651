"""External validation: test a committed model on records with known outcomes that it was not trained on."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob, decode
from fabric_fl.analyses.regression.design_matrix import in_units
from fabric_fl.analyses.stats.discrimination import ValidationResult, validate_scores
from fabric_fl.data import DataSpec, ReadingOptions, TableError
from fabric_fl.data.reader import read_new_records, with_earlier_options
from fabric_fl.data.schema import Schema, YesNo
from fabric_fl.data.table import Table
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.models.model_file import can_predict
from fabric_fl.learning.models.prediction import predict_table, terms_of_records
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.trainer import TrainingTask


def can_be_checked(task: Mapping[str, Any]) -> bool:
    """Return whether a task's models can be validated on records, which requires a yes-no outcome."""
    if not can_predict(task):
        return False
    schema = DataSpec.from_text(task["data"]).schema
    return isinstance(schema.column(schema.target), YesNo)


def schema_to_check(task: TrainingTask) -> Schema:
    """Return the schema of a table for validating a task's model: the columns that it reads, and the outcome."""
    schema = DataSpec.from_text(task.data or "").schema
    reads = kind_of(task.kind).reads
    read = reads(task) if reads else [column.name for column in schema.features]
    wanted = {*read, schema.target, _time_of(task)}
    return replace(schema, columns=tuple(column for column in schema.columns if column.name in wanted), group=None)


def _time_of(task: TrainingTask) -> str | None:
    """Return the name of a Cox model's time column; None for other models."""
    return json.loads(task.architecture)["time"] if task.kind == "cox" else None


def check_model(
    task: TrainingTask,
    model: ModelBlob,
    data: Any,
    reading: ReadingOptions | None = None,
    usual: ReadingOptions | None = None,
) -> tuple[ValidationResult, tuple[str, ...]]:
    """Compare a model's predictions for the records of a table with their observed outcomes.

    Args:
        task: The model's task, which has the schema.
        model: A committed model of the task.
        data: A file or a DataFrame, with the columns that the model reads, and the outcome.
        reading: Options for reading this table.
        usual: The options with which the organisation read earlier tables. They fill gaps in `reading`.

    Returns:
        The validation result, and notes for the table's owner, such as how many incomplete records were excluded.

    Raises:
        DataError: The task's outcome is not yes or no, or the table does not fit the task.
        ModelError: The model makes no predictions for single records.
        StudyError: Too few records have one of the outcomes.
    """
    terms = terms_of_records(task)
    target = terms.schema.column(terms.schema.target)
    if not isinstance(target, YesNo):
        raise DataError(
            f"{target.name} is of the kind {target.kind}, but only models with a yes-no outcome can be checked",
            code="FL-CHECK-ANSWER",
            remedy="To see its prediction for each record, run `fabric-fl models predict TASK --data FILE --out "
            "predictions.csv`.",
        )
    timed = _time_of(task)
    try:
        table = _read_wanted_columns(terms.schema, schema_to_check(task), data, reading, usual)
    except TableError as error:
        raise DataError(error.message, code=error.code, remedy=error.remedy) from error
    predicted_records, predictions = predict_table(task, model, data, reading, usual)
    scores = np.full(len(table), np.nan)
    here = np.isin(table.rows, predicted_records.rows)
    scores[here] = predictions["hazard ratio" if timed else "yes"][np.isin(predicted_records.rows, table.rows)]
    is_complete = table.given(target.name) & ~np.isnan(scores)
    time = None
    if timed:
        is_complete &= table.given(timed)
        time = in_units(terms.schema.column(timed), table.values[timed])[is_complete]
    notes = list(table.notes)
    if left := int(np.count_nonzero(~is_complete)):
        notes.append(
            f"{left:,} of {len(table):,} records are excluded, because they lack a value or have one that does not fit."
        )
    return validate_scores(scores[is_complete], table.values[target.name][is_complete] > 0, time), tuple(notes)


def check_file(
    task: TrainingTask, model: bytes, data: Path, reading: ReadingOptions | None = None
) -> tuple[ValidationResult, tuple[str, ...]]:
    """Decode a committed model's bytes, and return the result of `check_model` for the table file `data`.

    The web interface calls this in a subprocess with limits on time and memory, so it passes the model as bytes and
    the table as a path. The other arguments and the errors are those of `check_model`.
    """
    blob = decode(model)
    assert isinstance(blob, ModelBlob)
    return check_model(task, blob, data, reading)


def _read_wanted_columns(
    whole: Schema, wanted: Schema, data: Any, reading: ReadingOptions | None, usual: ReadingOptions | None
) -> Table:
    """Read the columns of `wanted`, ignoring reading options for the other columns of the task's schema, `whole`."""
    others = {column.name for column in whole.file_columns} - {column.name for column in wanted.columns}
    reading, usual = (None if given is None else given.without(others) for given in (reading, usual))
    return read_new_records(data, wanted, with_earlier_options(data, wanted, reading, usual))[0]
