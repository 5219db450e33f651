"""Choose histogram bins with about equally many people, to estimate quartiles and ranks of skewed values.

Each histogram determines the bins (cells) of the next. Values are in units of the column's last decimal, and a bin
holds the values above one boundary, up to and including the next. Only integers are used, so that all organisations get
the same boundaries.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, pairwise

from fabric_fl.data.schema import CELLS, Number
from fabric_fl.data.spec import DataSpec

_MIN_CELLS = 16
_PEOPLE_PER_CELL = 20  # the intended number of people per bin, within the limits on the number of bins


def first_ends(terms: DataSpec, column: Number) -> list[int]:
    """Return histogram bin boundaries for a numeric column, such that the bins have about equally many people.

    They are estimated from the equal-width histogram that was counted before the task. `next_ends` refines them.
    """
    low, high = column.bounds
    ends = [low - 1, *(low - 1 - (low - high) * cell // CELLS for cell in range(1, CELLS)), high]
    return next_ends(ends, [0] * CELLS if terms.counts is None else terms.counts[column.name][1:])


def next_ends(ends: Sequence[int], people: Sequence[int]) -> list[int]:
    """Return new boundaries for a histogram, so that its bins (at most 64) have about equally many people.

    A value that many people have gets its own bin, and so do the empty ranges below and above all people's values.

    Args:
        ends: Boundaries of the current bins, ascending.
        people: Number of people in each current bin.
    """
    below = [0, *accumulate(people[: len(ends) - 1])]
    if not below[-1]:
        return sorted(set(ends))
    count = min(max(below[-1] // _PEOPLE_PER_CELL, _MIN_CELLS), CELLS - 2)
    inner = []
    for part in range(1, count):
        cell = bisect_left(below, -(-part * below[-1] // count)) - 1
        inside, width = part * below[-1] - count * below[cell], ends[cell + 1] - ends[cell]
        inner.append(ends[cell] - (-inside * width // (count * people[cell])))  # interpolated, and rounded up
    frequent = (value - 1 for value, following in pairwise(inner) if value == following)
    outer = ends[bisect_left(below, 1) - 1], ends[bisect_left(below, below[-1])]
    return sorted({ends[0], *outer, *inner, *frequent, ends[-1]})
