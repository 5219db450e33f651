"""Encode integer totals (sums over records) as base-256 digits, so that federated averaging can add them exactly.

A round's updates are 32-bit fixed-point numbers, here with 13 fractional bits, and its model is float32. Neither can
hold a large total exactly. So an organisation sends each total as `width` base-256 digits, lowest first. An update is
the model minus these digits, which stays below 2^17 in size and so fits. The committed mean times the number of
organisations, rounded, is the sum of all their digits.

To each digit but the last, an organisation adds 256 times a secret byte c, and subtracts c from the next digit. The
total stays the same. Without this, the digit sums would reveal how the total is divided among the organisations.
"""

from __future__ import annotations

from typing import Any

import numpy as np
import numpy.typing as npt

BASE = 256
MAX_ORGANISATIONS = 32
"""With up to this many organisations, every sum of digits can be recovered exactly from float32."""

_MAX_INT64_DIGITS = 8  # Up to this many digits are added in int64, modulo 2^64: the sum itself fits.

Integers = npt.NDArray[Any]
"""int64, or Python's integers where they are larger."""


def digits(totals: Integers, width: int, secret: npt.NDArray[np.uint8] | None = None) -> npt.NDArray[np.float64]:
    """Encode integers as base-256 digits, lowest first, in one flat vector of length `n * width`.

    Small digits survive federated averaging in float32 exactly, whereas large integers would be rounded.

    Args:
        totals: The integers, `[n]`. The last digit of each takes the remainder, and must stay within ±2^16.
        width: Number of digits per total.
        secret: Random carries, `[n, width - 1]`; None for none. For each byte c, 256·c is added to a digit and c is
            subtracted from the next, so the value stays the same. The carries keep the summed digits from revealing how
            a total is divided among the organisations.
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
    """Decode integer sums over all organisations from `mean`, the federated average of their base-256 digits.

    Each sum has `width` digits. The result is int64 if `width` is at most 8, and Python integers otherwise.
    """
    sums = np.rint(mean.astype(np.float64) * organisations).astype(np.int64).reshape(-1, width)
    if width <= _MAX_INT64_DIGITS:
        return np.asarray((sums << np.arange(0, 8 * width, 8)).sum(axis=1))
    total = sums[:, -1].astype(object)
    for place in range(width - 2, -1, -1):
        total = total * BASE + sums[:, place].astype(object)
    return np.asarray(total, object)


def steps(values: npt.NDArray[np.float64], bits: int) -> Integers:
    """Convert floats to fixed point: multiply by 2^bits, round, and return an array of Python integers."""
    scaled = np.rint(np.ldexp(values, bits))
    return np.array([int(value) for value in scaled.tolist()], object)


def from_steps(numbers: Integers, bits: int) -> npt.NDArray[np.float64]:
    """Return multiples of 2^-bits as the nearest float64; the inverse of `steps`."""
    return np.array([int(number) / (1 << bits) for number in numbers.tolist()], np.float64)
