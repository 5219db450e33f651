"""The four regressions by the names that task files have for them."""

from __future__ import annotations

from fabric_fl.analyses.options import COLUMNS
from fabric_fl.analyses.regression.client import FederatedRegression

_REGRESSION = COLUMNS | {
    "reference": "the reference level of each category, with which the other levels are compared",
    "penalty": "shrinks coefficients towards 0 (ridge), for many columns or few records; by default 0",
    "within": "a column whose subgroups get separate effects; it needs an interaction such as `treated:sex`",
    "robust": "`true` for robust (sandwich) standard errors, which are the default for poisson",
}
_INTERCEPT = {
    "intercept": "`common` for one intercept for all organisations; by default, each has its own",
    "level": "the earlier name of `intercept`",
}


class Linear(FederatedRegression):
    """Differences of a number."""

    options = _REGRESSION | _INTERCEPT


class Logistic(FederatedRegression):
    """Odds ratios of yes and no."""

    options = _REGRESSION | _INTERCEPT
    iterates = True


class Poisson(FederatedRegression):
    """Rate ratios of a count."""

    options = _REGRESSION | _INTERCEPT | {"time": "the column with the time over which the events were counted"}
    iterates = True


class Cox(FederatedRegression):
    """Hazard ratios."""

    options = _REGRESSION | {"time": "the column with the time until the event, or the end of observation"}
    iterates = True
