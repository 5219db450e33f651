"""Compute one organisation's score and information matrix for a regression step, with its own intercept fitted.

Patients of different hospitals die at different rates for many reasons. So in each round, each organisation finds the
intercept that fits its records best at the current coefficients, and does not publish it. That makes Σ (y - μ) = 0.
With the weights w, and x̃ = x - Σ w·x / Σ w, the information is A = Σ w·x̃·x̃ᵀ and the score g = Σ x̃·(y - μ). They
equal those of the pooled records with an indicator for each organisation.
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
from fabric_fl.analyses.regression.likelihood import (
    COX,
    LINEAR,
    LOGISTIC,
    POISSON,
    chunk_slices,
    cox_sums,
    score_residuals,
)
from fabric_fl.analyses.regression.newton import LikelihoodSums
from fabric_fl.data.table import Table

_MAX_LOGIT = 40.0  # bounds the search for an intercept if nearly all outcomes are the same
_MAX_SUM = 2.0**55  # Larger sums are not sent, so that the total of 32 organisations still fits the encoding.


@dataclass(frozen=True)
class Records:
    """An organisation's records, prepared for a regression.

    Attributes:
        family: One of linear, logistic, poisson and cox.
        table: The included records.
        predictors: The kept predictors.
        outcomes: Outcome of each record; 0 and 1 for no and yes.
        time: Time until the event or censoring, or the exposure time of a count.
        common: Whether all organisations share one intercept, which is then the first predictor.
        start: In a Cox model, the time after which each record is at risk; None if all are from time 0.
    """

    family: str
    table: Table
    predictors: Predictors
    outcomes: Float64
    time: Float64
    common: bool = False
    start: Float64 | None = None

    @property
    def is_informative(self) -> bool:
        """Return whether these records affect the fit.

        If the organisation has its own intercept, its records have no effect when none has an event, or in a logistic
        regression when all have one.
        """
        if not len(self.outcomes):
            return False
        if self.common or self.family == LINEAR:
            return True
        return bool(self.outcomes.any()) and not (self.family == LOGISTIC and bool(self.outcomes.all()))

    def chunks(self, scale: Float64) -> Iterator[tuple[slice, Float64]]:
        """Yield the design matrix in chunks, divided by `scale`, each with its slice of the records.

        Without a common intercept, the first record's values are subtracted, so that a constant predictor is exactly 0.
        """
        first = 0.0 if self.common else self.predictors.matrix(self.table, slice(0, 1))[0]
        for rows in chunk_slices(len(self.table)):
            yield rows, (self.predictors.matrix(self.table, rows) - first) / scale

    def moments(self) -> tuple[Float64, Float64]:
        """Return the sum of each column, and of its squares."""
        total, squares = np.zeros(len(self.predictors)), np.zeros(len(self.predictors))
        for rows in chunk_slices(len(self.table)):
            x = self.predictors.matrix(self.table, rows)
            total += x.sum(axis=0)
            squares += (x * x).sum(axis=0)
        return total, squares


@dataclass(frozen=True)
class Fitted:
    """The fitted values of an organisation's records at given coefficients.

    Attributes:
        linear: Linear predictor without intercept, from the predictors of `Records.chunks`, `[records]`.
        intercept: The organisation's intercept, to be added to `linear`.
        mean: Expected outcome of each record.
        weight: IRLS weight of each record.
    """

    linear: Float64
    intercept: float
    mean: Float64
    weight: Float64

    @property
    def predicted(self) -> Float64:
        """Return each record's linear predictor, including the intercept but not any offset."""
        return self.linear + self.intercept


def fitted_values(records: Records, beta: Float64, scale: Float64) -> Fitted:
    """Return the fitted values at these coefficients.

    The intercept is the one that best fits these records, unless `beta` has one for all organisations.
    """
    linear = np.concatenate([x @ beta for _, x in records.chunks(scale)] or [np.zeros(0)])
    y, offset = records.outcomes, np.log(records.time) if records.family == POISSON else np.zeros(len(linear))
    intercept = 0.0 if records.common else local_intercept(records.family, linear + offset, y)
    return Fitted(linear, intercept, *mean_and_weight(records.family, linear + intercept + offset))


