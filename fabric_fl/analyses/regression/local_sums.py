"""What an organisation adds up at home for a regression: sums over its own records, with a level of its own.

Patients of different hospitals die at different rates for many reasons. So each organisation finds the level (the
intercept) that fits its own records best, in each round and whatever the other coefficients are, and nobody else reads
it. That makes Σ (y - μ) = 0. With the weights w, and x̃ = x - Σ w·x / Σ w, the sums are A = Σ w·x̃·x̃ᵀ and
g = Σ x̃·(y - μ): those of the pooled records with a column for each organisation.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.regression.design_matrix import Float64, Predictors
from fabric_fl.analyses.regression.likelihood import COX, LINEAR, LOGISTIC, POISSON, partial, parts, score_residuals
from fabric_fl.analyses.regression.newton import LikelihoodSums
from fabric_fl.data.table import Table

_FURTHEST = 40.0  # from all predictions: the level of records that nearly all answer alike
_MOST = 2.0**55  # larger sums are not sent: everybody repeats the total of 32 organisations


@dataclass(frozen=True)
class Records:
    """An organisation's records as a regression reads them.

    Attributes:
        family: One of linear, logistic, poisson and cox.
        table: The records that take part.
        predictors: The columns of numbers that are left.
        answers: One each; 0 and 1 for no and yes.
        time: Until the event or the end of observation, or in which was counted.
        common: Whether all organisations have one level, which is then the first column.
        start: In a Cox model, the time after which each record is at risk; None if all are from time 0.
    """

    family: str
    table: Table
    predictors: Predictors
    answers: Float64
    time: Float64
    common: bool = False
    start: Float64 | None = None

    @property
    def tell(self) -> bool:
        """Return whether the sums hold anything: not where all answer alike, unless there is one level for all."""
        if not len(self.answers):
            return False
        if self.common or self.family == LINEAR:
            return True
        return bool(self.answers.any()) and not (self.family == LOGISTIC and bool(self.answers.all()))

    def stretches(self, scale: Float64) -> Iterator[tuple[slice, Float64]]:
        """Yield the columns of some records after the other, divided by `scale`.

        Without a common level the first record's values are taken off, so that a column that is the same for all is
        exactly 0.
        """
        first = 0.0 if self.common else self.predictors.matrix(self.table, slice(0, 1))[0]
        for rows in parts(len(self.table)):
            yield rows, (self.predictors.matrix(self.table, rows) - first) / scale

    def moments(self) -> tuple[Float64, Float64]:
        """Return the sum of each column, and of its squares."""
        total, squares = np.zeros(len(self.predictors)), np.zeros(len(self.predictors))
        for rows in parts(len(self.table)):
            x = self.predictors.matrix(self.table, rows)
            total += x.sum(axis=0)
            squares += (x * x).sum(axis=0)
        return total, squares


@dataclass(frozen=True)
class Fitted:
    """What is expected of an organisation's records at some coefficients.

    Attributes:
        ahead: The columns times their coefficients, `[records]`, as `stretches` has them.
        level: The own level, beside `ahead`.
        mean: The expected answers.
        weight: How much a record's prediction says about its answer.
    """

    ahead: Float64
    level: float
    mean: Float64
    weight: Float64

    @property
    def predicted(self) -> Float64:
        return self.ahead + self.level


def expected(records: Records, beta: Float64, scale: Float64) -> Fitted:
    """Return what these coefficients expect, with the level that fits best here."""
    ahead = np.concatenate([x @ beta for _, x in records.stretches(scale)] or [np.zeros(0)])
    y, offset = records.answers, np.log(records.time) if records.family == POISSON else np.zeros(len(ahead))
    level = 0.0 if records.common else own_level(records.family, ahead + offset, y)
    return Fitted(ahead, level, *mean_and_weight(records.family, ahead + level + offset))


def mean_and_weight(family: str, predicted: Float64) -> tuple[Float64, Float64]:
    """Return the expected outcomes for these linear predictors, and their derivatives."""
    if family == LINEAR:
        return predicted, np.ones(len(predicted))
    mean = np.exp(predicted) if family == POISSON else expit(predicted)
    return mean, mean if family == POISSON else mean * (1 - mean)


def expit(logits: Float64) -> Float64:
    """Return the risks that have these logits."""
    return np.asarray(0.5 * (1 + np.tanh(0.5 * logits)))


def own_level(family: str, ahead: Float64, answers: Float64) -> float:
    """Return the level at which as much is expected as was answered.

    Where all answer alike there is none. Then half an answer more of each kind is taken.

    Args:
        family: Of the regression.
        ahead: What is predicted without a level.
        answers: One each.
    """
    total, count = float(answers.sum()), len(answers)
    if family == LINEAR:
        return float(np.mean(answers - ahead))
    top = float(ahead.max())
    if family == POISSON:
        return math.log(total or 0.5) - top - math.log(float(np.exp(ahead - top).sum()))
    if total in (0, count):
        return math.log((total + 0.5) / (count - total + 0.5)) - float(ahead.mean())
    low, high = -top - _FURTHEST, _FURTHEST - float(ahead.min())
    level = min(max(math.log(total / (count - total)) - float(ahead.mean()), low), high)
    for _ in range(200):  # Newton's method between bounds that close in
        mean = expit(level + ahead)
        more = float((answers - mean).sum())
        low, high = (level, high) if more > 0 else (low, level)
        step = more / max(float((mean * (1 - mean)).sum()), 1e-300)
        if abs(step) < 1e-14 * (1 + abs(level)):
            break
        level = level + step if low < level + step < high else (low + high) / 2
    return level


def added_up(records: Records, beta: Float64, scale: Float64) -> LikelihoodSums:
    """Return an organisation's sums at these coefficients; zeros where they hold nothing."""
    columns = len(beta)
    nothing = LikelihoodSums(np.zeros((columns, columns)), np.zeros(columns), 0.0)
    if not records.tell:
        return nothing
    with np.errstate(all="ignore"), suppress(ArithmeticError, ValueError):  # of coefficients that have gone astray
        made = _partial(records, beta, scale) if records.family == COX else _generalised(records, beta, scale)
        numbers = np.concatenate([made.matrix.reshape(-1), made.slope, [made.likelihood]])
        if (np.abs(numbers) < _MOST).all():  # which no NaN is
            return made
    return replace(nothing, failed=1)


