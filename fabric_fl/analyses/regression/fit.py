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
from fabric_fl.analyses.regression.diagnostic_sums import DiagnosticSums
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
        state: Final state of Newton's method.
        rows: Rows of the results table.
        values: Estimate of each row, in the schema's units.
        errors: Standard error of each row.
        covariance: Covariance matrix of the rows; None with robust errors.
        why: Reason why a row has no estimate, by row index.
        rank: Number of predictors that have a coefficient, without the intercept.
        log_likelihood: Log-likelihood at the final coefficients.
        intercept: One intercept for people of any organisation, for predictions from the design matrix of
            `FederatedRegression.predictors`; see `prediction.py`. In earlier versions and linear regressions it is the
            mean over all records of their organisation's intercept. In a Cox model it gives the average patient a
            hazard ratio of 1.
        checks: The last round's totals for robust errors, dispersion and the link test.
        slopes: Coefficients of the kept predictors, for the design matrix that `Predictors.matrix` returns.
        inverse: Inverse information matrix A⁻¹, on the standardised scale.
        diagnostics: The last round's diagnostic totals; empty in older analyses.
        crude: Unadjusted estimate and standard error of each row; NaN if it has none.
        matrix: Information matrix A, on the standardised scale.
        spread: Covariance matrix of the standardised coefficients; None if it is robust and not known.
        known: The sums collected so far for standardised risks, curves and tests, by name; empty in earlier versions.
    """

    state: NewtonState
    rows: tuple[Row, ...]
    values: Float64
    errors: Float64
    covariance: Float64 | None
    why: Mapping[int, str]
    rank: int
    log_likelihood: float
    intercept: float
    checks: Checks
    slopes: Float64
    inverse: Float64
    diagnostics: DiagnosticSums
    crude: tuple[Float64, Float64]
    matrix: Float64
    spread: Float64 | None
    known: Known


def fit_of(study: SharedRegression, model: Model) -> Fit:
    """Return the fitted regression that a committed model holds.

    Raises:
        StudyError: The regression has not converged (FL-STUDY-OPEN).
    """
    state, combined = study.read(model)
    if not state.has_converged:
        raise StudyError(
            study.why_no_table(state), code="FL-STUDY-OPEN", remedy="`fabric-fl results TASK` says what can be done."
        )
    sums_, rows = study.likelihood_sums(state, combined), study.rows(state)
    inverse, errors = study.errors(state, sums_, rows)
    # The final round's sums for robust errors, dispersion, the link test and diagnostics follow the likelihood sums.
    numbers, robust = Reader(encoding.from_steps(combined[study.likelihood_count :], BITS)), study.is_robust(state)
    robust_squares, (pearson, intercept_sum) = numbers.take(len(rows)), numbers.take(2).tolist()
    checks = Checks(robust_squares, pearson, intercept_sum, numbers.take(study.columns + 2))
    diagnostics = study.zero_diagnostics(state).read(numbers)
    forms = np.array([study.form(row, state) for row in rows])
    has_coefficient = inverse.diagonal() > 0
    why = {}
    for index, (row, form) in enumerate(zip(rows, forms, strict=True)):
        lost = np.flatnonzero((form != 0) & ~has_coefficient & study.kept(state))
        if row.why or len(lost):
            same = len(lost) and sums_.matrix[lost[0], lost[0]] <= 0
            why[index] = row.why or ("the same within each organisation" if same else "follows from the others")
    rank = int(np.count_nonzero(has_coefficient)) - study.common
    freedom = study.freedom(state, rank)
    covariance = None if robust else forms @ inverse @ forms.T
    likelihood = sums_.likelihood + state.step_length**2 / 2  # extrapolated over the last Newton step
    if study.kind == LINEAR:
        likelihood = normal_likelihood(pearson * study.scale**2, round(state.records))
        errors = errors * np.sqrt((state.records if robust else pearson) / freedom)
        covariance = None if covariance is None else covariance * (pearson / freedom)
    slopes = (state.beta / state.deviation)[study.kept(state)]
    if study.kind == COX:
        intercept = -float(np.sum(state.mean[study.kept(state)] * slopes))
    else:
        intercept = float(state.beta[0]) if study.common else intercept_sum / state.records
    known, spread = study.known(model), None if robust else inverse
    if "predicted" in known and not study.common:
        intercept = Predictions(study.kind, state, is_common=False).intercept(known)
    if robust and "robust squares" in known:
        spread = robust_covariance(known["robust squares"], inverse, study.kind, state)
    if spread is not None and study.kind == LINEAR:
        spread = spread * ((state.records if robust else pearson) / freedom)
    return Fit(
        state=state,
        rows=rows,
        values=forms @ state.beta,
        errors=errors * np.sqrt(robust_squares) if robust else errors,  # The squares are in model-based variances.
        covariance=covariance,
        why=why,
        rank=rank,
        log_likelihood=likelihood,
        intercept=intercept,
        checks=checks,
        slopes=slopes,
        inverse=inverse,
        diagnostics=diagnostics,
        crude=_crude_estimates(study, model, state, rows, diagnostics, robust=robust),
        matrix=sums_.matrix,
        spread=spread,
        known=known,
    )


def _crude_estimates(
    study: SharedRegression,
    model: Model,
    state: NewtonState,
    rows: tuple[Row, ...],
    more: DiagnosticSums,
    *,
    robust: bool,
) -> tuple[Float64, Float64]:
    """Return the unadjusted estimate of each row, and its standard error."""
    values, errors = np.full(len(rows), np.nan), np.full(len(rows), np.nan)
    crude, kept = study.crude(model), study.kept(state)
    forms = [study.crude_form(row, state) for row in rows]
    for index, estimates in enumerate(study.univariable.estimates(crude)):
        if estimates is None:
            continue
        indices, beta, inverse = list(estimates[0]), estimates[1], estimates[2]
        variance = 1.0
        if study.kind == LINEAR:  # the residual variance within organisations
            rank = int(np.count_nonzero(inverse.diagonal()))
            residual_squares = -2 * float(crude.log_likelihood[index]) - float(crude.step_length[index]) ** 2
            variance = max(residual_squares, 0.0) / study.freedom(state, rank)
        for row, form in enumerate(forms):
            own = form[indices]
            if own.any() and not ((own != 0) & ((inverse.diagonal() <= 0) | ~kept[indices])).any():
                values[row] = own @ beta
                errors[row] = np.sqrt(more.spread[row] if robust else own @ inverse @ own * variance)
    return values, errors