def mean_and_weight(family: str, predicted: Float64) -> tuple[Float64, Float64]:
    """Return the expected outcomes for these linear predictors, and their derivatives."""
    if family == LINEAR:
        return predicted, np.ones(len(predicted))
    mean = np.exp(predicted) if family == POISSON else expit(predicted)
    return mean, mean if family == POISSON else mean * (1 - mean)


def expit(logits: Float64) -> Float64:
    """Return the logistic function of the logits, which converts log-odds to probabilities."""
    return np.asarray(0.5 * (1 + np.tanh(0.5 * logits)))


def local_intercept(family: str, linear: Float64, outcomes: Float64) -> float:
    """Return the intercept at which the expected outcomes add up to the observed ones.

    If all outcomes are the same, there is no finite solution, so half an outcome of each kind is added.

    Args:
        family: Linear, logistic or Poisson.
        linear: Linear predictor of each record, without intercept.
        outcomes: Outcome of each record.
    """
    total, count = float(outcomes.sum()), len(outcomes)
    if family == LINEAR:
        return float(np.mean(outcomes - linear))
    top = float(linear.max())
    if family == POISSON:
        return math.log(total or 0.5) - top - math.log(float(np.exp(linear - top).sum()))
    if total in (0, count):
        return math.log((total + 0.5) / (count - total + 0.5)) - float(linear.mean())
    low, high = -top - _MAX_LOGIT, _MAX_LOGIT - float(linear.min())
    intercept = min(max(math.log(total / (count - total)) - float(linear.mean()), low), high)
    for _ in range(200):  # Newton's method, safeguarded by bisection
        mean = expit(intercept + linear)
        score = float((outcomes - mean).sum())
        low, high = (intercept, high) if score > 0 else (low, intercept)
        step = score / max(float((mean * (1 - mean)).sum()), 1e-300)
        if abs(step) < 1e-14 * (1 + abs(intercept)):
            break
        intercept = intercept + step if low < intercept + step < high else (low + high) / 2
    return intercept


def local_likelihood_sums(records: Records, beta: Float64, scale: Float64) -> LikelihoodSums:
    """Return an organisation's likelihood sums at these coefficients; zeros if its records do not affect the fit."""
    columns = len(beta)
    zeros = LikelihoodSums(np.zeros((columns, columns)), np.zeros(columns), 0.0)
    if not records.is_informative:
        return zeros
    with np.errstate(all="ignore"), suppress(ArithmeticError, ValueError):  # Diverging coefficients can overflow.
        sums = _cox_sums(records, beta, scale) if records.family == COX else _glm_sums(records, beta, scale)
        numbers = np.concatenate([sums.matrix.reshape(-1), sums.score, [sums.likelihood]])
        if (np.abs(numbers) < _MAX_SUM).all():  # also false for NaN
            return sums
    return replace(zeros, failed=1)


def _cox_sums(records: Records, beta: Float64, scale: Float64) -> LikelihoodSums:
    """Return the information matrix, score and partial log-likelihood of a Cox model on an organisation's records."""
    x = np.concatenate([x for _, x in records.chunks(scale)])
    sums = cox_sums(x, records.time, records.outcomes > 0, x @ beta, records.start)
    return LikelihoodSums(sums.information, sums.score, sums.log_likelihood)


def _glm_sums(records: Records, beta: Float64, scale: Float64) -> LikelihoodSums:
    """Return a GLM's information matrix, score and log-likelihood, with any local intercept profiled out."""
    fitted, y = fitted_values(records, beta, scale), records.outcomes
    center = _center(records, fitted, scale)
    matrix, score = np.zeros((len(beta), len(beta))), np.zeros(len(beta))
    for rows, x in records.chunks(scale):
        centred = x - center
        matrix += (centred * fitted.weight[rows, np.newaxis]).T @ centred
        score += centred.T @ (y[rows] - fitted.mean[rows])
    return LikelihoodSums(matrix, score, log_likelihood(records, fitted))


