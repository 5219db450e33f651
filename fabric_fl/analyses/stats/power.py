"""The smallest difference that a question would show in 4 of 5 cases, before anybody has asked it.

Only how many there are goes in, and how the column that is asked about lies among the others: never how the answer
differs by it, so that nobody chooses a question by its answer.

References:
    D. A. Schoenfeld, Sample-size formula for the proportional-hazards regression model, Biometrics 39 (1983).
    F. Y. Hsieh, P. W. Lavori, Sample-size calculations for the Cox proportional hazards regression model with nonbinary
    covariates, Controlled Clinical Trials 21 (2000).
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.regression.likelihood import COX, LINEAR, LOGISTIC, POISSON

SEEN = 1.959964 + 0.841621
"""How many standard errors a difference has that is seen in 4 of 5 cases: an interval of 95 % then lacks 0."""

Float64 = npt.NDArray[np.float64]
Integers = npt.NDArray[np.int64]

_VARIANCES: Mapping[str, Callable[[Float64], float]] = {
    LINEAR: lambda answers: float(answers.var()),
    LOGISTIC: lambda answers: float(answers.mean() * (1 - answers.mean())),
    POISSON: lambda answers: float(answers.mean()),
    COX: lambda answers: float(answers.mean()),
}
"""The variance of one outcome, as each regression assumes it."""


def smallest(kind: str, answers: Float64, asked: Float64, others: Float64, patients: Integers | None = None) -> float:
    """Return the smallest coefficient of a column that would be seen: a logarithm of a ratio, or a difference.

    Args:
        kind: cox, logistic, poisson or linear.
        answers: Of each record, `[n]`: 1 for yes, or a number.
        asked: The column, `[n]`.
        others: What is held equal, `[n, columns]`.
        patients: The number of each record's patient, from 0, `[n]`; None if each has one record.

    Returns:
        Infinity where the column is always the same, or follows from the others.
    """
    design = np.column_stack([np.ones(len(asked)), others])
    left = asked - design @ np.linalg.lstsq(design, asked, rcond=None)[0]
    spread = float(np.mean(left**2))  # of the column within who is equal otherwise
    if spread <= 1e-9 * max(1.0, float(np.var(asked))):
        return math.inf
    variance = _VARIANCES[kind](answers)
    information = len(answers) / max(variance, 1e-12) if kind == LINEAR else len(answers) * variance
    # Counts often vary more than their mean, and so do the totals of patients with several records.
    totals = np.bincount(np.arange(len(answers)) if patients is None else patients, answers - answers.mean())
    dispersion = max(1.0, float(totals @ totals) / max(len(answers) * variance, 1e-12))
    return SEEN * math.sqrt(dispersion / (max(information, 1e-12) * spread))
