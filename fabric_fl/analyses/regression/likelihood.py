"""Log-likelihood, score and information matrix for IRLS (iteratively reweighted least squares) and Cox models.

From a record's predictors x, its outcome y and its prediction at the current coefficients, each family gives a weight w
and a residual s. The sums over records are the information A = Σ w·x·xᵀ, the score g = Σ s·x and the log-likelihood.

References:
    McCullagh and Nelder 1989, Generalized Linear Models, 2.5: iteratively reweighted least squares.
    Efron 1977, The Efficiency of Cox's Likelihood Function for Censored Data: tied event times.
    White 1980; Lin and Wei 1989: the outer products of the records' scores, for robust standard errors.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.errors import StudyError
from fabric_fl.data.schema import Column, Number, Schema, YesNo

Float64 = npt.NDArray[np.float64]

LINEAR, LOGISTIC, POISSON, COX = "linear", "logistic", "poisson", "cox"

_CHUNK_ROWS = 1 << 16  # records whose design matrix is in memory at a time


@dataclass(frozen=True)
class Sums:
    """The likelihood sums of some records. The sums of disjoint sets of records can be added.

    Attributes:
        information: Information matrix A, `[columns, columns]`.
        score: Score g, `[columns]`.
        spread: Σ s²·x·xᵀ, the middle of the sandwich estimator, `[columns, columns]`.
        log_likelihood: Log-likelihood at the current coefficients.
        constant: For Poisson, the term -Σ ln(y!) of the log-likelihood; for Cox, the null model's log-likelihood.
    """

    information: Float64
    score: Float64
    spread: Float64
    log_likelihood: float = 0.0
    constant: float = 0.0

    def __add__(self, other: Sums) -> Sums:
        return Sums(
            self.information + other.information,
            self.score + other.score,
            self.spread + other.spread,
            self.log_likelihood + other.log_likelihood,
            self.constant + other.constant,
        )


def chunk_slices(records: int) -> Iterator[slice]:
    """Yield slices of the records that are small enough for their design matrix to fit in memory."""
    yield from (slice(start, start + _CHUNK_ROWS) for start in range(0, records, _CHUNK_ROWS))


def glm_sums(family: str, x: Float64, y: Float64, predicted: Float64, offset: Float64, *, first: bool) -> Sums:
    """Return the sums for one IRLS step of a linear, logistic or Poisson regression.

    Args:
        family: `LINEAR`, `LOGISTIC` or `POISSON`.
        x: Design matrix, `[records, columns]`.
        y: Outcomes, `[records]`: 0 and 1 for logistic regression, counts for Poisson.
        predicted: Linear predictor at the current coefficients, including the offset.
        offset: Term of the linear predictor that has no coefficient: the logarithm of the exposure time.
        first: Whether there are no coefficients yet. The score is then Σ x·(w·η + s), with starting values η derived
            from the outcomes, so that A⁻¹g gives the first coefficients.
    """
    if first and family != LINEAR:
        predicted = np.log((y + 0.5) / (1.5 - y)) if family == LOGISTIC else np.log(y + 0.1)
    likelihood = constant = 0.0
    weight: Float64
    residual: Float64
    if family == LINEAR:
        weight, residual = np.ones(len(y)), y - predicted
    elif family == LOGISTIC:
        mean = 0.5 * (1 + np.tanh(0.5 * predicted))
        weight, residual = mean * (1 - mean), y - mean
        # ln(1 + exp(z)) without overflow, where z is the log-odds against the observed outcome
        likelihood = -math.fsum(np.logaddexp(0.0, np.where(y > 0, -predicted, predicted)).tolist())
    else:
        mean = np.exp(predicted)
        weight, residual = mean, y - mean
        constant = -math.fsum(math.lgamma(count + 1) for count in y.tolist())
        likelihood = math.fsum((y * predicted - mean).tolist()) + constant
    if first:
        residual, likelihood = weight * (predicted - offset) + residual, 0.0
    weighted = x * weight[:, np.newaxis]
    scores: Float64 = x * residual[:, np.newaxis]
    return Sums(weighted.T @ x, scores.sum(axis=0), scores.T @ scores, likelihood, constant)


def cox_sums(
    x: Float64, time: Float64, event: npt.NDArray[np.bool_], predicted: Float64, start: Float64 | None = None
) -> Sums:
    """Return the sums of a Cox model's partial likelihood, with one organisation's records as a stratum.

    Args:
        x: Design matrix, `[records, columns]`.
        time: Time until the event or censoring.
        event: Whether each record ended with an event.
        predicted: Linear predictor at the current coefficients.
        start: The time after which each record is at risk; None if all are from the beginning.
    """
    order = np.argsort(-time, kind="stable")
    x, time, event, predicted = x[order], time[order], event[order], predicted[order]
    start = None if start is None else start[order]
    sums, _ = _efron_sums(x, time, event, predicted, start)
    null_likelihood = _efron_sums(x[:, :0], time, event, np.zeros_like(predicted), start)[0].log_likelihood
    return Sums(sums.information, sums.score, sums.spread, sums.log_likelihood, null_likelihood)


def score_residuals(
    x: Float64, time: Float64, event: npt.NDArray[np.bool_], predicted: Float64, start: Float64 | None = None
) -> Float64:
    """Return the score residuals of a Cox model, `[records, columns]`. The arguments are those of `cox_sums`."""
    order = np.argsort(-time, kind="stable")
    residuals = np.empty_like(x)
    start = None if start is None else start[order]
    residuals[order] = _efron_sums(x[order], time[order], event[order], predicted[order], start)[1]
    return residuals


def schoenfeld_sums(
    x: Float64,
    time: Float64,
    event: npt.NDArray[np.bool_],
    predicted: Float64,
    measure: Float64,
    start: Float64 | None = None,
) -> tuple[Float64, Float64, Float64]:
    """Return the sums for the score test of proportional hazards, from time-weighted Schoenfeld residuals.

    Args:
        x: Design matrix, `[records, columns]`.
        time: Time until the event or censoring.
        event: Whether each record ended with an event.
        predicted: Linear predictor at the final coefficients.
        measure: Each record's t, an increasing function of its time.
        start: As for `cox_sums`.

    Returns:
        Σ t·(x - x̄) over events, `[columns]`; Σ t·V and Σ t²·V, `[columns, columns]`, where x̄ and V are the mean and
            covariance of the risk set.
    """
    columns = x.shape[1]
    total, first, second = np.zeros(columns), np.zeros((columns, columns)), np.zeros((columns, columns))
    risk = np.exp(predicted - float(predicted.max(initial=0.0)))
    entering = np.zeros(0, np.int64) if start is None else np.argsort(-start, kind="stable")
    entries, late_x, late_risk = -(time if start is None else start)[entering], x[entering], risk[entering]
    order, entered = np.argsort(-time, kind="stable"), 0
    x, time, event, risk, measure = x[order], time[order], event[order], risk[order], measure[order]
    weight, sums, squares = 0.0, np.zeros(columns), np.zeros((columns, columns))
    ends = np.append(np.flatnonzero(np.diff(time)) + 1, len(time))
    for now in map(slice, np.append(0, ends[:-1]).tolist(), ends.tolist()):
        here, weighed = x[now], x[now] * risk[now, np.newaxis]
        weight, sums, squares = weight + risk[now].sum(), sums + weighed.sum(axis=0), squares + weighed.T @ here
        dead = event[now]
        deaths, t = int(np.count_nonzero(dead)), float(measure[now.start])
        if not deaths:
            continue
        if start is not None:  # Take out the records that start only now or later.
            late = slice(entered, int(np.searchsorted(entries, -time[now.start], side="right")))
            out, entered = late_x[late] * late_risk[late, np.newaxis], late.stop
            weight, sums, squares = (
                weight - late_risk[late].sum(),
                sums - out.sum(axis=0),
                squares - out.T @ late_x[late],
            )
        of_dead = risk[now][dead].sum(), weighed[dead].sum(axis=0), weighed[dead].T @ here[dead]
        total += t * here[dead].sum(axis=0)
        share = np.arange(deaths) / deaths  # Efron's correction for ties
        at_risk = weight - share * of_dead[0]
        means = (sums - share[:, np.newaxis] * of_dead[1]) / at_risk[:, np.newaxis]
        variance = squares * (1 / at_risk).sum() - of_dead[2] * (share / at_risk).sum() - means.T @ means
        total -= t * means.sum(axis=0)
        first += t * variance
        second += t * t * variance
    return total, first, second


def _efron_sums(
    x: Float64, time: Float64, event: npt.NDArray[np.bool_], predicted: Float64, start: Float64 | None
) -> tuple[Sums, Float64]:
    """Return the partial likelihood sums and the score residuals, for records sorted by descending time.

    Ties are handled by Efron's method: for the l-th of d events at one time, the tied records have the weight 1 - l/d.
    """
    columns = x.shape[1]
    if not event.any():
        return Sums(np.zeros((columns, columns)), np.zeros(columns), np.zeros((columns, columns))), np.zeros_like(x)
    highest = float(predicted.max())  # subtracted against overflow; only ratios matter
    risk = np.exp(predicted - highest)
    weighed = x * risk[:, np.newaxis]
    deaths = np.flatnonzero(event)
    times, first, place, ties = np.unique(-time[deaths], return_index=True, return_inverse=True, return_counts=True)
    last = np.searchsorted(-time, times, side="right") - 1  # last record at risk, per distinct event time
    here = np.arange(len(deaths)) - first[place]
    share = here / ties[place]  # l/d
    at_risk = np.cumsum(risk)[last][place] - share * np.add.reduceat(risk[deaths], first)[place]
    sums = np.cumsum(weighed, axis=0)[last][place]
    sums -= share[:, np.newaxis] * np.add.reduceat(weighed[deaths], first, axis=0)[place]
    entry = np.full(len(x), len(times))  # index of the latest event time at or before each record's start
    if start is not None:
        entry = np.searchsorted(times, -start, side="left")
        late = np.column_stack([np.bincount(entry, part, len(times) + 1) for part in (risk, *weighed.T)])
        late = np.cumsum(late, axis=0)[place]
        at_risk, sums = at_risk - late[:, 0], sums - late[:, 1:]
    means = sums / at_risk[:, np.newaxis]
    # each record's cumulative hazard, over all risk sets that contain it
    hazards = np.add.reduceat(1 / at_risk, first)
    tied = np.add.reduceat(share / at_risk, first)
    later = np.cumsum(hazards[::-1])[::-1]  # from the earliest event time up to each one, inclusive
    since = np.searchsorted(times, -time, side="left")  # index of the latest event time up to each record's stop
    exposure = np.append(later, 0.0)[since] - np.append(later, 0.0)[entry]
    exposure[deaths] -= tied[place]
    weight = risk * exposure
    information = (x * weight[:, np.newaxis]).T @ x - means.T @ means
    score = x[deaths].sum(axis=0) - means.sum(axis=0)
    likelihood = math.fsum(predicted[deaths].tolist()) - math.fsum((np.log(at_risk) + highest).tolist())
    # score residuals: each record's contribution to the score
    mean_hazards = np.add.reduceat(means / at_risk[:, np.newaxis], first, axis=0)
    mean_tied = np.add.reduceat(share[:, np.newaxis] * means / at_risk[:, np.newaxis], first, axis=0)
    means_later = np.vstack([np.cumsum(mean_hazards[::-1], axis=0)[::-1], np.zeros(columns)])
    means_later = means_later[since] if start is None else means_later[since] - means_later[entry]
    means_later[deaths] -= mean_tied[place]
    residual = risk[:, np.newaxis] * means_later - x * weight[:, np.newaxis]
    residual[deaths] += x[deaths] - np.add.reduceat(means, first, axis=0)[place] / ties[place][:, np.newaxis]
    return Sums(information, score, residual.T @ residual, likelihood), residual


def check_outcome(kind: str, target: Column, time: str | None, schema: Schema) -> None:
    """Reject an outcome or time column that does not suit this kind of regression.

    Raises:
        StudyError: A column is unsuitable. The message says what the regression needs.
    """
    wanted = {LINEAR: Number, POISSON: Number}.get(kind, YesNo)
    if not isinstance(target, wanted):
        noun = "a number" if wanted is Number else "yes or no"
        raise StudyError(f"the target {target.name} is of the kind {target.kind}; {kind} needs {noun}")
    if kind == POISSON and isinstance(target, Number) and (target.decimals or float(target.low) < 0):
        raise StudyError(f"the target {target.name} is not a count: poisson needs whole numbers from 0")
    if kind == COX and time is None:
        raise StudyError("cox needs `time`, the column with the time until the event or the end of observation")
    known = {column.name: column for column in schema.features}
    if time is not None and not isinstance(known.get(time), Number):
        raise StudyError(f"time is {time!r}; expected a number among the schema's columns")


def normal_likelihood(squares: float, records: int) -> float:
    """Return the log-likelihood of normal residuals with this sum of squares."""
    return -records / 2 * (math.log(2 * math.pi * squares / records) + 1) if squares > 0 else math.inf
