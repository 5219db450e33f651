"""The trainer and the report of a task that computes the common count, mean and deviation of columns.

In the first round, each organisation only says which columns it fills, and in which enough values differ from the
commonest one. The totals follow in the second round, and only of the columns for which enough organisations say both.
So the totals of a withheld column never leave an organisation.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from fractions import Fraction
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.analyses import encoding
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.stats.min_cell_size import are_enough, size_flags
from fabric_fl.learning.columns.own_totals import OwnTotals
from fabric_fl.learning.columns.plan import ROUNDS, TOTALS, WIDTH, ColumnPlan
from fabric_fl.learning.columns.values import FRACTION_BITS
from fabric_fl.learning.errors import DataError, ModelError
from fabric_fl.learning.privacy.keys import secret_bytes
from fabric_fl.learning.trainer import Trainer, TrainingTask, TrainResult

_FLAG_BITS = 8
"""The first total of a column packs three counts of organisations: those that fill it, and the two `size_flags`."""


class ColumnsTrainer:
    """A trainer whose update carries the totals of an organisation's columns.

    Args:
        trainer: The `OwnTotals` that `Participant.column_statistics` has made. Any other cannot take part.
        private: The organisation's private folder.
    """

    def __init__(self, trainer: Trainer, private: Path) -> None:
        self._trainer, self._private = trainer, private

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        """Raise an error unless the organisation has given its columns, and the totals of all can be added exactly."""
        self._own(task)
        if ColumnPlan.from_text(task.architecture).organisations > encoding.MAX_ORGANISATIONS:
            raise ModelError(
                f"totals are exact for up to {encoding.MAX_ORGANISATIONS} organisations, and {task.id} has more",
                code="FL-MODEL-OPTION",
                remedy="Name fewer as `organisations`, under another ID.",
            )

    def num_examples(self, _task: TrainingTask) -> int:
        """Return 1, so that all updates have the same weight."""
        return 1

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        """Return the update that makes the digits of this round's totals the next model."""
        plan, own = ColumnPlan.from_text(task.architecture), self._own(task).totals()
        agreed = [0] * len(own) if task.round < ROUNDS else [column[0] for column in _combined(plan, model)[0]]
        totals: list[int] = []
        for counts, column in zip(agreed, own, strict=True):
            flags = (int(column.values > 0), *size_flags(column.uncommon, plan.least))
            totals.append(sum(flag << _FLAG_BITS * place for place, flag in enumerate(flags)))
            totals += (column.values, column.total, column.squares) if _is_published(plan, counts) else (0, 0, 0)
        totals.append(task.round)
        secret = secret_bytes(self._private, seed, (WIDTH - 1) * len(totals)).reshape(len(totals), -1)
        (name,) = model.tensors.names
        digits = encoding.digits(np.array(totals, object), WIDTH, secret)
        return TrainResult(Tensors({name: model.tensors[name].astype(np.float64) - digits}), 1)

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        """Return no metrics, because no records are held out."""
        return {}

    def close(self) -> None:
        """Do nothing, because this trainer holds no resources."""

    def _own(self, task: TrainingTask) -> OwnTotals:
        if not isinstance(self._trainer, OwnTotals):
            raise DataError(
                f"{task.id} computes statistics of columns, and was given none",
                code="FL-DATA-TYPE",
                remedy=f"Take part from a program, with `me.column_statistics({task.id!r}, data)`.",
            )
        return self._trainer


def columns_report(task: TrainingTask, model: ModelBlob) -> Report:
    """Return each column's count, mean and deviation; None for the last two if the column is withheld.

    Raises:
        StudyError: The totals have not been committed yet (FL-MODEL-EMPTY).
    """
    plan = ColumnPlan.from_text(task.architecture)
    totals, number = _combined(plan, model)
    if number < ROUNDS:
        raise StudyError(
            f"{task.id} has no statistics yet", code="FL-MODEL-EMPTY", remedy="Wait until its second round has ended."
        )
    records = [_statistics(name, *column) for name, column in zip(plan.columns, totals, strict=True)]
    lines = [
        (row["column"], str(row["organisations"]), f"{row['count']:,}", f"{row['mean']:.6g}", f"{row['deviation']:.6g}")
        if row["count"]
        else (row["column"], str(row["organisations"]), "withheld", "-", "-")
        for row in records
    ]
    notes = []
    if any(row["organisations"] < plan.organisations for row in records):
        notes.append(f"An organisation adds to a column only if it has at least {plan.least} values in it.")
    if plan.is_masked and not all(row["count"] for row in records):
        notes.append(plan.withholding)
    title = f"The columns of {plan.organisations} organisations together."
    return Report(title, ("column", "organisations", "count", "mean", "deviation"), lines, records, notes=tuple(notes))


def _combined(plan: ColumnPlan, model: ModelBlob) -> tuple[Sequence[Sequence[int]], int]:
    """Return each column's totals over all organisations, and the number of the round that has added them."""
    if model.tensors.size != plan.size or plan.organisations < 1:
        raise ModelError("the model does not have the totals of its columns", code="FL-MODEL-SHAPE")
    totals = encoding.totals(model.tensors.flat(), plan.organisations, WIDTH)
    return totals[:-1].reshape(-1, TOTALS).tolist(), totals[-1] // plan.organisations


def _unpacked(counts: int) -> list[int]:
    return [(counts >> _FLAG_BITS * place) % (1 << _FLAG_BITS) for place in range(3)]


def _is_published(plan: ColumnPlan, counts: int) -> bool:
    """Return whether a column's totals are sent. As in an analysis, they must not single out a few people."""
    filling, some, many = _unpacked(counts)
    return filling >= plan.fewest and (not plan.is_masked or bool(are_enough(some, many)))


def _statistics(name: str, counts: int, count: int, total: int, squares: int) -> dict[str, Any]:
    organisations = _unpacked(counts)[0]
    row = {"column": name, "organisations": organisations, "count": max(count, 0), "mean": None, "deviation": None}
    if count < 1:
        return row
    unit = count << FRACTION_BITS
    variance = Fraction(max(0, count * squares - total * total), unit * unit)
    return row | {"mean": total / unit, "deviation": math.sqrt(variance)}
