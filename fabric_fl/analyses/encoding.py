"""Whole numbers of any size, as digits that a round of federated averaging adds without an error.

A round's updates are fixed-point numbers of 32 bits, here with 13 of them behind the point, and its model is float32.
Both hold small integers exactly: those of an update differ from the model's by less than 2^17. So an organisation sends
each total t as `width` digits to the base 256, lowest first, and the committed mean, times the number of organisations,
is the sum of everybody's digits again.

To each digit but the last an organisation adds 256 times a secret byte c, and takes c off the next one. The total stays
the same. Without it the digits' sums would tell how the total is divided among the organisations.
"""

from __future__ import annotations

from typing import Any

import numpy as np
import numpy.typing as npt

BASE = 256
MOST_ORGANISATIONS = 32
"""With so many every sum of digits is still a whole number in float32."""

_INT64 = 8  # so many digits at most are added up in int64, modulo 2^64: the sum itself fits

Integers = npt.NDArray[Any]
"""int64, or Python's integers where they are larger."""


def digits(totals: Integers, width: int, secret: npt.NDArray[np.uint8] | None = None) -> npt.NDArray[np.float64]:
    """Return the digits of each total, one total after the other, `[totals * width]`.

    Args:
        totals: Whole numbers `[n]`; the last digit, which is what the others leave, stays within ±2^16.
        width: Digits of each.
        secret: A byte for each digit but the last, `[n, width - 1]`; None for zeros.
    """
    rest = totals
    written = np.empty((len(totals), width), np.float64)
    for place in range(width - 1):
        carried: Any = 0 if secret is None else secret[:, place].astype(np.int64)
        written[:, place] = (rest % BASE).astype(np.float64) + BASE * carried
        rest = rest // BASE - carried
    written[:, -1] = rest.astype(np.float64)
    if len(totals) and np.abs(written[:, -1]).max() > 1 << 16:
        raise OverflowError("a total is too large for its digits")
    return written.reshape(-1)


def totals(mean: npt.NDArray[Any], organisations: int, width: int) -> Integers:
    """Return the totals that everybody's digits add up to, of which `mean` is what the model holds.

    They are int64 where `width` is at most 8, and Python's integers otherwise.
    """
    sums = np.rint(mean.astype(np.float64) * organisations).astype(np.int64).reshape(-1, width)
    if width <= _INT64:
        return np.asarray((sums << np.arange(0, 8 * width, 8)).sum(axis=1))
    total = sums[:, -1].astype(object)
    for place in range(width - 2, -1, -1):
        total = total * BASE + sums[:, place].astype(object)
    return np.asarray(total, object)


def steps(values: npt.NDArray[np.float64], bits: int) -> Integers:
    """Return numbers in whole steps of 2^-bits, as Python's integers: the product is exact before it is rounded."""
    scaled = np.rint(np.ldexp(values, bits))
    return np.array([int(value) for value in scaled.tolist()], object)


def from_steps(numbers: Integers, bits: int) -> npt.NDArray[np.float64]:
    """Return steps of 2^-bits as the nearest float64."""
    return np.array([int(number) / (1 << bits) for number in numbers.tolist()], np.float64)
