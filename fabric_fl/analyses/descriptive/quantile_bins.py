"""Cells of a number that lie where the people are, so that quartiles and ranks of skewed values can be read from them.

Each count gives the cells of the next one. Values are whole steps of the column's last decimal, and a cell holds the
values after one end, up to and including the next. Only integers are used, so that all organisations get the same ends.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, pairwise

from fabric_fl.data.schema import CELLS, Number
from fabric_fl.data.spec import DataSpec

_FEWEST = 16
_PEOPLE = 20  # in each cell, if there are enough for the fewest cells


def first_ends(terms: DataSpec, column: Number) -> list[int]:
    """Return the ends of the cells that follow from the initial counts, whose cells are equally wide."""
    low, high = column.bounds
    ends = [low - 1, *(low - 1 - (low - high) * cell // CELLS for cell in range(1, CELLS)), high]
    return next_ends(ends, [0] * CELLS if terms.counts is None else terms.counts[column.name][1:])


def next_ends(ends: Sequence[int], people: Sequence[int]) -> list[int]:
    """Return the ends of at most `CELLS` cells with about equally many people.

    A value that many people have gets its own cell, and the ranges without people at both sides get theirs.

    Args:
        ends: Of the cells that were counted.
        people: How many are in each.
    """
    below = [0, *accumulate(people[: len(ends) - 1])]
    if not below[-1]:
        return sorted(set(ends))
    count = min(max(below[-1] // _PEOPLE, _FEWEST), CELLS - 2)
    inner = []
    for part in range(1, count):
        cell = bisect_left(below, -(-part * below[-1] // count)) - 1
        inside, width = part * below[-1] - count * below[cell], ends[cell + 1] - ends[cell]
        inner.append(ends[cell] - (-inside * width // (count * people[cell])))
    frequent = (value - 1 for value, following in pairwise(inner) if value == following)
    outer = ends[bisect_left(below, 1) - 1], ends[bisect_left(below, below[-1])]
    return sorted({ends[0], *outer, *inner, *frequent, ends[-1]})
