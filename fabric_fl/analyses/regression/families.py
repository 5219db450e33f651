"""The regression families (linear, logistic, Poisson and Cox) and their options in task files."""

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
    """Linear regression, which estimates differences in a numeric outcome."""

    options = _REGRESSION | _INTERCEPT


class Logistic(FederatedRegression):
    """Logistic regression, which estimates odds ratios for a yes-no outcome."""

    options = _REGRESSION | _INTERCEPT
    iterates = True


class Poisson(FederatedRegression):
    """Poisson regression, which estimates rate ratios for a count."""

    options = _REGRESSION | _INTERCEPT | {"time": "the column with the time over which the events were counted"}
    iterates = True


class Cox(FederatedRegression):
    """Cox proportional hazards regression, which estimates hazard ratios."""

    options = _REGRESSION | {"time": "the column with the time until the event, or the end of observation"}
    iterates = True
