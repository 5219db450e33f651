"""Tail probabilities of the normal, Student's t, chi-squared and F distributions, without scipy.

References:
    Press et al. 2007, Numerical Recipes, 6.2 and 6.4: incomplete gamma and beta functions by series and continued
    fractions (the modified method of Lentz).
"""

from __future__ import annotations

import math
from statistics import NormalDist

_TINY = 1e-300
_TOLERANCE = 1e-16
_MAX_TERMS = 10_000

LEVEL = 0.95
"""The confidence level of all intervals."""
DETECTABLE_Z = 1.959964 + 0.841621
"""The effect, in standard errors, that a two-sided test at the 5% level detects with 80% power."""


def normal_p(z: float) -> float:
    """Return the two-sided p-value of a standard normal statistic."""
    return math.erfc(abs(z) / math.sqrt(2))


def t_p(t: float, freedom: float) -> float:
    """Return the two-sided p-value of Student's t."""
    return 1.0 if t == 0 else _beta(freedom / 2, 0.5, freedom / (freedom + t * t))


def chi_squared_p(value: float, freedom: float) -> float:
    """Return the upper tail probability of the chi-squared distribution."""
    return 1.0 if value <= 0 or freedom <= 0 else _upper_gamma(freedom / 2, value / 2)


def f_p(value: float, upper: float, lower: float) -> float:
    """Return the upper tail probability of F with `upper` (numerator) and `lower` degrees of freedom."""
    return 1.0 if value <= 0 else _beta(lower / 2, upper / 2, lower / (lower + upper * value))


def quantile(freedom: float | None = None) -> float:
    """Return the critical value for a 95% confidence interval: of Student's t, or normal if `freedom` is None."""
    low = NormalDist().inv_cdf((1 + LEVEL) / 2)
    if freedom is None:
        return low
    high = 2 * low
    while t_p(high, freedom) > 1 - LEVEL:
        high *= 2
    for _ in range(200):
        middle = (low + high) / 2
        if middle in (low, high):
            break
        low, high = (middle, high) if t_p(middle, freedom) > 1 - LEVEL else (low, middle)
    return high


def wilson(yes: float, people: float) -> tuple[float, float]:
    """Return the 95% Wilson score interval of a proportion (Wilson 1927)."""
    z = quantile()
    proportion, correction = yes / people, z * z / people
    middle = (proportion + correction / 2) / (1 + correction)
    margin = z * math.sqrt(proportion * (1 - proportion) / people + correction / people / 4) / (1 + correction)
    return max(0.0, middle - margin), min(1.0, middle + margin)


def _beta(a: float, b: float, x: float) -> float:
    """Return the regularised incomplete beta function."""
    if x <= 0 or x >= 1:
        return float(x >= 1)
    front = math.exp(math.lgamma(a + b) - math.lgamma(a) - math.lgamma(b) + a * math.log(x) + b * math.log1p(-x))
    if x < (a + 1) / (a + b + 2):
        return front * _beta_fraction(a, b, x) / a
    return 1 - front * _beta_fraction(b, a, 1 - x) / b


def _beta_fraction(a: float, b: float, x: float) -> float:
    """Evaluate the continued fraction of the incomplete beta function by Lentz's method."""
    c, d = 1.0, 1 / _away_from_zero(1 - (a + b) * x / (a + 1))
    fraction = d
    for m in range(1, _MAX_TERMS):
        for factor in (
            m * (b - m) * x / ((a + 2 * m - 1) * (a + 2 * m)),
            -(a + m) * (a + b + m) * x / ((a + 2 * m) * (a + 2 * m + 1)),
        ):
            d = 1 / _away_from_zero(1 + factor * d)
            c = _away_from_zero(1 + factor / c)
            fraction *= c * d
        if abs(c * d - 1) < _TOLERANCE:
            break
    return fraction


def _upper_gamma(a: float, x: float) -> float:
    """Return the regularised upper incomplete gamma function."""
    front = math.exp(a * math.log(x) - x - math.lgamma(a))
    if x < a + 1:
        term = total = 1 / a
        for n in range(1, _MAX_TERMS):
            term *= x / (a + n)
            total += term
            if term < total * _TOLERANCE:
                break
        return max(0.0, 1 - front * total)
    b = x + 1 - a
    c, d = 1 / _TINY, 1 / b
    fraction = d
    for n in range(1, _MAX_TERMS):
        factor = -n * (n - a)
        b += 2
        d = 1 / _away_from_zero(factor * d + b)
        c = _away_from_zero(b + factor / c)
        fraction *= c * d
        if abs(c * d - 1) < _TOLERANCE:
            break
    return front * fraction


def _away_from_zero(value: float) -> float:
    return value if abs(value) > _TINY else _TINY