def _partial(records: Records, beta: Float64, scale: Float64) -> LikelihoodSums:
    x = np.concatenate([x for _, x in records.stretches(scale)])
    sums = partial(x, records.time, records.answers > 0, x @ beta, records.start)
    return LikelihoodSums(sums.information, sums.slope, sums.log_likelihood)


def _generalised(records: Records, beta: Float64, scale: Float64) -> LikelihoodSums:
    fitted, y = expected(records, beta, scale), records.answers
    center = _center(records, fitted, scale)
    matrix, slope = np.zeros((len(beta), len(beta))), np.zeros(len(beta))
    for rows, x in records.stretches(scale):
        apart = x - center
        matrix += (apart * fitted.weight[rows, np.newaxis]).T @ apart
        slope += apart.T @ (y[rows] - fitted.mean[rows])
    return LikelihoodSums(matrix, slope, log_likelihood(records, fitted))


def _center(records: Records, fitted: Fitted, scale: Float64) -> Float64:
    """Return the weighted mean of each column; 0 where all organisations have one level."""
    center = np.zeros(len(records.predictors))
    if not records.common:
        for rows, x in records.stretches(scale):
            center += fitted.weight[rows] @ x
        center /= fitted.weight.sum()
    return center


def log_likelihood(records: Records, fitted: Fitted) -> float:
    """Return the log-likelihood of the answers; of a linear regression half the sum of squares that is left."""
    y = records.answers
    if records.family == LINEAR:
        return -math.fsum(((y - fitted.mean) ** 2).tolist()) / 2
    if records.family == LOGISTIC:
        against = np.where(y > 0, -fitted.predicted, fitted.predicted)
        return -math.fsum(np.logaddexp(0.0, against).tolist())
    constant = math.fsum(math.lgamma(count + 1) for count in y.tolist())
    return math.fsum((y * (fitted.predicted + np.log(records.time)) - fitted.mean).tolist()) - constant