def _center(records: Records, fitted: Fitted, scale: Float64) -> Float64:
    """Return the IRLS-weighted mean of each scaled predictor; zeros if all organisations share one intercept."""
    center = np.zeros(len(records.predictors))
    if not records.common:
        for rows, x in records.chunks(scale):
            center += fitted.weight[rows] @ x
        center /= fitted.weight.sum()
    return center


def log_likelihood(records: Records, fitted: Fitted) -> float:
    """Return the log-likelihood of the outcomes; for a linear regression, minus half the residual sum of squares."""
    y = records.outcomes
    if records.family == LINEAR:
        return -math.fsum(((y - fitted.mean) ** 2).tolist()) / 2
    if records.family == LOGISTIC:
        against = np.where(y > 0, -fitted.predicted, fitted.predicted)
        return -math.fsum(np.logaddexp(0.0, against).tolist())
    constant = math.fsum(math.lgamma(count + 1) for count in y.tolist())
    return math.fsum((y * (fitted.predicted + np.log(records.time)) - fitted.mean).tolist()) - constant


@dataclass(frozen=True)
class OwnFit:
    """A converged regression applied to one organisation's records, which gives fitted values and score vectors.

    Attributes:
        records: The organisation's records; at least one.
        beta: Coefficients of the kept predictors, on the standardised scale.
        scale: Divisor that standardises each predictor.
        inverse: Inverse information matrix A⁻¹.
    """

    records: Records
    beta: Float64
    scale: Float64
    inverse: Float64

    @cached_property
    def fitted(self) -> Fitted:
        """Return the fitted value of each record. Not for a Cox model."""
        return fitted_values(self.records, self.beta, self.scale)

    @property
    def origin(self) -> Float64:
        """Return the scaled predictors of the first record, which are subtracted from every row of the design matrix.

        The result is all zeros if the organisations share one intercept; see `Records.chunks`.
        """
        first: Float64 = self.records.predictors.matrix(self.records.table, slice(0, 1))[0] / self.scale
        return np.zeros_like(first) if self.records.common else first

    @property
    def intercept_variance(self) -> float:
        """Return the variance of the organisation's own intercept at the weighted mean of its columns."""
        return 0.0 if self.records.common or not self.records.is_informative else 1 / float(self.fitted.weight.sum())

    @cached_property
    def _mean(self) -> Float64:
        """Return the IRLS-weighted mean of each scaled predictor; zeros if all organisations share one intercept."""
        return _center(self.records, self.fitted, self.scale)

    def centred(self) -> Iterator[tuple[slice, Float64]]:
        """Yield (slice of records, design matrix rows) in chunks, with each predictor scaled and centred.

        A predictor is centred on its IRLS-weighted mean in this organisation, unless all organisations share one
        intercept.
        """
        return ((rows, x - self._mean) for rows, x in self.records.chunks(self.scale))

    def scores(self, directions: Float64) -> Float64:
        """Return each record's score vector (its term of the log-likelihood's gradient) times the matrix `directions`.

        `directions` has the shape `[predictors, k]`, and the result `[records, k]`.
        """
        records = self.records
        if not records.is_informative:
            return np.zeros((len(records.outcomes), directions.shape[1]))
        if records.family == COX:
            x = np.concatenate([x for _, x in records.chunks(self.scale)])
            scores = score_residuals(x, records.time, records.outcomes > 0, x @ self.beta, records.start)
            return np.asarray(scores @ directions)
        residuals = records.outcomes - self.fitted.mean
        return np.concatenate([x @ directions * residuals[rows, np.newaxis] for rows, x in self.centred()])


