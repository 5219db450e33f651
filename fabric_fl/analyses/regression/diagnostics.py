"""How well a regression holds between organisations, over time and for single people, by what its last round opened.

References:
    DeLong, DeLong and Clarke-Pearson 1988, for the error of an area under the ROC curve.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from fabric_fl.analyses.findings import Estimate, Tenth
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.regression.diagnostic_sums import RANGES
from fabric_fl.analyses.regression.fit import Fit
from fabric_fl.analyses.regression.prediction import auc_within
from fabric_fl.analyses.regression.shared import SharedRegression
from fabric_fl.analyses.stats.distributions import chi_squared_p, quantile, wilson

_TENTHS = 10


@dataclass(frozen=True)
class Area:
    """In which share of all pairs of one yes and one no the yes has the higher risk, with its 95 % interval."""

    share: float
    low: float
    high: float


def between_p(fit: Fit, row: int) -> float | None:
    """Return how often chance alone lets organisations differ so much in a row; None where fewer than two tell it."""
    if row >= len(fit.examined.able) or row in fit.why:
        return None
    able = round(float(fit.examined.able[row]))
    return None if able < 2 else chi_squared_p(float(fit.examined.apart[row]), able - 1)


def link_p(fit: Fit, dispersion: float = 1.0) -> float | None:
    """Return the p-value of the square of the prediction as one more column; None if that follows from the others.

    Args:
        fit: The regression.
        dispersion: How many times as much the outcomes vary as the model's weights say.
    """
    cross, (square, slope) = fit.checks.link[:-2], fit.checks.link[-2:].tolist()
    variance = square - float(cross @ fit.inverse @ cross)
    return (
        chi_squared_p(slope**2 / variance / dispersion, 1)
        if dispersion and variance > 1e-8 * max(1.0, square)
        else None
    )


def tested_columns(study: SharedRegression, fit: Fit) -> Iterator[tuple[str, list[int]]]:
    """Yield the columns of a Cox model of which it is tested whether ratios change with time: each, and "" for all."""
    if not study.tests_time(fit.course) or not fit.examined.second.any():
        return
    there = np.flatnonzero(fit.inverse.diagonal() > 0).tolist()
    blocks: dict[str, list[int]] = {}
    for index in there:
        factors = study.design.terms.terms[index].factors
        blocks.setdefault(":".join(dict.fromkeys(factor.column.name for factor in factors)), []).append(index)
    yield from blocks.items()
    yield "", there


def time_tests(study: SharedRegression, fit: Fit) -> Iterator[tuple[str, float, int]]:
    """Yield for each column of a Cox model chi-squared and its degrees of freedom for a ratio that changes with time.

    The last one, under the name "", is for all columns together.
    """
    made = fit.examined
    for name, places in tested_columns(study, fit):
        cross = made.first[:, places]
        variance = made.second[np.ix_(places, places)] - cross.T @ fit.inverse @ cross
        slope = made.time[places]
        yield name, float(slope @ np.linalg.pinv(variance, hermitian=True) @ slope), len(places)


def auc_of(fit: Fit) -> Estimate | None:
    """Return a logistic regression's AUC: within organisations, or in version 3 by ranges of risk."""
    if "auc" in fit.known:
        return auc_within(fit.known)
    ranged = area(fit.examined.ranges)
    return None if ranged is None else Estimate(ranged.share, ranged.low, ranged.high)


def area(ranges: Float64) -> Area | None:
    """Return the area under the ROC curve of people whose risks are known by range; None where all answer alike."""
    yes, no = ranges[:, 0], ranges[:, 1]
    if not yes.sum() or not no.sum():
        return None
    below = np.cumsum(no) - no / 2  # of each yes: the no with a lower risk, and half of those with the same
    above = yes.sum() - np.cumsum(yes) + yes / 2
    of_yes, of_no = below / no.sum(), above / yes.sum()
    share = float(yes @ of_yes / yes.sum())
    spreads = [
        float(count @ (part - share) ** 2) / max(1.0, float(count.sum()) - 1) / float(count.sum())
        for count, part in ((yes, of_yes), (no, of_no))
    ]
    reach = quantile() * math.sqrt(sum(spreads))
    return Area(share, max(0.0, share - reach), min(1.0, share + reach))


def calibration(ranges: Float64) -> tuple[Tenth, ...]:
    """Return people by risk in ten groups or fewer, of which each has about a tenth of them."""
    people = ranges.sum(axis=1)
    total = float(people.sum())
    middles = (np.arange(len(ranges)) + 0.5) / RANGES
    tenths, start, run = [], 0, 0.0
    for place in range(len(ranges)):
        run += float(people[place])
        is_last = not people[place + 1 :].any()
        if run and (run >= total / _TENTHS or is_last):
            here = slice(start, place + 1)
            yes = float(ranges[here, 0].sum())
            low, high = wilson(yes, run)
            tenths.append(Tenth(float(people[here] @ middles[here]) / run, yes / run, low, high, round(run)))
            start, run = place + 1, 0.0
        if is_last:
            break
    return tuple(tenths)