@dataclass(frozen=True)
class OwnFit:
    """An organisation's records at the final coefficients.

    Attributes:
        records: At least one.
        beta: The coefficients of the divided columns that are kept.
        scale: By what the columns are divided.
        inverse: A⁻¹.
    """

    records: Records
    beta: Float64
    scale: Float64
    inverse: Float64

    @cached_property
    def fitted(self) -> Fitted:
        """Return what is expected of each record; not in a Cox model."""
        return expected(self.records, self.beta, self.scale)

    @property
    def origin(self) -> Float64:
        """Return the divided columns that `Records.stretches` takes off."""
        first = self.records.predictors.matrix(self.records.table, slice(0, 1))[0] / self.scale
        return np.zeros_like(first) if self.records.common else first

    @property
    def intercept_variance(self) -> float:
        """Return the variance of the organisation's own intercept at the weighted mean of its columns."""
        return 0.0 if self.records.common or not self.records.tell else 1 / float(self.fitted.weight.sum())

    @cached_property
    def _mean(self) -> Float64:
        return _center(self.records, self.fitted, self.scale)

    def centred(self) -> Iterator[tuple[slice, Float64]]:
        """Yield the divided columns of some records after the other, less their weighted means."""
        return ((rows, x - self._mean) for rows, x in self.records.stretches(self.scale))

    def scores(self, directions: Float64) -> Float64:
        """Return each record's part of the slope g, times `directions`: `[records, directions]`."""
        records = self.records
        if not records.tell:
            return np.zeros((len(records.answers), directions.shape[1]))
        if records.family == COX:
            x = np.concatenate([x for _, x in records.stretches(self.scale)])
            return score_residuals(x, records.time, records.answers > 0, x @ self.beta, records.start) @ directions
        residuals = records.answers - self.fitted.mean
        return np.concatenate([x @ directions * residuals[rows, np.newaxis] for rows, x in self.centred()])


@dataclass(frozen=True)
class Checks:
    """What the last round opens.

    Attributes:
        robust: For each row that people read the sum of squares of what each person moves it by, in standard errors.
        pearson: Σ (y - μ)² / variance.
        level: The own level times the records.
        link: For the link test, the square of the prediction as one more column: its part of A, and of g.
    """

    robust: Float64
    pearson: float
    level: float
    link: Float64


def checked(records: Records, beta: Float64, scale: Float64, inverse: Float64, rows_told: Float64) -> Checks:
    """Return an organisation's checks at the final coefficients.

    Args:
        records: Its records.
        beta: The coefficients.
        scale: By what the columns are divided.
        inverse: A⁻¹.
        rows_told: What leads from coefficients to the rows that people read, in their standard errors,
            `[rows, columns]`.
    """
    columns, total = len(beta), len(records.answers)
    link = np.zeros(columns + 2)
    nothing = Checks(np.zeros(len(rows_told)), 0.0, 0.0, link)
    if not total:
        return nothing
    to_rows = inverse @ rows_told.T
    if records.family == COX:
        if not records.tell:
            return nothing
        x = np.concatenate([x for _, x in records.stretches(scale)])
        ahead = x @ beta
        residuals = score_residuals(x, records.time, records.answers > 0, ahead, records.start)
        square = (ahead - ahead.mean()) ** 2
        sums = partial(np.column_stack([x, square]), records.time, records.answers > 0, ahead, records.start)
        link = np.append(sums.information[-1], sums.slope[-1])
        return Checks(_squares(records.table, residuals @ to_rows), 0.0, 0.0, link)
    fitted = expected(records, beta, scale)
    first = 0.0 if records.common else records.predictors.matrix(records.table, slice(0, 1))[0] / scale
    level = total * (fitted.level - float(np.sum(first * beta)))
    if not records.tell:
        return Checks(nothing.robust, 0.0, level, link)
    left = records.answers - fitted.mean
    center = _center(records, fitted, scale)
    square = fitted.predicted**2
    square_center = 0.0 if records.common else float(fitted.weight @ square / fitted.weight.sum())
    moved = []
    for rows, x in records.stretches(scale):
        apart, more = x - center, square[rows] - square_center
        moved.append((apart * left[rows, np.newaxis]) @ to_rows)
        weighed = fitted.weight[rows] * more
        link += np.concatenate([weighed @ apart, [weighed @ more, left[rows] @ more]])
    sure = fitted.weight <= 0  # beyond what float64 tells from certain
    pearson = math.fsum((left**2 / np.where(sure, 1.0, fitted.weight)).tolist())
    return Checks(_squares(records.table, np.concatenate(moved)), pearson, level, link)


def _squares(table: Table, moved: Float64) -> Float64:
    """Return the sums of squares of what each person moves, who may have several records, `[rows]`."""
    if table.groups is not None:
        moved = by_person(table.by_group(), moved)
    return np.asarray((moved**2).sum(axis=0))


def by_person(people: npt.NDArray[np.int64], values: Float64) -> Float64:
    """Return the sums of each person's records, `[people, columns]`.

    Args:
        people: For each record, the number of its person; see `Table.by_group`.
        values: `[records, columns]`.
    """
    sums = np.zeros((people.max(initial=-1) + 1, values.shape[1]))
    for place, column in enumerate(values.T):
        sums[:, place] = np.bincount(people, weights=column)
    return sums
