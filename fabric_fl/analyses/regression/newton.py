"""How a regression goes on from one committed model to the next: Newton's method with half steps.

Nothing but the committed model decides, so everybody writes the same course into the next one, bit by bit. Each
operation is elementwise float64 in a fixed order. Sums are those of `math.fsum`, and logarithms those of `decimal`.

References:
    Greenland and Mansournia 2015, Penalization, bias reduction, and default priors in logistic and related categorical
        and survival regressions: the prior log-F(1,1).
"""

from __future__ import annotations

import math
from dataclasses import dataclass, fields, replace
from decimal import Decimal, localcontext
from typing import Any

import numpy as np

from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.stats.sweep import sweep

COUNTS, FIRST, FIT, CHECKS, AGAIN, STOPPED = range(6)
"""What a round opens: counts; the sums without any column; those of a further point; checks. AGAIN repeats the last
ones, and STOPPED opens nothing, because there will be no table."""

MATRICES = 9
"""A study opens so many at most: each one tells more of single people."""
ROUNDS = MATRICES + 2
SETTLED = 1e-5
"""By so many standard errors the last step moves the coefficients at most."""

_FALLEN = 1e-8  # of the log-likelihood, for each record: less is rounding
_DIGITS = 30


@dataclass(frozen=True)
class NewtonState:
    """Where a study stands, and at which coefficients a round adds up: at `good` + `step` / 2^`halved`.

    Attributes:
        phase: What the round opens.
        matrices: How many were opened with this round.
        records: How many take part.
        answers: The sum of their answers; of a linear regression of scaled ones.
        squares: The sum of their squares; of rates the time in which was counted.
        several: How many people have several records, in threes.
        best: The log-likelihood at `good`, with prior and penalty.
        null: The log-likelihood without any column.
        halved: How often the step was halved.
        moved: By how many standard errors the last whole step moves the coefficients.
        why: What became of each column of numbers; see `column_selection.py`.
        about: More of that.
        sizes: How many people have it, in threes.
        apart: Whether all who have it answer alike, or all who do not.
        held: Whether the prior holds its coefficient.
        yes: How many who have it answer yes, in threes.
        no: How many answer no.
        mean: Of the column.
        deviation: Of the column, by which it is divided after the first sums.
        good: Coefficients of the divided columns.
        step: To the next ones.
        missing: How many records were left out, in threes: for lack of a value, by column of the table; because their
            organisation has too few others; and in all.
        unknown: In how many records that take part it is not known, by column of the table, in threes.
    """

    phase: float
    matrices: float
    records: float
    answers: float
    squares: float
    several: float
    best: float
    null: float
    halved: float
    moved: float
    why: Float64
    about: Float64
    sizes: Float64
    apart: Float64
    held: Float64
    yes: Float64
    no: Float64
    mean: Float64
    deviation: Float64
    good: Float64
    step: Float64
    missing: Float64
    unknown: Float64

    @classmethod
    def start(cls, columns: int, of_table: int) -> NewtonState:
        """Return the course before anything was counted.

        Args:
            columns: Columns of numbers.
            of_table: Columns of the table.
        """
        lengths = {"missing": of_table + 2, "unknown": of_table}
        values: dict[str, Any] = dict.fromkeys(_SCALARS, 0.0)
        return cls(**values | {name: np.zeros(lengths.get(name, columns)) for name in _ARRAYS})

    def numbers(self) -> Float64:
        """Return it as one list of numbers."""
        scalars = np.array([getattr(self, name) for name in _SCALARS])
        arrays: list[Float64] = [getattr(self, name) for name in _ARRAYS]
        whole: Float64 = np.concatenate([scalars, *arrays])
        return whole

    def read(self, numbers: Float64) -> NewtonState:
        """Return the course that such a list describes, with as many columns as this one."""
        values: dict[str, Any] = dict(zip(_SCALARS, numbers.tolist(), strict=False))
        ends = np.cumsum([len(_SCALARS), *(len(getattr(self, name)) for name in _ARRAYS)])
        return NewtonState(**values | dict(zip(_ARRAYS, np.split(numbers, ends)[1:], strict=False)))

    @property
    def point(self) -> Float64:
        """Return the coefficients at which the round adds up."""
        return self.good + self.step * float(0.5**self.halved)

    @property
    def scale(self) -> Float64:
        """Return by what the columns are divided in this round's sums."""
        return self.deviation if self.matrices > 1 else np.ones_like(self.deviation)

    @property
    def settled(self) -> bool:
        """Return whether the coefficients are final."""
        return self.phase in (CHECKS, AGAIN)


