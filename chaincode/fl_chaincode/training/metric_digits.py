"""Encode very large or very small metrics, such as a loss of 2.8e10 or 3e-8, as integers that keep their order.

The ledger holds metrics as whole millionths, in which the first of these is capped and the second is 0. So a validator
reports a second integer beside such a metric, under the metric's name plus `SUFFIX`. That integer holds a decimal
exponent and seven digits, and is ordered as the values are, so the median of these integers is that of the values.
"""

from collections.abc import Mapping

SUFFIX = ".digits"
CAP = 10**12
"""Validators limit a metric to plus or minus this many millionths."""

FINE = 1000
"""From this many millionths on, a metric has four significant digits, and needs no second integer."""

DIGITS = 7
EXPONENT = 50
"""The largest decimal exponent, positive or negative, that can be encoded."""

ONE: int = 10 ** (EXPONENT + DIGITS)
"""The number 1 in the unit that `value_of` returns."""

MILLIONTH = ONE // 10**6


def encode_digits(digits: int, exponent: int) -> int:
    """Encode a metric d.dddddd * 10^exponent as one integer; a larger metric gives a larger integer.

    `digits` is the seven significant digits as a signed integer: -2.8e10 has -2800000 and the exponent 10.
    """
    # The shifted exponent is at least 1, and is written before the seven digits, so it decides the order first.
    size: int = (exponent + EXPONENT + 1) * 10**DIGITS + abs(digits)
    return size if digits > 0 else -size


def value_of(metrics: Mapping[str, int], name: str) -> int | None:
    """Return the metric `name` at the best precision available, multiplied by `ONE`; None if `metrics` lacks it.

    `metrics` holds the validators' medians: the metric in millionths, and perhaps its significant digits under `name`
    plus `SUFFIX`. The digits are used only if the value in millionths is capped or has fewer than four digits, and the
    two entries agree. So if only a minority reports digits, it cannot change the value in millionths.
    """
    if name not in metrics:
        return None
    millionths, number = metrics[name], metrics.get(name + SUFFIX, 0)
    # This reverses `encode_digits`. `places` is the shifted exponent, and is 0 if there is no second integer.
    places, digits = abs(number) // 10**DIGITS, abs(number) % 10**DIGITS
    if not 0 < places <= 2 * EXPONENT + 1 or FINE <= abs(millionths) < CAP:
        return millionths * MILLIONTH
    value: int = (digits if number > 0 else -digits) * 10**places
    capped = max(-CAP * MILLIONTH, min(value, CAP * MILLIONTH))
    # The two entries agree if the precise value, once capped, is within one millionth of the rounded one.
    return value if abs(capped - millionths * MILLIONTH) <= MILLIONTH else millionths * MILLIONTH
