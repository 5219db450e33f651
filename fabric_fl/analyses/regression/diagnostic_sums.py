"""An organisation's totals for regression diagnostics: heterogeneity, proportional hazards and calibration.

In the last round, each organisation computes these from its records, at the final coefficients:

- One more Newton step gives its local estimates. Their squared distances from the common estimates, in standard errors,
  add up to Cochran's Q.
- In a Cox model, the score of each predictor multiplied by time tests for proportional hazards.
- In version 3 of a logistic regression, it counts outcomes in 50 ranges of risk, and merges ranges that are small.

References:
    Cochran 1954, The Combination of Estimates from Different Experiments.
    Grambsch and Therneau 1994; as in R's `cox.zph(transform = "identity")`, by the score test.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import numpy as np

from fabric_fl.analyses.boosting.merge_bins import merge_small_bins
from fabric_fl.analyses.multiround import Reader
from fabric_fl.analyses.regression.design_matrix import Float64, Predictors
from fabric_fl.analyses.regression.likelihood import COX, LINEAR, schoenfeld_sums
from fabric_fl.analyses.regression.local_sums import Records, final_checks, fitted_values, local_likelihood_sums
from fabric_fl.analyses.stats.sweep import sweep

RANGES = 50
"""The number of equally wide ranges of predicted risk."""


@dataclass(frozen=True)
class DiagnosticSums:
    """The sums for a regression's diagnostic tests, over one organisation's records or over all organisations.

    Attributes:
        spread: Per row of the results table, the robust variance of the unadjusted estimate.
        cochran_q: Per row, Cochran's Q: the squared standardised distances of local from common estimates.
        organisations: Per row, the number of organisations that have a local estimate.
        time: In a Cox model, Σ t·(x - x̄) over events, where t is the scaled event time, x the record's predictors, and
            x̄ their mean in the risk set.
        first: Σ t·V, where V is the covariance matrix of the risk set.
        second: Σ t²·V.
        ranges: The counts of yes and no outcomes per bin of predicted risk, `[bins, 2]`. Only logistic regressions of
            version 3 collect them.
    """

    spread: Float64
    cochran_q: Float64
    organisations: Float64
    time: Float64
    first: Float64
    second: Float64
    ranges: Float64

    @classmethod
    def zeros(cls, family: str, rows: int, columns: int, *, has_ranges: bool = False) -> DiagnosticSums:
        """Return all-zero diagnostic totals, sized for these numbers of results table rows and predictors."""
        of_time, risks = columns * (family == COX), RANGES * has_ranges
        square = np.zeros((of_time, of_time))
        zeros = np.zeros(rows)
        return cls(zeros, zeros, zeros, np.zeros(of_time), square, square.copy(), np.zeros((risks, 2)))

    def numbers(self) -> Float64:
        """Serialise the diagnostic totals as one flat vector, with only the upper triangles of symmetric matrices."""
        upper = np.triu_indices(len(self.time))
        parts = [self.spread, self.cochran_q, self.organisations, self.time, self.first[upper], self.second[upper]]
        vector: Float64 = np.concatenate([*parts, self.ranges.reshape(-1)])
        return vector

    def read(self, reader: Reader) -> DiagnosticSums:
        """Parse a new `DiagnosticSums`, with the same array shapes as this one, from the reader's next numbers."""
        rows, columns = len(self.spread), len(self.time)
        upper = np.triu_indices(columns)
        spread, cochran_q, organisations = (reader.take(rows) for _ in range(3))
        time, squares = reader.take(columns), []
        for _ in range(2):
            square = np.zeros((columns, columns))
            square[upper] = reader.take(len(upper[0]))
            squares.append(square + np.triu(square, 1).T)
        ranges = reader.take(self.ranges.size).reshape(-1, 2)
        return DiagnosticSums(spread, cochran_q, organisations, time, squares[0], squares[1], ranges)


def diagnostic_sums(
    records: Records, beta: Float64, scale: Float64, forms: Float64, *, robust: bool, measure: Float64 | None
) -> DiagnosticSums:
    """Return an organisation's sums for the tests of heterogeneity between organisations and of proportional hazards.

    The result's `spread` (robust variances of unadjusted estimates) and `ranges` (counts by predicted risk) are left at
    zero; `crude_spread` and `risk_ranges` compute them.

    Args:
        records: The organisation's records.
        beta: The final coefficients.
        scale: Divisor that standardises each predictor.
        forms: Coefficient weights that give the estimate in each row of the results table, `[rows, predictors]`.
        robust: Whether to use robust (sandwich) standard errors.
        measure: Each record's scaled time for the proportional hazards test; None to skip the test.
    """
    zeros = DiagnosticSums.zeros(records.family, len(forms), len(beta))
    if not records.is_informative or not len(beta):
        return zeros
    cochran_q, has_estimate = _own_estimates(records, beta, scale, forms, robust=robust)
    totals = replace(zeros, cochran_q=cochran_q, organisations=has_estimate)
    if records.family == COX and measure is not None:
        x = np.concatenate([x for _, x in records.chunks(scale)])
        time, first, second = schoenfeld_sums(x, records.time, records.outcomes > 0, x @ beta, measure, records.start)
        return replace(totals, time=time, first=first, second=second)
    return totals


