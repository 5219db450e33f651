"""Predict with a committed model, for single records, tables or arrays."""

from __future__ import annotations

import logging
import os
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob
from fabric_fl.data import DataSpec, ReadingOptions, TableError
from fabric_fl.data.schema import Category, Number, Schema
from fabric_fl.data.table import Table
from fabric_fl.learning.datasets.convert import Array, array_of
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.registry import kind_of, part_of
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)


def predict(
    task: TrainingTask, model: ModelBlob, record: Mapping[str, object], reading: ReadingOptions | None = None
) -> dict[str, float]:
    """Predict the target variable for one record, given as raw cell values by column header.

    Args:
        task: The task, with its schema.
        model: A model of this task.
        record: The record's values by column header.
        reading: The organisation's column headers, units and category labels, if they differ from the schema's.

    Returns:
        For a classifier, each class's probability by its name, such as `yes` and `no`. For a numeric target, one entry:
        the target's name and the predicted value in the schema's unit.

    Raises:
        DataError: The task has no schema, or the record does not fit it.
        ModelError: The model cannot be used here.
    """
    terms = _schema_for_prediction(task)
    try:
        table = terms.table_of(record, _required_columns(task, terms), reading)
    except TableError as error:
        raise DataError(error.message, code=error.code, remedy=error.remedy) from error
    outputs = part_of(task.kind, "outputs")(task, model, terms, table)
    return {name: float(values[0]) for name, values in outputs.items()}


def predict_table(
    task: TrainingTask,
    model: ModelBlob,
    data: Any,
    reading: ReadingOptions | None = None,
    usual: ReadingOptions | None = None,
) -> tuple[Table, dict[str, Array]]:
    """Predict the target variable for each record of a file, a DataFrame or a database cursor.

    Columns that the model does not read are ignored. Each column that the model reads must be present or be named in
    `reading.absent`, so that a misspelt header raises an error instead of counting as missing values.

    Args:
        task: The task, with its schema.
        model: A model of this task.
        data: New records; whether their target is known does not matter.
        reading: Options for reading this table.
        usual: The options for reading the organisation's other tables, applied to columns with the same headers.

    Returns:
        The records, and their predictions as in `predict`; NaN if a record lacks a value that the model needs, or has
        an invalid one. The returned table's `doubts` are warnings that name these values.

    Raises:
        DataError: The task has no schema, or the table does not fit it.
        ModelError: The model cannot be used here.
    """
    terms = _schema_for_prediction(task)
    outputs = part_of(task.kind, "outputs")
    from fabric_fl.data.reader import read_new_records

    try:
        schema, chosen = prediction_reading(task, data, reading, usual)
        table, unfit = read_new_records(data, schema, chosen)
    except TableError as error:
        raise DataError(error.message, code=error.code, remedy=error.remedy) from error
    complete = np.logical_and.reduce([table.given(name) for name in _required_columns(task, terms)], initial=True)
    complete = np.broadcast_to(complete, len(table)) & ~unfit
    answers = outputs(task, model, terms, table.take(complete))
    predictions = {name: np.full(len(table), np.nan) for name in answers}
    for name, values in answers.items():
        predictions[name][complete] = values
    return table, predictions


def takes_arrays(task: TrainingTask, records: Any) -> bool:
    """Return whether the `records` passed for prediction are raw feature arrays, and not a table with named columns."""
    is_table = isinstance(records, Mapping | str | os.PathLike) or hasattr(records, "fetchmany")
    return task.data is None and not is_table and bool(kind_of(task.kind).arrays)


def predict_arrays(task: TrainingTask, model: ModelBlob, features: Any, **options: Any) -> Array:
    """Return a model's outputs for features `[n, …]`, as its last layer gives them.

    Raises:
        DataError: The model does not take such features.
    """
    x = array_of(features, "features")
    try:
        outputs: Array = part_of(task.kind, "arrays")(task, model, x, **options)
    except (ValueError, TypeError, RuntimeError) as error:  # as numpy, Keras and PyTorch reject a shape
        raise DataError(
            f"the model does not take features of the shape {list(x.shape)} and the type {x.dtype}",
            code="FL-DATA-SHAPE",
            remedy="Pass one row for each example, as in training; a single example as `x[None]`.",
        ) from error
    return outputs


