"""What a settled regression has found: coefficients, their errors and what describes the whole model."""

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
    """What a study has found.

    Attributes:
        course: Where it ended.
        rows: What people read.
        values: Of each row, in the schema's units.
        errors: Of each row.
        covariance: Of all rows; not with robust errors.
        why: By row, why there is no number.
        rank: How many columns have a coefficient.
        log_likelihood: At the coefficients.
        level: The intercept for people of any organisation, beside the columns of `FederatedRegression.predictors`;
            see `prediction.py`. In earlier versions and linear regressions it is the mean intercept of the records,
            and in a Cox model that with which the average patient has the ratio 1.
        checks: What the last round opened.
        slopes: Of the columns of numbers, in units of `Predictors.matrix`.
        inverse: A⁻¹, of divided columns.
        examined: What the last round opened beside the table; empty in older studies.
        crude: By row, the value and its error in a regression that has no other column; NaN where there is none.
        matrix: A, of divided columns.
        spread: The covariance of their coefficients; None if it is robust and not known.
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
    """Return what a committed model has found.

    Raises:
        StudyError: It has not settled (FL-STUDY-OPEN).
    """
    course, opened = study.read(model)
    if not course.settled:
        raise StudyError(
            study.unsettled(course), code="FL-STUDY-OPEN", remedy="`fabric-fl results TASK` says what can be done."
        )
    sums_, rows = study.opened(course, opened), study.rows(course)
    inverse, errors = study.errors(course, sums_, rows)
    numbers, robust = Reader(encoding.from_steps(opened[study.fitted :], BITS)), study.is_robust(course)
    moved, (pearson, level) = numbers.take(len(rows)), numbers.take(2).tolist()
    checks = Checks(moved, pearson, level, numbers.take(study.columns + 2))
    more = study.examined(course).read(numbers)
    forms = np.array([study.form(row, course) for row in rows])
    there = inverse.diagonal() > 0
    why = {}
    for index, (row, form) in enumerate(zip(rows, forms, strict=True)):
        lost = np.flatnonzero((form != 0) & ~there & study.kept(course))
        if row.why or len(lost):
            same = len(lost) and sums_.matrix[lost[0], lost[0]] <= 0
            why[index] = row.why or ("the same within each organisation" if same else "follows from the others")
    rank = int(np.count_nonzero(there)) - study.common
    freedom = study.freedom(course, rank)
    covariance = None if robust else forms @ inverse @ forms.T
    likelihood = sums_.likelihood + course.moved**2 / 2  # from where it was added up to where the last step leads
    if study.kind == LINEAR:
        likelihood = normal_likelihood(pearson * study.scale**2, round(course.records))
        errors = errors * np.sqrt((course.records if robust else pearson) / freedom)
        covariance = None if covariance is None else covariance * (pearson / freedom)
    slopes = (course.good / course.deviation)[study.kept(course)]
    if study.kind == COX:
        mean_level = -float(np.sum(course.mean[study.kept(course)] * slopes))
    else:
        mean_level = float(course.good[0]) if study.common else level / course.records
    known, spread = study.known(model), None if robust else inverse
    if "predicted" in known and not study.common:
        mean_level = Predictions(study.kind, course, is_common=False).intercept(known)
    if robust and "robust squares" in known:
        spread = robust_covariance(known["robust squares"], inverse, study.kind, course)
    if spread is not None and study.kind == LINEAR:
        spread = spread * ((course.records if robust else pearson) / freedom)
    return Fit(
        course=course,
        rows=rows,
        values=forms @ course.good,
        errors=errors * np.sqrt(moved) if robust else errors,
        covariance=covariance,
        why=why,
        rank=rank,
        log_likelihood=likelihood,
        level=mean_level,
        checks=checks,
        slopes=slopes,
        inverse=inverse,
        examined=more,
        crude=_crude(study, model, course, rows, more, robust=robust),
        matrix=sums_.matrix,
        spread=spread,
        known=known,
    )


def _crude(
    study: SharedRegression, model: Model, course: NewtonState, rows: tuple[Row, ...], more: Examined, *, robust: bool
) -> tuple[Float64, Float64]:
    """Return the value of each row without any other column, and its standard error."""
    values, errors = np.full(len(rows), np.nan), np.full(len(rows), np.nan)
    crude, kept = study.crude(model), study.kept(course)
    forms = [study.crude_form(row, course) for row in rows]
    for index, found in enumerate(study.alone.found(crude)):
        if found is None:
            continue
        places, beta, inverse = list(found[0]), found[1], found[2]
        spread = 1.0
        if study.kind == LINEAR:  # what this column leaves of the squares, within organisations
            rank = int(np.count_nonzero(inverse.diagonal()))
            left = -2 * float(crude.best[index]) - float(crude.moved[index]) ** 2
            spread = max(left, 0.0) / study.freedom(course, rank)
        for row, form in enumerate(forms):
            own = form[places]
            if own.any() and not ((own != 0) & ((inverse.diagonal() <= 0) | ~kept[places])).any():
                values[row] = own @ beta
                errors[row] = np.sqrt(more.spread[row] if robust else own @ inverse @ own * spread)
    return values, errors
