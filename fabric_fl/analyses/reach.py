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

import numpy as np
import numpy.typing as npt

SEEN = 1.959964 + 0.841621
"""How many standard errors a difference has that is seen in 4 of 5 cases: an interval of 95 % then lacks 0."""

Float64 = npt.NDArray[np.float64]


def smallest(kind: str, answers: Float64, asked: Float64, others: Float64) -> float:
    """Return the smallest coefficient of a column that would be seen: a logarithm of a ratio, or a difference.

    Args:
        kind: cox, logistic, poisson or linear.
        answers: Of each record, `[n]`: 1 for yes, or a number.
        asked: The column, `[n]`.
        others: What is held equal, `[n, columns]`.

    Returns:
        Infinity where the column is always the same, or follows from the others.
    """
    design = np.column_stack([np.ones(len(asked)), others])
    left = asked - design @ np.linalg.lstsq(design, asked, rcond=None)[0]
    spread = float(np.mean(left**2))  # of the column within who is equal otherwise
    if spread <= 1e-9 * max(1.0, float(np.var(asked))):
        return math.inf
    return SEEN / math.sqrt(max(_information(kind, answers), 1e-12) * spread)


def _information(kind: str, answers: Float64) -> float:
    """Return how much all records tell, for a column whose variance is 1."""
    if kind == "linear":
        return len(answers) / max(float(np.var(answers)), 1e-12)
    if kind == "logistic":
        share = float(answers.mean())
        return len(answers) * share * (1 - share)
    return float(answers.sum())  # events
