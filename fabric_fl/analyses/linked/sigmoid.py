"""The logistic function as a Fourier series, for evaluation on secret shares.

Secret shares can be added and multiplied, but not exponentiated. So a person's linear predictor is scaled to an angle,
and split into two random-looking summands a and b, each known to one pair of the four parties. Each pair computes its
sines and cosines locally. Because sin(a + b) = sin a · cos b + cos a · sin b, one secure sum of products then gives the
series. Each float64 operation is rounded separately, so both parties of a pair get the same bits on every system.
"""

from __future__ import annotations

import math
from decimal import Decimal, localcontext
from functools import cache

import numpy as np

from fabric_fl.analyses.linked.mpc import UInt64
from fabric_fl.analyses.regression.design_matrix import Float64

DIGITS = 50
"""The precision of `decimal`, which replaces `math` because its last bit differs between systems."""

_PI = Decimal("3.14159265358979323846264338327950288419716939937510582097494459230781640628620899862803482534211706798")
_LEAST = {False: Decimal("1e-7"), True: Decimal("1e-6")}  # By `slope`: the series ends at a coefficient below this.
_TURN = 48  # Angles are in units of 2^-48 of a full turn.
_MASK = np.uint64((1 << _TURN) - 1)


def logarithm(numerator: int, denominator: int) -> float:
    """Return ln(numerator / denominator), computed in decimal arithmetic so that every machine gets the same bits."""
    with localcontext() as context:
        context.prec = DIGITS
        return float((Decimal(numerator) / Decimal(denominator)).ln())


@cache
def amplitudes(half_period: int, *, slope: bool) -> tuple[float, ...]:
    """Return the square roots of the Fourier coefficients of the logistic function, or of its derivative.

    Args:
        half_period: L, half the period of the series.
        slope: Whether to return the derivative's coefficients (cosines) instead of the function's (sines).
    """
    roots: list[float] = []
    with localcontext() as context:
        context.prec = DIGITS
        pi, k = +_PI, 1
        while True:
            power = (pi * pi * k / half_period).exp()
            weight = 4 * pi / (half_period * (power - 1 / power))
            if slope:
                weight *= k * pi / half_period
            roots.append(float(weight.sqrt()))
            if weight < _LEAST[slope]:
                return tuple(roots)
            k += 2


def factors(beta: Float64, bits: tuple[int, ...], half_period: int) -> UInt64:
    """Return the regression coefficients as fixed-point integers, scaled for the logistic function's Fourier series.

    Multiplying a person's fixed-point columns by them gives the linear predictor as the series' argument: an angle, in
    units of 2^-48 of a full turn. `bits` holds each column's number of fractional bits, and `half_period` is half the
    series' period.
    """
    scaled = np.rint(beta * (2.0**47 / half_period) / 2.0 ** np.array(bits, np.float64))
    return np.array([int(number) % (1 << 64) for number in scaled.tolist()], np.uint64)


def waves(angle: UInt64, half_period: int, bits: int, *, slope: bool, turned: bool) -> UInt64:
    """Return the cosines and sines of one summand of an angle, for evaluating the logistic function's Fourier series.

    The angle is a person's scaled linear predictor, and each of its two summands is known to one pair of parties. The
    rows are the fixed-point cosine and sine of k times the summand for k = 1, 3, 5 …, each times the square root of its
    Fourier coefficient, `[2 * terms, people]`. By the angle addition formula, multiplying the rows for both summands
    and adding them up gives the series at the whole angle.

    Args:
        angle: One of the two summands of each person's angle, `[people]`.
        half_period: L, half the period of the series.
        bits: f, the number of fractional bits.
        slope: Whether the derivative of the logistic function is wanted.
        turned: Whether to arrange the rows as the second factor of the angle addition formula.
    """
    roots = amplitudes(half_period, slope=slope)
    rows = np.empty((2 * len(roots), len(angle)), np.int64)
    c, s = _circle(angle)
    c2, s2 = _doubled(c, s)
    for place, root in enumerate(roots):
        scale = math.ldexp(root, bits)
        cosine, sine = np.rint(c * scale), np.rint(s * scale)
        if turned:
            cosine, sine = (cosine, -sine) if slope else (sine, cosine)
        rows[2 * place], rows[2 * place + 1] = cosine, sine
        c, s = c * c2 - s * s2, s * c2 + c * s2
    return rows.view(np.uint64)


def _circle(angle: UInt64) -> tuple[Float64, Float64]:
    """Return cosine and sine of fixed-point angles, by a Taylor series that gives the same bits on every machine."""
    t = (angle & _MASK).astype(np.float64) * 2.0**-_TURN
    x = (t - np.rint(t)) * (math.pi / 2)  # a quarter of the angle, for which the Taylor series converges fast
    z = x * x
    c = np.full(len(x), 1.0 / math.factorial(16))
    for n in range(14, -1, -2):
        c = 1.0 / math.factorial(n) - c * z
    s = np.full(len(x), 1.0 / math.factorial(17))
    for n in range(15, 2, -2):
        s = 1.0 / math.factorial(n) - s * z
    s = x - (s * z) * x
    for _ in range(2):
        c, s = _doubled(c, s)
    return c, s


def _doubled(c: Float64, s: Float64) -> tuple[Float64, Float64]:
    """Return cos 2θ and sin 2θ, given cos θ and sin θ."""
    return 1.0 - 2.0 * (s * s), 2.0 * (s * c)