_SCALARS = tuple(field.name for field in fields(NewtonState) if field.type == "float")
_ARRAYS = tuple(field.name for field in fields(NewtonState) if field.type != "float")


@dataclass(frozen=True)
class LikelihoodSums:
    """What all organisations add up to at a point.

    Attributes:
        matrix: A, `[columns, columns]`.
        slope: g, `[columns]`.
        likelihood: The log-likelihood.
        failed: How many organisations could not add up.
    """

    matrix: Float64
    slope: Float64
    likelihood: float
    failed: int = 0

    def divided(self, scale: Float64) -> LikelihoodSums:
        """Return the sums of columns that are divided by `scale`."""
        return replace(self, matrix=self.matrix / scale[:, np.newaxis] / scale, slope=self.slope / scale)

    def drawn(self, course: NewtonState, penalty: float, first: int) -> LikelihoodSums:
        """Return the sums with prior and penalty.

        Args:
            course: Where the sums were added up.
            penalty: Of ridge regression.
            first: The first column that it draws to 0; the common level is none.
        """
        matrix, slope, likelihood = self.matrix.copy(), self.slope.copy(), [self.likelihood]
        point = course.point
        if penalty:
            for column in range(first, len(slope)):
                matrix[column, column] += penalty
                slope[column] -= penalty * point[column]
                likelihood.append(-penalty / 2 * float(point[column]) ** 2)
        with localcontext() as context:
            context.prec = _DIGITS
            for column in np.flatnonzero(course.held).tolist():
                scale = float(course.deviation[column])
                value = Decimal(float(point[column]) / scale)
                more = 1 + value.exp()
                share = float(1 - 1 / more)
                likelihood.append(float(value / 2 - more.ln()))
                slope[column] += (0.5 - share) / scale
                matrix[column, column] += share * (1 - share) / scale / scale
        return LikelihoodSums(matrix, slope, math.fsum(likelihood), self.failed)


def following(course: NewtonState, opened: LikelihoodSums, *, one_step: bool) -> NewtonState:
    """Return where the next round adds up.

    Args:
        course: Of this round.
        opened: Its sums, of divided columns, with prior and penalty.
        one_step: Whether one step leads to the end, as in a linear regression.
    """
    if opened.failed or opened.likelihood < course.best - _FALLEN * course.records:
        return _ended(replace(course, phase=FIT, halved=course.halved + 1))
    _, step, _, _ = sweep(opened.matrix, opened.slope, 0.0)
    moved = math.sqrt(max(0.0, math.fsum((opened.slope * step).tolist())))
    here = replace(course, phase=FIT, best=opened.likelihood, halved=0.0, moved=moved)
    if one_step or moved <= SETTLED:
        return replace(here, phase=CHECKS, good=course.point + step, step=np.zeros_like(step))
    return _ended(replace(here, good=course.point, step=step))


def _ended(course: NewtonState) -> NewtonState:
    """Return the next point, or the end where no further matrix may be opened."""
    if course.matrices >= MATRICES:
        return replace(course, phase=STOPPED)
    return replace(course, matrices=course.matrices + 1)


def logarithm(value: float) -> float:
    """Return the natural logarithm, the same on every machine."""
    with localcontext() as context:
        context.prec = _DIGITS
        return float(Decimal(value).ln())
