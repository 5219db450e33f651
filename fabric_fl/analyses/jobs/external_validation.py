"""A committed model on records whose answer is known: does it hold for patients of whom it has not learnt?"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob, decode
from fabric_fl.analyses.regression.design_matrix import in_units
from fabric_fl.analyses.stats.discrimination import Checked, checked
from fabric_fl.data import DataSpec, ReadingOptions, TableError
from fabric_fl.data.reader import read_new_records, reading_as_usual
from fabric_fl.data.schema import Schema, YesNo
from fabric_fl.data.table import Table
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.models.model_file import predicts
from fabric_fl.learning.models.prediction import predict_table, terms_of_records
from fabric_fl.learning.registry import imported, kind_of
from fabric_fl.learning.trainer import TrainingTask


def can_be_checked(task: Mapping[str, Any]) -> bool:
    """Return whether a task's models can be checked on records: they answer yes or no."""
    if not predicts(task):
        return False
    schema = DataSpec.from_text(task["data"]).schema
    return isinstance(schema.column(schema.target), YesNo)


def schema_to_check(task: TrainingTask) -> Schema:
    """Return the columns that a table needs by which a task's model is checked: what it reads, and the answer."""
    schema = DataSpec.from_text(task.data or "").schema
    reads = kind_of(task.kind).reads
    read = imported(reads)(task) if reads else [column.name for column in schema.features]
    wanted = {*read, schema.target, _time_of(task)}
    return replace(schema, columns=tuple(column for column in schema.columns if column.name in wanted), group=None)


def _time_of(task: TrainingTask) -> str | None:
    """Return the column with the time until the answer; None of a model that does not rank by it."""
    return json.loads(task.architecture)["time"] if task.kind == "cox" else None


def check_model(
    task: TrainingTask,
    model: ModelBlob,
    data: Any,
    reading: ReadingOptions | None = None,
    usual: ReadingOptions | None = None,
) -> tuple[Checked, tuple[str, ...]]:
    """Compare what a model says of each record of a table with the answer that stands there.

    Args:
        task: Which has the schema.
        model: Of this task.
        data: A file or a DataFrame, with the columns that the model reads, and the answer.
        reading: What the table leaves open.
        usual: How the organisation's other tables are read, as far as this one has the same headers.

    Returns:
        What came out, and what the table's owner should know.

    Raises:
        DataError: The task is about no yes or no, or the table does not fit it.
        ModelError: The model says nothing of single records.
        StudyError: There are too few records of one answer.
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
        table = _with_answers(terms.schema, schema_to_check(task), data, reading, usual)
    except TableError as error:
        raise DataError(error.message, code=error.code, remedy=error.remedy) from error
    told, predictions = predict_table(task, model, data, reading, usual)
    scores = np.full(len(table), np.nan)
    here = np.isin(table.rows, told.rows)
    scores[here] = predictions["hazard ratio" if timed else "yes"][np.isin(told.rows, table.rows)]
    whole = table.given(target.name) & ~np.isnan(scores)
    time = None
    if timed:
        whole &= table.given(timed)
        time = in_units(terms.schema.column(timed), table.values[timed])[whole]
    notes = list(table.notes)
    if left := int(np.count_nonzero(~whole)):
        notes.append(
            f"{left:,} of {len(table):,} records are excluded, because they lack a value or have one that does not fit."
        )
    return checked(scores[whole], table.values[target.name][whole] > 0, time), tuple(notes)


def check_file(
    task: TrainingTask, model: bytes, data: Path, reading: ReadingOptions | None = None
) -> tuple[Checked, tuple[str, ...]]:
    """Return the same of a file, for a process of its own.

    Args:
        task: Which has the schema.
        model: A committed model's bytes.
        data: The file.
        reading: What the table leaves open.

    Raises:
        As `check_model`.
    """
    blob = decode(model)
    assert isinstance(blob, ModelBlob)
    return check_model(task, blob, data, reading)


def _with_answers(
    whole: Schema, wanted: Schema, data: Any, reading: ReadingOptions | None, usual: ReadingOptions | None
) -> Table:
    """Return a table with some of the schema's columns alone."""
    others = {column.name for column in whole.of_files} - {column.name for column in wanted.columns}
    reading, usual = (None if given is None else given.without(others) for given in (reading, usual))
    return read_new_records(data, wanted, reading_as_usual(data, wanted, reading, usual))[0]