@dataclass(frozen=True)
class Checks:
    """The last round's totals for robust standard errors, dispersion, the mean intercept and the link test.

    Attributes:
        robust: Per row of the results table, the sum of each person's squared influence on its estimate. Influences are
            measured in model-based standard errors.
        pearson: Pearson's statistic, Σ (y - μ)² / variance.
        intercept_sum: The organisation's intercept times its number of records.
        link: The entries of the information matrix and score for the squared linear predictor, which the link test adds
            as a predictor.
    """

    robust: Float64
    pearson: float
    intercept_sum: float
    link: Float64


def final_checks(records: Records, beta: Float64, scale: Float64, inverse: Float64, contrasts: Float64) -> Checks:
    """Return an organisation's totals for robust errors, dispersion and the link test, at the final coefficients.

    Args:
        records: The organisation's records.
        beta: The coefficients.
        scale: Divisor of each predictor.
        inverse: Inverse information matrix A⁻¹.
        contrasts: Contrast of each table row, divided by its standard error, `[rows, columns]`.
    """
    columns, total = len(beta), len(records.outcomes)
    link = np.zeros(columns + 2)
    zeros = Checks(np.zeros(len(contrasts)), 0.0, 0.0, link)
    if not total:
        return zeros
    to_rows = inverse @ contrasts.T
    if records.family == COX:
        if not records.is_informative:
            return zeros
        x = np.concatenate([x for _, x in records.chunks(scale)])
        linear = x @ beta
        residuals = score_residuals(x, records.time, records.outcomes > 0, linear, records.start)
        square = (linear - linear.mean()) ** 2
        sums = cox_sums(np.column_stack([x, square]), records.time, records.outcomes > 0, linear, records.start)
        link = np.append(sums.information[-1], sums.score[-1])
        return Checks(_clustered_squares(records.table, residuals @ to_rows), 0.0, 0.0, link)
    fitted = fitted_values(records, beta, scale)
    first = 0.0 if records.common else records.predictors.matrix(records.table, slice(0, 1))[0] / scale
    intercept_sum = total * (fitted.intercept - float(np.sum(first * beta)))
    if not records.is_informative:
        return Checks(zeros.robust, 0.0, intercept_sum, link)
    response_residuals = records.outcomes - fitted.mean
    center = _center(records, fitted, scale)
    square = fitted.predicted**2
    square_center = 0.0 if records.common else float(fitted.weight @ square / fitted.weight.sum())
    influence = []
    for rows, x in records.chunks(scale):
        centred, centred_square = x - center, square[rows] - square_center
        influence.append((centred * response_residuals[rows, np.newaxis]) @ to_rows)
        weighed = fitted.weight[rows] * centred_square
        link += np.concatenate(
            [weighed @ centred, [weighed @ centred_square, response_residuals[rows] @ centred_square]]
        )
    is_certain = fitted.weight <= 0  # The fitted probability is 0 or 1 in float64.
    pearson = math.fsum((response_residuals**2 / np.where(is_certain, 1.0, fitted.weight)).tolist())
    return Checks(_clustered_squares(records.table, np.concatenate(influence)), pearson, intercept_sum, link)


def _clustered_squares(table: Table, moved: Float64) -> Float64:
    """Return each estimate's cluster-robust variance term: the sum of squared influences, summed per person first."""
    if table.groups is not None:
        moved = by_person(table.by_group(), moved)
    return np.asarray((moved**2).sum(axis=0))


def by_person(people: npt.NDArray[np.int64], values: Float64) -> Float64:
    """Return the sums of each person's records, `[people, columns]`.

    Args:
        people: For each record, the number of its person; see `Table.by_group`.
        values: Values to add, `[records, columns]`.
    """
    sums = np.zeros((people.max(initial=-1) + 1, values.shape[1]))
    for index, column in enumerate(values.T):
        sums[:, index] = np.bincount(people, weights=column)
    return sums
