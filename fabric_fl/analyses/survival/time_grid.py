"""Choose the times at which survival curves are published: their steps, their end, and when risks are compared.

These follow from two rounds of rounded counts on a grid of round times. First, each organisation reports how long it
has observed every group. Then those that can contribute to the whole curve count events and people at risk.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import count

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.findings import Time
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.stats.min_cell_size import are_enough
from fabric_fl.data.schema import CELLS, Number
from fabric_fl.data.spec import DataSpec

_IN_A_YEAR = {"day": 365.25, "d": 365.25, "week": 365.25 / 7, "month": 12.0, "year": 1.0}
_POINTS = 56  # The grid has at most this many times within the observed follow-up,
_SPARE = 8  # and this many later ones, for an analysis that is repeated after longer follow-up.
_CONTRIBUTING = 0.9  # Curves end once the organisations that still follow every group have less of the weight.


@dataclass(frozen=True)
class Steps:
    """The times at which survival curves are published, as indices into a `Timeline`'s candidate times.

    Attributes:
        ends: The end of each time step of the curves; empty if there are no curves.
        horizon: The time in `ends` at which risks are compared; None if too few people were observed long enough, or
            had the event by then.
    """

    ends: tuple[int, ...] = ()
    horizon: int | None = None


class Timeline:
    """The candidate follow-up times at which an analysis may publish its survival curves.

    Args:
        terms: The task's data specification. Its analysis plan may set the time at which risks are compared.
        column: The time until the event or the end of observation.
        organisations: Number of organisations that take part.

    Attributes:
        times: The candidate times, ascending from 0.
        borders: The same times as the integers that the column stores, such as 15 for 1.5 with one decimal.
    """

    def __init__(self, terms: DataSpec, column: Number, organisations: int) -> None:
        self._least, self._needed = terms.schema.least, events_needed(terms.schema.least, organisations)
        low, high = column.bounds
        observed = last_observed(low, high, None if terms.counts is None else terms.counts[column.name])
        grid, planned = dict(_grid(column, max(observed, 1), high)), terms.plan.at if terms.plan else None
        at = None if planned is None else _border(planned, column)
        if at is not None:
            grid.setdefault(at, Time(at / 10**column.decimals, at / 10**column.decimals, _plural_unit(column)))
        self.borders: npt.NDArray[np.int64] = np.array(sorted(grid))
        self.times = tuple(grid[border] for border in self.borders.tolist())
        self._planned = None if at is None else int(np.searchsorted(self.borders, at))

    def __len__(self) -> int:
        return len(self.times)

    def end(self, reach: Float64) -> int:
        """Return the index of the last candidate time that the survival curves may reach; 0 if there is none.

        The curves are weighted averages over organisations. Those that still follow every group at that time must have
        at least 90% of the total weight, and large enough groups.

        Args:
            reach: Three sums for each candidate time, over the organisations whose follow-up lasts that long. They are
                the organisations' weights, how many have half the minimum cell size in every group, and how many have
                the full size. The shape is `[3, times]`.
        """
        weight, some, many = reach
        goes_on = (weight >= _CONTRIBUTING * weight[0]) & are_enough(some, many)
        if self._planned is not None and goes_on[self._planned]:  # Lose no organisation that reaches the planned time.
            goes_on &= weight >= weight[self._planned]
        return max(int(np.argmin(np.append(goes_on, False))) - 1, 0)

    def steps(self, end: int, events: Float64, at_risk: Float64) -> Steps:
        """Choose the times at which survival curves are published, so that each step has enough events in every group.

        The result also names the horizon, the time at which risks are compared, if there is one. The first step needs
        enough events only over all groups together.

        Args:
            end: Index of the last candidate time that may be chosen.
            events: Rounded counts of the events up to each time, `[groups, times]`.
            at_risk: Rounded counts of the people still observed at each time, `[groups, times]`.
        """
        enough = [at for at in range(1, end + 1) if events[:, at].sum() >= self._needed]
        if not enough:
            return Steps()
        horizon = self._horizon(end, at_risk)
        horizon = horizon if horizon in enough else None
        ends = [horizon or enough[0]]
        for at in range(ends[0] - 1, 0, -1):
            if min((events[:, ends[0]] - events[:, at]).min(), events[:, at].min()) >= self._needed:
                ends.insert(0, at)
        for at in range(ends[-1] + 1, end + 1):
            if (events[:, at] - events[:, ends[-1]]).min() >= self._needed:
                ends.append(at)
        return Steps(tuple(ends), horizon)

    def _horizon(self, end: int, at_risk: Float64) -> int | None:
        """Return the index of the grid time at which risks are compared; None if no time qualifies.

        The horizon is the plan's time if anyone is still observed then. Otherwise it is the latest whole year, or
        month, at which each group has twice the minimum cell size.
        """
        if self._planned is not None and self._planned <= end and at_risk[:, self._planned].any():
            return self._planned
        observed = [at for at in range(1, end + 1) if at_risk[:, at].min() >= 2 * self._least]
        roundness = {"years": 2, "months": 1}
        whole = {at: roundness.get(self.times[at].unit, 0) * (self.times[at].count % 1 == 0) for at in observed}
        return max(observed, key=lambda at: (whole[at], at), default=None)


def last_observed(low: int, high: int, counted: Sequence[int] | None) -> int:
    """Return the approximate end of follow-up, from the histogram of follow-up times counted before the task.

    Args:
        low: The earliest time that the schema allows.
        high: The latest time that the schema allows.
        counted: The number of missing times, then the counts in 64 equally wide bins from `low` to `high`. If it is
            None, the result is `high`.
    """
    cells = [cell for cell, number in enumerate(counted or ()) if cell and number]
    return low + (high - low) * max(cells, default=CELLS) // CELLS


def events_needed(least: int, organisations: int) -> int:
    """Return how large a sum of rounded event counts must be to guarantee at least `least` true events.

    Counts are rounded to multiples of three, so each is at most 2 too high, and at most three times the true count.
    """
    return min(least + 2 * organisations, 3 * least)


def _grid(column: Number, observed: int, high: int) -> Iterator[tuple[int, Time]]:
    """Yield round-numbered candidate times for survival curves, each as (integer stored in the time column, `Time`).

    `observed` is the end of follow-up, and `high` the latest time that the schema allows. If two times have the same
    stored integer, the one that is yielded later is the rounder number.
    """
    scale, unit = 10**column.decimals, _plural_unit(column)
    year = _IN_A_YEAR.get((column.unit or "").lower().removesuffix("s"))
    months = None if year is None else observed / scale / year * 12
    yield 0, Time(0.0, 0.0, unit)
    if months is None or months < _POINTS / 4:
        step = next(step for step in _round_numbers() if observed / step <= _POINTS - math.ceil(months or 0))
        for border in _multiples(step, observed / step, high / step):
            yield border, Time(border / scale, border / scale, unit)
    if year is not None and months is not None:
        lengths = (
            length for number in _round_numbers() for length in ((1, 2, 3, 6, 12) if number == 1 else (12 * number,))
        )
        step = next(length for length in lengths if months / length <= _POINTS and length * year * scale >= 12)
        for number in _multiples(step, months / step, high / scale / year * 12 / step):
            border = _border(number * year / 12, column)
            count_and_unit = (number / 12, "years") if number % 12 == 0 else (float(number), "months")
            yield border, Time(border / scale, *count_and_unit)


def _multiples(step: int, observed: float, highest: float) -> Iterator[int]:
    """Yield candidate times for survival curves: each multiple of `step` during follow-up, then a few sparser ones.

    `observed` is the end of follow-up, and `highest` the latest time that the schema allows, both divided by `step`.
    """
    last = math.ceil(observed)
    stride = max(1, math.ceil((highest - last) / _SPARE))
    yield from (
        step * number for number in (*range(1, last + 1), *range(last + stride, math.floor(highest) + 1, stride))
    )


def _round_numbers() -> Iterator[int]:
    """Return the endless sequence 1, 2, 5, 10, 20, 50, and so on."""
    return (factor * 10**power for power in count() for factor in (1, 2, 5))


def _border(time: float, column: Number) -> int:
    """Convert a time to the integer coding of the time column, rounding down to the column's last decimal."""
    return math.floor(time * 10.0**column.decimals + 1e-6)


def _plural_unit(column: Number) -> str:
    unit = column.unit or ""
    return f"{unit.lower()}s" if unit.lower() in ("day", "week", "month", "year") else unit
