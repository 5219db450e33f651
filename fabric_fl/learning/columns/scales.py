"""Compare the spread of an organisation's columns with that in the others' records, to find different units."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from fractions import Fraction

from fabric_fl.learning.columns.own_totals import ColumnTotals
from fabric_fl.learning.columns.values import FRACTION_BITS, Columns
from fabric_fl.notices import Notice

_RATIO = 10
_FEWEST_UNCOMMON = 10
"""A column that has fewer values besides its commonest one is nearly constant, and its spread shows no unit."""
_ROUNDING = 1e-13
"""The share of the common variance that its rounding to floats can leave after the subtraction."""


def scale_notices(
    columns: Columns, own: Sequence[ColumnTotals], common: Iterable[tuple[int, float, float]]
) -> Iterator[Notice]:
    """Yield a warning that names the columns whose standard deviation differs tenfold from that of the others.

    The common deviation would not do: a member with far larger values has nearly all of it, and would not be warned.

    Args:
        columns: The organisation's records.
        own: The totals that it has sent.
        common: The count, mean and standard deviation of each column over all organisations.
    """
    findings = []
    for name, values, totals, figures in zip(columns.names, columns.values.T, own, common, strict=True):
        is_yes_no = all(value in (0, 1) or math.isnan(value) for value in values)
        if is_yes_no or totals.uncommon < _FEWEST_UNCOMMON or (pair := _deviations(totals, *figures)) is None:
            continue
        if max(pair) >= _RATIO * min(pair):
            findings.append(f"{pair[0]:.3g} against {pair[1]:.3g} in the column {name!r}")
    if findings:
        more = f", and likewise in {len(findings) - 3} more" if findings[3:] else ""
        yield Notice(
            "FL-WARN-COLUMN-SCALE",
            "The standard deviation of your records differs tenfold from that of the others': "
            f"{'; '.join(findings[:3])}{more}. Check with them that all use the same unit.",
        )


def _deviations(own: ColumnTotals, count: int, mean: float, deviation: float) -> tuple[float, float] | None:
    """Return a column's standard deviation here and in the others' records; None if they have no spread."""
    rest = int(count) - own.values
    if rest < _FEWEST_UNCOMMON:
        return None
    own_mean = Fraction(own.total, own.values << FRACTION_BITS)
    own_variance = float(Fraction(own.squares, own.values << 2 * FRACTION_BITS) - own_mean**2)
    between = own.values * count / rest * float(own_mean - Fraction(mean)) ** 2
    others = count * deviation**2 - own.values * own_variance - between
    if others <= _ROUNDING * count * (deviation + abs(mean)) * deviation:
        return None
    return math.sqrt(own_variance), math.sqrt(others / rest)