def _own_estimates(
    records: Records, beta: Float64, scale: Float64, forms: Float64, *, robust: bool
) -> tuple[Float64, Float64]:
    """Return an organisation's terms of Cochran's Q, which tests for heterogeneity between organisations.

    There is one term per contrast in `forms`. The second array is 1 where the organisation's records suffice to
    estimate the contrast, and 0 elsewhere.
    """
    own = local_likelihood_sums(records, beta, scale)
    inverse, step, _, has_coefficient = sweep(own.matrix, own.score, 0.0)
    has_estimate = ((forms != 0) <= has_coefficient).all(axis=1) & (forms != 0).any(axis=1)
    if records.family == LINEAR:
        freedom = len(records.outcomes) - int(has_coefficient.sum()) - 1
        if freedom < 1:
            return np.zeros(len(forms)), np.zeros(len(forms))
        variance = max(-2 * own.likelihood - float(own.score @ step), 0.0) / freedom
    else:
        variance = 1.0
    variances = ((forms @ inverse) * forms).sum(axis=1) * variance
    if robust:
        variances = final_checks(records, beta, scale, inverse, forms).robust
    has_estimate = has_estimate & (variances > 0)
    distances = forms @ step
    return np.where(
        has_estimate, distances * distances / np.where(has_estimate, variances, 1.0), 0.0
    ), has_estimate.astype(np.float64)


def risk_ranges(records: Records, beta: Float64, scale: Float64) -> Float64:
    """Return an organisation's numbers of records with and without the outcome, per bin of predicted risk.

    There are 50 equally wide bins, so the shape is `[50, 2]`. Bins with few records are merged with their neighbours.
    """
    if not records.is_informative:
        return np.zeros((RANGES, 2))
    risk = fitted_values(records, beta, scale).mean
    indices = np.clip((risk * RANGES).astype(np.int64), 0, RANGES - 1)
    counts = np.zeros((1, RANGES, 3), np.int64)
    for part, chosen in enumerate((records.outcomes > 0, records.outcomes <= 0, np.ones(len(risk), np.bool_))):
        counts[0, :, part] = np.bincount(indices[chosen], minlength=RANGES)
    merged: Float64 = merge_small_bins(counts, records.table.schema.least)[0, :, :2].astype(np.float64)
    return merged


def crude_spread(
    records: Records,
    estimates: Sequence[tuple[tuple[int, ...], Float64, Float64] | None],
    kept: np.ndarray[tuple[int], np.dtype[np.bool_]],
    scale: Float64,
    forms: Float64,
) -> Float64:
    """Return an organisation's summand of the robust variance of each unadjusted (univariable) estimate.

    Args:
        records: The organisation's records, with the predictors that are in the model.
        estimates: Predictor indices, coefficients and inverse information matrix of each univariable regression; None
            for one that has not converged.
        kept: Mask of the predictors that are in the model.
        scale: Divisor that standardises each candidate predictor, including dropped ones.
        forms: Coefficient weights that give the estimate in each row of the results table, `[rows, predictors]`.
    """
    variances = np.zeros(len(forms))
    for block, own, (places, beta, inverse) in _blocks(records, [each for each in estimates if each is not None], kept):
        rows = (forms[:, list(block)] != 0).any(axis=1)
        inside = np.ix_(places, places)
        contrasts = forms[np.ix_(rows, [block[place] for place in places])]
        variances[rows] = final_checks(
            own, beta[places], scale[[block[place] for place in places]], inverse[inside], contrasts
        ).robust
    return variances


def _blocks(
    records: Records,
    estimates: Sequence[tuple[tuple[int, ...], Float64, Float64]],
    kept: np.ndarray[tuple[int], np.dtype[np.bool_]],
) -> Iterator[tuple[tuple[int, ...], Records, tuple[list[int], Float64, Float64]]]:
    """Yield the inputs for the robust variance of each univariable regression that has a predictor in the mask `kept`.

    Yields:
        The indices of the regression's predictors; the records reduced to those of these predictors that are kept; and
        a tuple of the kept predictors' positions within the regression, its coefficients and its inverse information
        matrix.
    """
    order = {place: index for index, place in enumerate(np.flatnonzero(kept).tolist())}
    for block, beta, inverse in estimates:
        places = [place for place, column in enumerate(block) if column in order]
        if places:
            yield block, with_predictors(records, [order[block[place]] for place in places]), (places, beta, inverse)


def with_predictors(records: Records, columns: Sequence[int]) -> Records:
    """Return the records with only the predictors at these indices."""
    return replace(records, predictors=Predictors(tuple(records.predictors.terms[column] for column in columns)))
