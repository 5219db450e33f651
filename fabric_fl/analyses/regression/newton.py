"""Update a regression's coefficients between federated rounds, by Newton's method with step halving.

The next state depends only on the committed model, so all organisations compute it identically, bit for bit. Each
operation is elementwise float64 in a fixed order. Sums use `math.fsum`, and logarithms use `decimal`.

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
"""The phases of a regression, by what a round reveals.

COUNTS: group sizes. FIRST: the null model's likelihood sums. FIT: the sums at further coefficients. CHECKS:
diagnostics. AGAIN: the same totals as before. STOPPED: nothing, because there will be no results table.
"""

MAX_MATRICES = 9
"""The maximum number of information matrices that an analysis reveals. Each discloses more about individuals."""
ROUNDS = MAX_MATRICES + 2
TOLERANCE = 1e-5
"""The convergence tolerance: the largest final step, in standard errors."""

_LIKELIHOOD_TOLERANCE = 1e-8  # A smaller fall in log-likelihood per record is rounding error.
_DIGITS = 30


@dataclass(frozen=True)
class NewtonState:
    """The progress of a regression's fit by Newton's method, which is carried from one federated round to the next.

    A round computes its sums at the coefficients `beta` + `step` / 2^`halvings`.

    Attributes:
        phase: What the round sums, such as group sizes (`COUNTS`) or likelihood sums (`FIT`).
        matrices: Number of information matrices revealed, including this round's.
        records: Number of included records.
        outcome_sum: Sum of the outcomes, which are scaled in a linear regression.
        squares: In a linear regression, the sum of the squared outcomes; otherwise the total time.
        several: Number of people with several records, from counts rounded to multiples of three.
        log_likelihood: The log-likelihood at `beta`, with prior and penalty.
        null: Log-likelihood of the model without predictors.
        halvings: Number of times that the step was halved.
        step_length: Length of the last full Newton step, in standard errors.
        why: Per predictor, whether it is kept in the model, or why it was dropped; see `Verdicts.why`.
        about: Detail of each status; see `Verdicts.about`.
        sizes: Per predictor, the rounded number of people that it describes; see `Verdicts.sizes`.
        separated: Per predictor, whether the outcome is constant among people with it, or among those without it.
        has_prior: Per predictor, whether the log-F(1,1) prior applies to its coefficient.
        yes: Per indicator, the rounded number of people who have it and the outcome.
        no: Per indicator, the rounded number of people who have it but not the outcome.
        mean: Mean of each predictor.
        deviation: Standard deviation of each predictor, by which it is divided after the first iteration.
        beta: Last accepted coefficients, on the standardised scale.
        step: Newton step from `beta`, before halving.
        missing: Rounded numbers of excluded records: per table column, for a missing value; then because their
            organisation has too few complete records; then in all.
        unknown: Per table column, the rounded number of included records without a value.
    """

    phase: float
    matrices: float
    records: float
    outcome_sum: float
    squares: float
    several: float
    log_likelihood: float
    null: float
    halvings: float
    step_length: float
    why: Float64
    about: Float64
    sizes: Float64
    separated: Float64
    has_prior: Float64
    yes: Float64
    no: Float64
    mean: Float64
    deviation: Float64
    beta: Float64
    step: Float64
    missing: Float64
    unknown: Float64

    @classmethod
    def start(cls, columns: int, of_table: int) -> NewtonState:
        """Return the Newton fit's state before the first round, in which all values are 0.

        Args:
            columns: Number of predictors.
            of_table: Number of columns of the data table that the regression uses, which sizes the counts of missing
                values.
        """
        lengths = {"missing": of_table + 2, "unknown": of_table}
        values: dict[str, Any] = dict.fromkeys(_SCALARS, 0.0)
        values |= {name: np.zeros(lengths.get(name, columns)) for name in _ARRAYS}
        return cls(**values)

    def numbers(self) -> Float64:
        """Serialise the progress of the Newton fit as one flat vector, scalars first; `read` is the inverse."""
        scalars = np.array([getattr(self, name) for name in _SCALARS])
        arrays: list[Float64] = [getattr(self, name) for name in _ARRAYS]
        vector: Float64 = np.concatenate([scalars, *arrays])
        return vector

    def read(self, numbers: Float64) -> NewtonState:
        """Parse a new `NewtonState`, with the same array lengths as this one, from its serialised vector."""
        values: dict[str, Any] = dict(zip(_SCALARS, numbers.tolist(), strict=False))
        ends = np.cumsum([len(_SCALARS), *(len(getattr(self, name)) for name in _ARRAYS)])
        values |= zip(_ARRAYS, np.split(numbers, ends)[1:], strict=False)
        return NewtonState(**values)

    @property
    def point(self) -> Float64:
        """Return the coefficients that this round evaluates: the last accepted ones plus the (halved) Newton step.

        The step is halved once for each attempt in which the likelihood fell or could not be computed.
        """
        return self.beta + self.step * float(0.5**self.halvings)

    @property
    def scale(self) -> Float64:
        """Return the number by which each predictor is divided in this round's likelihood sums.

        It is 1 in the first Newton iteration, and the predictor's standard deviation from then on.
        """
        return self.deviation if self.matrices > 1 else np.ones_like(self.deviation)

    @property
    def has_converged(self) -> bool:
        """Return whether the coefficients are final."""
        return self.phase in (CHECKS, AGAIN)


_SCALARS = tuple(field.name for field in fields(NewtonState) if field.type == "float")
_ARRAYS = tuple(field.name for field in fields(NewtonState) if field.type != "float")


@dataclass(frozen=True)
class LikelihoodSums:
    """The information matrix, score and log-likelihood at given coefficients.

    Attributes:
        matrix: Information matrix A, `[columns, columns]`.
        score: Score g, `[columns]`.
        likelihood: The log-likelihood.
        failed: Number of organisations whose sums overflowed or were not finite.
    """

    matrix: Float64
    score: Float64
    likelihood: float
    failed: int = 0

    def divided(self, scale: Float64) -> LikelihoodSums:
        """Return a copy with the information matrix and score rescaled as if each predictor were divided by `scale`."""
        return replace(self, matrix=self.matrix / scale[:, np.newaxis] / scale, score=self.score / scale)

    def penalised(self, state: NewtonState, penalty: float, first: int) -> LikelihoodSums:
        """Return a copy of the information matrix, score and log-likelihood with prior and ridge penalty added.

        The log-F(1,1) prior keeps coefficients finite if a predictor separates the outcomes.

        Args:
            state: The Newton fit's state, with the current coefficients and the predictors that get the prior.
            penalty: The ridge penalty.
            first: Index of the first penalised predictor. A common intercept is not penalised.
        """
        matrix, score, likelihood = self.matrix.copy(), self.score.copy(), [self.likelihood]
        point = state.point
        if penalty:
            for column in range(first, len(score)):
                matrix[column, column] += penalty
                score[column] -= penalty * point[column]
                likelihood.append(-penalty / 2 * float(point[column]) ** 2)
        with localcontext() as context:
            context.prec = _DIGITS
            for column in np.flatnonzero(state.has_prior).tolist():
                scale = float(state.deviation[column])
                value = Decimal(float(point[column]) / scale)
                denominator = 1 + value.exp()
                probability = float(1 - 1 / denominator)
                likelihood.append(float(value / 2 - denominator.ln()))
                score[column] += (0.5 - probability) / scale
                matrix[column, column] += probability * (1 - probability) / scale / scale
        return LikelihoodSums(matrix, score, math.fsum(likelihood), self.failed)


def next_state(state: NewtonState, combined: LikelihoodSums, *, one_step: bool) -> NewtonState:
    """Return the fit's next state: take a Newton step, or halve the last step if the likelihood fell.

    Args:
        state: The Newton fit's state in the round that has just ended.
        combined: That round's information matrix, score and log-likelihood over all organisations, for standardised
            predictors, including any prior and ridge penalty.
        one_step: Whether one step reaches the optimum, as in a linear regression.
    """
    if combined.failed or combined.likelihood < state.log_likelihood - _LIKELIHOOD_TOLERANCE * state.records:
        return _advance_or_stop(replace(state, phase=FIT, halvings=state.halvings + 1))
    _, step, _, _ = sweep(combined.matrix, combined.score, 0.0)
    step_length = math.sqrt(max(0.0, math.fsum((combined.score * step).tolist())))
    accepted = replace(state, phase=FIT, log_likelihood=combined.likelihood, halvings=0.0, step_length=step_length)
    if one_step or step_length <= TOLERANCE:
        return replace(accepted, phase=CHECKS, beta=state.point + step, step=np.zeros_like(step))
    return _advance_or_stop(replace(accepted, beta=state.point, step=step))


def _advance_or_stop(state: NewtonState) -> NewtonState:
    """Return the state with one more Newton iteration counted, or marked as stopped after `MAX_MATRICES` iterations.

    Iterations are limited because each reveals an information matrix, which discloses more about individuals.
    """
    if state.matrices >= MAX_MATRICES:
        return replace(state, phase=STOPPED)
    return replace(state, matrices=state.matrices + 1)


def logarithm(value: float) -> float:
    """Return the natural logarithm, the same on every machine."""
    with localcontext() as context:
        context.prec = _DIGITS
        return float(Decimal(value).ln())