def prediction_reading(
    task: TrainingTask, data: Any, reading: ReadingOptions | None, usual: ReadingOptions | None
) -> tuple[Schema, ReadingOptions]:
    """Return the schema of the columns that a model needs for predictions, and the options for parsing them.

    `data` is the table to predict for, and `reading` has its parsing options. `usual`, the options for the
    organisation's other tables, supplies defaults.

    Raises:
        DataError: The task has no schema.
        TableError: The data are not a table, or too large.
    """
    schema, reads = _schema_for_prediction(task).prediction_schema, kind_of(task.kind).reads
    if reads:
        known = reads(task)
        others = [column.name for column in schema.columns if column.name not in known]
        schema = replace(schema, columns=tuple(column for column in schema.columns if column.name in known))
        reading, usual = (None if given is None else given.without(others) for given in (reading, usual))
    from fabric_fl.data.reader import with_earlier_options

    return schema, with_earlier_options(data, schema, reading, usual)


def in_input_form(data: Any, table: Table, predictions: Mapping[str, Array]) -> Any:
    """Return predictions as a DataFrame with the same rows as `data`, if `data` is a DataFrame; otherwise as a dict.

    The dict has a list for each output, and the row numbers under `row`. `table` is the parsed form of `data`; the
    warnings from parsing it are logged.
    """
    for doubt in table.doubts:
        warn(logger, "FL-WARN-TABLE", doubt)
    if not hasattr(data, "columns"):
        return {"row": table.rows.tolist(), **{name: values.tolist() for name, values in predictions.items()}}
    columns = {}
    for name, values in predictions.items():
        columns[name] = np.full(len(data), np.nan)
        columns[name][table.rows - 1] = values  # Empty rows were skipped.
    return type(data)(columns, index=data.index) if hasattr(data, "index") else type(data)(columns)


def _required_columns(task: TrainingTask, terms: DataSpec) -> Collection[str]:
    """Return the names of the columns in which a record must have a value for the task's model to predict."""
    needs = kind_of(task.kind).needs
    return needs(task) if needs else terms.needed


def terms_of_records(task: TrainingTask) -> DataSpec:
    """Return a task's `DataSpec`: its table schema, and how the columns are turned into model inputs.

    Raises:
        DataError: The task has no schema (FL-DATA-TYPE).
    """
    if task.data is None:
        raise DataError(
            "this task has no schema",
            code="FL-DATA-TYPE",
            remedy="Evaluate its model on arrays, or export it.",
        )
    return DataSpec.from_text(task.data)


def _schema_for_prediction(task: TrainingTask) -> DataSpec:
    """Return a task's table schema and preprocessing (`DataSpec`), for making predictions.

    Raise DataError if the task has no schema, or trains a reinforcement learning policy instead of a predictor.
    """
    terms = terms_of_records(task)
    if terms.policy is not None:
        raise DataError(
            "this task's model chooses actions, and does not predict anything about records",
            code="FL-DATA-TYPE",
            remedy="Ask it for an action: `me.decide(model, state)`, or `SavedModel.load(FILE).decide(state)`.",
        )
    return terms


def name_outputs(terms: DataSpec, answers: Array) -> dict[str, Array]:
    """Convert a neural network's outputs `[n, …]` to a dict of predictions, each an array `[n]`.

    A classifier gives probabilities by class name. A regression gives the target, by its name and in the schema's unit.
    """
    target = terms.schema.column(terms.schema.target)
    if isinstance(target, Number):
        center, scale = map(float, terms.scaling[target.name])
        return {target.name: answers[:, 0] * scale + center}
    if isinstance(target, Category):
        return {level.name: shares for level, shares in zip(target.levels, answers.T, strict=True)}
    yes = answers[:, -1]
    return {"yes": yes, "no": 1 - yes}
