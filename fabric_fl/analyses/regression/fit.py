"""A fitted regression: coefficients, standard errors and covariance, read from a committed model."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np

from fabric_fl.analyses import encoding
from fabric_fl.analyses.computation import Model
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.multiround import BITS, Reader
from fabric_fl.analyses.regression.contrasts import Row
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.regression.diagnostic_sums import Examined
from fabric_fl.analyses.regression.likelihood import COX, LINEAR, normal_likelihood
from fabric_fl.analyses.regression.local_sums import Checks
from fabric_fl.analyses.regression.newton import NewtonState
from fabric_fl.analyses.regression.prediction import Predictions
from fabric_fl.analyses.regression.sandwich import robust_covariance
from fabric_fl.analyses.regression.shared import SharedRegression
from fabric_fl.analyses.regression.stages import Known


@dataclass(frozen=True)
class Fit:
    """The estimates of a converged regression.

    Attributes:
        course: Final state of Newton's method.
        rows: Rows of the results table.
        values: Estimate of each row, in the schema's units.
        errors: Standard error of each row.
        covariance: Covariance matrix of the rows; None with robust errors.
        why: Reason why a row has no estimate, by row index.
        rank: Number of predictors that have a coefficient, without the intercept.
        log_likelihood: Log-likelihood at the final coefficients.
        level: The intercept for people of any organisation, for the columns of `FederatedRegression.predictors`; see
            `prediction.py`. In earlier versions and linear regressions it is the records' mean intercept. In a Cox
            model it gives the average patient a hazard ratio of 1.
        checks: The last round's totals for robust errors, dispersion and the link test.
        slopes: Coefficients of the kept predictors, in the units of `Predictors.matrix`.
        inverse: Inverse information matrix A⁻¹, on the standardised scale.
        examined: The last round's diagnostic totals; empty in older analyses.
        crude: Unadjusted estimate and standard error of each row; NaN if it has none.
        matrix: Information matrix A, on the standardised scale.
        spread: Covariance matrix of the standardised coefficients; None if it is robust and not known.
        known: The totals of the stages that are finished; empty in earlier versions.
    """

    course: NewtonState
    rows: tuple[Row, ...]
    values: Float64
    errors: Float64
    covariance: Float64 | None
    why: Mapping[int, str]
    rank: int
    log_likelihood: float
    level: float
    checks: Checks
    slopes: Float64
    inverse: Float64
    examined: Examined
    crude: tuple[Float64, Float64]
    matrix: Float64
    spread: Float64 | None
    known: Known


def fit_of(study: SharedRegression, model: Model) -> Fit:
    """Return the fitted regression that a committed model holds.

    Raises:
        StudyError: The regression has not converged (FL-STUDY-OPEN).
    """
    course, opened = study.read(model)
    if not course.settled:
        raise StudyError(
            study.unsettled(course), code="FL-STUDY-OPEN", remedy="`fabric-fl results TASK` says what can be done."
        )
    sums_, rows = study.opened(course, opened), study.rows(course)
    inverse, errors = study.errors(course, sums_, rows)
    numbers, robust = Reader(encoding.from_steps(opened[study.fitted :], BITS)), study.is_robust(course)
    robust_squares, (pearson, intercept_sum) = numbers.take(len(rows)), numbers.take(2).tolist()
    checks = Checks(robust_squares, pearson, intercept_sum, numbers.take(study.columns + 2))
    diagnostics = study.examined(course).read(numbers)
    forms = np.array([study.form(row, course) for row in rows])
    has_coefficient = inverse.diagonal() > 0
    why = {}
    for index, (row, form) in enumerate(zip(rows, forms, strict=True)):
        lost = np.flatnonzero((form != 0) & ~has_coefficient & study.kept(course))
        if row.why or len(lost):
            same = len(lost) and sums_.matrix[lost[0], lost[0]] <= 0
            why[index] = row.why or ("the same within each organisation" if same else "follows from the others")
    rank = int(np.count_nonzero(has_coefficient)) - study.common
    freedom = study.freedom(course, rank)
    covariance = None if robust else forms @ inverse @ forms.T
    likelihood = sums_.likelihood + course.moved**2 / 2  # extrapolated over the last Newton step
    if study.kind == LINEAR:
        likelihood = normal_likelihood(pearson * study.scale**2, round(course.records))
        errors = errors * np.sqrt((course.records if robust else pearson) / freedom)
        covariance = None if covariance is None else covariance * (pearson / freedom)
    slopes = (course.good / course.deviation)[study.kept(course)]
    if study.kind == COX:
        intercept = -float(np.sum(course.mean[study.kept(course)] * slopes))
    else:
        intercept = float(course.good[0]) if study.common else intercept_sum / course.records
    known, spread = study.known(model), None if robust else inverse
    if "predicted" in known and not study.common:
        intercept = Predictions(study.kind, course, is_common=False).intercept(known)
    if robust and "robust squares" in known:
        spread = robust_covariance(known["robust squares"], inverse, study.kind, course)
    if spread is not None and study.kind == LINEAR:
        spread = spread * ((course.records if robust else pearson) / freedom)
    return Fit(
        course=course,
        rows=rows,
        values=forms @ course.good,
        errors=errors * np.sqrt(robust_squares) if robust else errors,
        covariance=covariance,
        why=why,
        rank=rank,
        log_likelihood=likelihood,
        level=intercept,
        checks=checks,
        slopes=slopes,
        inverse=inverse,
        examined=diagnostics,
        crude=_crude_estimates(study, model, course, rows, diagnostics, robust=robust),
        matrix=sums_.matrix,
        spread=spread,
        known=known,
    )


def _crude_estimates(
    study: SharedRegression, model: Model, course: NewtonState, rows: tuple[Row, ...], more: Examined, *, robust: bool
) -> tuple[Float64, Float64]:
    """Return the unadjusted estimate of each row, and its standard error."""
    values, errors = np.full(len(rows), np.nan), np.full(len(rows), np.nan)
    crude, kept = study.crude(model), study.kept(course)
    forms = [study.crude_form(row, course) for row in rows]
    for index, estimates in enumerate(study.alone.found(crude)):
        if estimates is None:
            continue
        indices, beta, inverse = list(estimates[0]), estimates[1], estimates[2]
        variance = 1.0
        if study.kind == LINEAR:  # the residual variance within organisations
            rank = int(np.count_nonzero(inverse.diagonal()))
            residual_squares = -2 * float(crude.best[index]) - float(crude.moved[index]) ** 2
            variance = max(residual_squares, 0.0) / study.freedom(course, rank)
        for row, form in enumerate(forms):
            own = form[indices]
            if own.any() and not ((own != 0) & ((inverse.diagonal() <= 0) | ~kept[indices])).any():
                values[row] = own @ beta
                errors[row] = np.sqrt(more.spread[row] if robust else own @ inverse @ own * variance)
    return values, errors
