"""Detect plausible but suspicious numbers: a missing-value code such as 999, or a whole column in another unit."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator
from fractions import Fraction

import numpy as np

from fabric_fl.data.clarifications import UNIT, Clarification
from fabric_fl.data.parsing.units import conversions, offered_units
from fabric_fl.data.schema import DEFAULT_MIN_COUNT, Number
from fabric_fl.data.values import Integers, missing_in

_MISSING_CODES = (
    "9 77 88 98 99 99.9 777 888 997 998 999 999.9 7777 8888 9998 9999 99999 999999 9999999 "
    "-1 -7 -8 -9 -77 -88 -99 -999 -9999"
)
"""What SPSS users and surveys write for a missing value."""
_SAMPLE_SIZE = 100_000
_NEIGHBOURS, _PEAK = 5, 5  # A code is `_PEAK` times as frequent as each of `_NEIGHBOURS` values on either side.


def code_questions(
    column: Number, values: Integers, steps_of: Callable[[str], int | None], answered: Collection[str]
) -> Iterator[Clarification]:
    """Yield a question to the table's owner for each number, such as 999, that may be a code for a missing value.

    A common missing-value code is suspect if it is far from all other values, or is far more frequent.

    Args:
        column: The column's definition in the schema.
        values: The column's values as fixed-point integers: each value times 10**decimals.
        steps_of: Converts a number's text, as written in the file, to such an integer.
        answered: The codes about which the table's owner has already answered.
    """
    sample = _sample(values)
    if len(sample) < DEFAULT_MIN_COUNT:
        return
    numbers, counts = np.unique(sample, return_counts=True)
    codes = {
        steps: code
        for code in reversed(_MISSING_CODES.split())
        if ("." not in code or column.decimals) and (steps := steps_of(code)) is not None and steps in numbers
    }
    for steps, code in sorted(codes.items()):
        # Compare the code with the real values: ignore other suspected codes, unless they are shorter than this one.
        is_other = ~np.isin(numbers, [each for each in codes if len(codes[each]) >= len(code) or each == steps])
        count = int(counts[numbers == steps][0])
        if code not in answered and _looks_like_missing_code(code, steps, count, numbers[is_other], counts[is_other]):
            share = f"{np.count_nonzero(values == steps):,} of {np.count_nonzero(values != missing_in(values)):,}"
            text = f"{column.name}: {share} values are exactly {code}. Does {code} mean that the value is missing?"
            yield Clarification.of(f"{column.name}:{code}", text, assumed="value")


def _looks_like_missing_code(code: str, steps: int, count: int, others: Integers, counts: Integers) -> bool:
    """Return whether a number such as 999 or -1 is far from a column's other values, or far more frequent.

    `steps` is the code's stored integer, and `count` its frequency. `others` are the other distinct values in ascending
    order, and `counts` their frequencies. A short code such as 9 is often a real value, so it needs more evidence.
    """
    if len(others) < 2:
        return False
    if code.startswith("-") and others[0] >= 0 > steps:
        return count > 1 or len(code) > 2
    gap = max(steps - others[-1], others[0] - steps if steps < 0 else 0)
    if gap > max(others[-1] - others[0], 2 * np.diff(others).min()) * 0.75 and (count > 2 or len(code) > 2):
        return True
    place = int(np.searchsorted(others, steps))
    near = counts[max(0, place - _NEIGHBOURS) : place + _NEIGHBOURS]
    return len(code) > 1 and bool(count >= max(_PEAK * near.max(), counts.sum() / 200))


def typical_range(column: Number, values: Integers) -> tuple[float, float] | None:
    """Return the range of the middle two thirds of a column's values, to two digits; None if there are too few."""
    exact = _exact_range(column, values)
    return None if exact is None else (float(f"{exact[0]:.2g}"), float(f"{exact[1]:.2g}"))


def _exact_range(column: Number, values: Integers) -> tuple[float, float] | None:
    sample = _sample(values)
    if len(sample) < DEFAULT_MIN_COUNT:
        return None
    low, high = map(float, np.quantile(sample, (1 / 6, 5 / 6)) / 10**column.decimals)
    return low, high


def atypical(column: Number, values: Integers) -> str | None:
    """Return a warning if the middle two thirds of a column's values lie wholly outside its `usual` range; else None.

    The `usual` range is the one in which the schema expects two thirds of the values.
    """
    own, rounded = _exact_range(column, values), typical_range(column, values)
    if column.usual is None or own is None or rounded is None:
        return None
    # A drafted schema has the rounded range, and a written one may have any digits.
    if any(low <= float(column.usual[1]) and high >= float(column.usual[0]) for low, high in (own, rounded)):
        return None
    side, unit = "above" if own[0] > float(column.usual[1]) else "below", f" {column.unit}" if column.unit else ""
    return f"{column.name}: your typical values are far {side} the usual {' to '.join(column.usual)}{unit}"


def unit_question(column: Number, values: Integers) -> Clarification | None:
    """Return a question for a column's unit if its values are atypical, with the likeliest unit first; else None."""
    if (compared := atypical(column, values)) is None:
        return None
    own, usual = (sum(map(float, ends or ())) / 2 for ends in (typical_range(column, values), column.usual))
    known = conversions(column)
    if len(known) < 2:
        text = f"{compared}. If they are in another unit, convert them in your file. Are they in the same unit?"
        return Clarification.of(f"{column.name}:{UNIT}", text, assumed="same")

    def distance(unit: str) -> float:
        """Return how far the typical value, if converted from `unit`, is from the usual one, on a log scale."""
        zero, factor = known[unit]
        return abs(math.log(max(float((Fraction(own) - zero) * factor), 1e-9) / max(usual, 1e-9)))

    units = sorted(offered_units(column), key=distance)
    likely = "" if units[0] == column.unit else f" They would be closest in {units[0]}."
    choices = {unit: f"{column.name} is read in {unit}" for unit in units}
    return Clarification(f"{compared}.{likely} Which unit are they in?", column.name, choices, "unit", str(column.unit))


def _sample(values: Integers) -> Integers:
    """Return an evenly spaced sample of the values, without missing ones."""
    some = np.asarray(values[:: len(values) // _SAMPLE_SIZE + 1])
    return np.asarray(some[some != missing_in(values)], np.int64)
