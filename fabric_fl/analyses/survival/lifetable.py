"""Curves whose steps have ten events or more, so that nobody reads on which day a single patient died.

The first round tells in threes how many events fell into each of 64 parts of the time. From that everybody derives the
same steps. The second round opens what happened in each of them. Who leaves within a step was watched for half of it.
The log-rank test needs no steps: each organisation compares its groups among its own records, at their exact times.

References:
    Cutler and Ederer 1958, Maximum Utilization of the Life Table Method in Analyzing Survival.
    Greenwood 1926, for the variance.
    Mantel 1966, for the test of whether groups differ; here each organisation is a stratum.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from fabric_fl.analyses import encoding
from fabric_fl.analyses.computation import Model, too_few
from fabric_fl.analyses.multiround import BITS, Reader
from fabric_fl.analyses.options import Options
from fabric_fl.analyses.regression.column_selection import Design
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.report import Report, equals_p
from fabric_fl.analyses.stats.distributions import chi_squared_p
from fabric_fl.analyses.stats.sweep import sweep
from fabric_fl.analyses.survival.kaplanmeier import (
    Counts,
    cells_told,
    differences,
    group_of,
    names_of,
    round_times,
    shares,
    time_and_groups,
)
from fabric_fl.analyses.survival.pooled_km import Grouped
from fabric_fl.analyses.survival.time_grid import events_needed, last_observed
from fabric_fl.data.random_rounding import running
from fabric_fl.data.schema import CELLS, Column
from fabric_fl.data.table import Table

VERSION = 3
"""Of the options in a task's record."""

_OPEN = 0.01
"""How much of a curve may depend on when people leave: so much it would change if they all left at a step's end."""

_NEAR = CELLS // 8
"""If observation goes on for so many parts of the time after the last event, or fewer, the last step has them, too."""

EVENT, WITHIN, LAST = range(3)
"""How somebody's time ends: with the event, within a step, or when his organisation's observation ended."""


@dataclass(frozen=True)
class LifeCurve:
    """The share without an event at the ends of steps, in one group.

    Attributes:
        group: Its name; "" for everybody.
        start: Where each step starts, in the unit of the time's column.
        end: Where it ends; what happens at that time belongs to it.
        at_risk: How many were watched when it began.
        ends: How their time ended in it, `[step, (event, within, last)]`.
        survival: The share without an event after it.
        low: The lower end of its 95 % interval.
        high: The upper end.
        left: How many were still watched after the last of these steps.
    """

    group: str
    start: Float64
    end: Float64
    at_risk: Counts
    ends: Counts
    survival: Float64
    low: Float64
    high: Float64
    left: int

    @property
    def watched(self) -> Counts:
        """Return how many were watched until the end of each step, and had no event."""
        return np.asarray(self.at_risk - self.ends[:, EVENT] - self.ends[:, WITHIN])

    @property
    def median(self) -> float | None:
        """Return when half have had an event, on the line between two steps; None if that is not seen."""
        times, survival = [*self.start[:1], *self.end], [1.0, *self.survival]
        at = next((at for at, share in enumerate(survival) if share <= 0.5), None)
        return (
            None if at is None else float(np.interp(0.5, [survival[at], survival[at - 1]], [times[at], times[at - 1]]))
        )

    def records(self) -> Iterator[dict[str, Any]]:
        """Yield each step with all digits."""
        for place in range(len(self.end)):
            event, within, last = self.ends[place].tolist()
            yield {
                "group": self.group or "all",
                "from": float(self.start[place]),
                "time": float(self.end[place]),
                "at_risk": int(self.at_risk[place]),
                "events": event,
                "left_within": within,
                "left_last": last,
                "watched": int(self.watched[place]),
                "survival": float(self.survival[place]),
                "low": float(self.low[place]),
                "high": float(self.high[place]),
            }


@dataclass(frozen=True)
class Second:
    """What the second round has opened.

    Attributes:
        curves: Of each group that has records, as far as they hold.
        borders: Where the first step starts, and where each one ends.
        events: In all steps.
        log_rank: Chi-squared of the test of whether groups differ.
        freedom: Its degrees of freedom.
    """

    curves: Sequence[LifeCurve]
    borders: Float64
    events: int
    log_rank: float
    freedom: int


class LifeTable(Grouped):
    """A survival analysis that finds its steps itself."""

    options = {  # noqa: RUF012 - nobody changes it
        "time": "the column with the time until the event, or the end of observation",
        "by": "the column whose groups are compared",
    }
    rounds = 2

    def _read(self, options: Options) -> None:
        options.whole("v", VERSION, VERSION, VERSION)
        self._names = options.name("time"), options.name("by")

    def _prepare(self) -> None:
        self.time, self.by = time_and_groups(self.terms, *self._names)
        self.design = None if self.by is None else Design(self.terms, [self.by.name], {}, ())
        low, high = self.time.bounds
        reached = last_observed(low, high, None if self.terms.counts is None else self.terms.counts[self.time.name])
        self.borders = np.array(list(_borders(low, reached, high)), np.int64)
        self.last = int(np.searchsorted(self.borders[1:-1], reached))
        self.fields |= {"v": VERSION, "time": self.time.name} | ({"by": self.by.name} if self.by else {})

    @property
    def length(self) -> int:
        """Return how many numbers everybody writes alike: whether it was counted, and what the first round has told."""
        return 2 + (self.design.groups if self.design else 0) + CELLS

    @property
    def room(self) -> int:
        """Return how many totals a round opens at most."""
        groups = len(names_of(self.by))
        return max(self.length, groups * (3 * CELLS + 1) + groups * (groups + 3) // 2)

    def expected(self, before: Model | None) -> Float64:
        """Return what everybody writes alike after the model before."""
        if before is None:
            return np.zeros(self.length)
        alike, opened = self.parts_of(before)
        return alike if alike[0] else np.array([1.0, *map(float, opened[: self.length - 1].tolist())])

    def totals(self, table: Table, before: Model | None = None) -> encoding.Integers:
        """Return what all write alike, and an organisation's own counts."""
        alike = self.expected(before)
        if not alike[0]:
            return self.joint(alike, np.array([*self.counted(table), *self._events(table)], object))
        by = self.compared(alike)
        group, names = group_of(by, self.joined(table, self.verdicts(alike[2:-CELLS]))), names_of(by)
        steps = self.steps(alike)
        if not len(steps):
            return self.joint(alike, np.zeros(0, object))
        ends = self._ends(table)
        step = np.searchsorted(self.borders[steps + 1], self._times(table), side="left")  # one more: still watched
        places = (group * (len(steps) + 1) + step) * 3 + np.where(step < len(steps), ends, 0)
        counts = np.bincount(places, minlength=len(names) * (len(steps) + 1) * 3).reshape(len(names), -1)[:, :-2]
        moments, moment = np.unique(self._times(table), return_inverse=True)
        places = (group * len(moments) + moment) * 2 + (ends != EVENT)
        exact = np.bincount(places, minlength=len(names) * len(moments) * 2).reshape(len(names), -1, 2)
        more, covariance, _ = differences(exact)
        test = np.concatenate([more, covariance[np.triu_indices(len(names))]])
        return self.joint(alike, np.array([*counts.reshape(-1).tolist(), *encoding.steps(test, BITS).tolist()], object))

    def _times(self, table: Table) -> Counts:
        """Return each record's time, in steps of the column's last decimal."""
        return table.values[self.time.name].astype(np.int64)

    def _ends(self, table: Table) -> Counts:
        """Return how each record's time ends.

        Who leaves last, together with enough others, was watched as long as his organisation looked.
        """
        times, died = self._times(table), table.values[self.target.name] == 1
        last = ~died & (times == times.max(initial=0))
        is_end = np.count_nonzero(last) >= self.terms.schema.least
        return np.where(died, EVENT, np.where(last & is_end, LAST, WITHIN))

    def _events(self, table: Table) -> list[int]:
        """Return how many people had their last event in each part of the time, in threes."""
        died = np.flatnonzero(table.values[self.target.name] == 1)
        parts = np.searchsorted(self.borders[1:], self._times(table)[died], side="left")
        people = table.by_group()[died]
        latest = np.full(people.max(initial=-1) + 1, -1)
        np.maximum.at(latest, people, parts)
        counts = np.bincount(latest[latest >= 0], minlength=CELLS)[::-1]  # so that the last ones are not forgotten
        return running(counts.tolist(), f"{self.target.name} by {self.time.name}", self.chance)[::-1]

    def steps(self, alike: Float64) -> Counts:
        """Return the part of the time with which each step ends."""
        told = alike[-CELLS:].astype(np.int64)
        steps = steps_of(told.tolist(), self.terms.schema.least, self.organisations)
        if len(steps) == 1 and self.terms.counts is not None:
            steps = [self._sole(told, steps[0])]
        elif steps and (self.last - steps[-1] <= _NEAR or self._behind(steps[-1]) < 3 * self.terms.schema.least):
            steps[-1] = max(steps[-1], self.last)  # nobody is to be alone behind the last step
        return np.array(steps, np.int64)

    def _counted_cells(self) -> tuple[Counts, Counts]:
        """Return where the 64 cells of the time begin and where the last one ends, and how many people were in each."""
        low, high = self.time.bounds
        counted = np.zeros(CELLS, np.int64) if self.terms.counts is None else self.terms.counts[self.time.name][1:]
        return low + (high - low) * np.arange(CELLS + 1) // CELLS, np.asarray(counted)

    def _behind(self, part: int) -> int:
        """Return how many people, as counted before, were watched beyond a part of the time."""
        cells, counted = self._counted_cells()
        return int(counted[cells[:-1] >= self.borders[part + 1]].sum())

    def _sole(self, told: Counts, end: int) -> int:
        """Return with which part the only step ends: the last one before which at most half have left.

        If it has too few events, the first one until which there are enough.
        """
        cells, counted = self._counted_cells()
        gone = np.array([counted[cells[1:] <= start].sum() for start in self.borders[:-1]])
        enough = np.flatnonzero(told.cumsum() >= events_needed(self.terms.schema.least, self.organisations))
        early = enough[2 * gone[enough] <= counted.sum()]
        return min(end, int(early[-1] if len(early) else enough[0]))

    def compared(self, alike: Float64) -> Column | None:
        """Return the column whose groups are compared; None where only one of them is large enough."""
        verdicts = self.verdicts(alike[2:-CELLS])
        return self.by if verdicts is not None and verdicts.kept.any() else None

    def second(self, model: Model) -> Second:
        """Return what the second round has opened."""
        alike, opened = self.parts_of(model)
        names, steps, reader = names_of(self.compared(alike)), self.steps(alike), Reader(opened)
        counts = reader.take(len(names) * (3 * len(steps) + 1)).astype(np.int64).reshape(len(names), -1)
        ends, after = counts[:, :-1].reshape(len(names), -1, 3), counts[:, -1]
        borders = self.borders[np.append(0, steps + 1)] / 10.0**self.time.decimals
        curves = [
            _curve(name, borders, part, still)
            for name, part, still in zip(names, ends, after.tolist(), strict=True)
            if part.any() or still
        ]
        test = encoding.from_steps(reader.take(len(names) * (len(names) + 3) // 2), BITS)
        more, covariance = test[: len(names)], np.zeros((len(names), len(names)))
        covariance[np.triu_indices(len(names))] = test[len(names) :]
        _, moved, _, kept = sweep(covariance + np.triu(covariance, 1).T, more, 0.0)
        return Second(curves, borders, int(ends[:, :, EVENT].sum()), float(more @ moved), int(np.count_nonzero(kept)))

    def report(self, model: Model) -> Report:
        """Return curves as a table: the share without an event at the ends of some steps, and who was still watched."""
        alike, _ = self.parts_of(model)
        name, unit = self.target.name, self.time.unit or ""
        if not alike[0]:
            return Report("The steps of the time are found, and not yet what happened in them (round 1).", (), (), ())
        records = int(alike[1])
        if not records:
            raise too_few("no records are left")
        flow = self.flow(model, records)
        title = f"{name}: {flow.summary}"
        steps = self.steps(alike)
        if not len(steps):
            return Report(f"{title}, of which too few say yes for a curve", (), (), (), flow=flow)
        second = self.second(model)
        rows = [row for curve in second.curves for row in curve.records()]
        times = headings([row["time"] for row in rows])
        facts: dict[str, float] = {"records": records, "events": second.events}
        notes = [cells_told(name)]
        if len(second.curves) > 1:
            p = chi_squared_p(second.log_rank, second.freedom)
            facts |= {"log_rank": second.log_rank, "degrees_of_freedom": second.freedom, "log_rank_p": p}
            test = f"χ²({second.freedom}) = {second.log_rank:.2f}, {equals_p(p)}"
            notes.insert(0, f"Do the groups differ (log-rank, within organisations)? {test}.")
        until = f" until {second.borders[-1]:g} {unit}".rstrip() if steps[-1] < self.last else ""
        return Report(
            title=f"{title}, {second.events:,} yes{until}",
            header=("", *(f"{time:g} {unit}".rstrip() for time in times), f"median{f', {unit}' if unit else ''}"),
            lines=[_line(curve, times) for curve in second.curves],
            records=rows,
            facts=facts,
            notes=(*notes, *self._limits(second, unit), *self.notes(self.verdicts(alike[2:-CELLS])), *flow.notes),
            flow=flow,
            picture="curves" if rows else "",
        )

    def _limits(self, second: Second, unit: str) -> Iterator[str]:
        """Yield where curves end early, and why."""
        ended: dict[int, list[str]] = {}
        for curve in second.curves:
            if curve.left and len(curve.end) < len(second.borders) - 1:
                ended.setdefault(len(curve.end), []).append(curve.group)
        for steps, groups in ended.items():
            start, end = (f"{time:g} {unit}".rstrip() for time in second.borders[steps:][:2])
            every = len(groups) == len(second.curves)
            whose = "" if every else f" of {' and '.join(groups)}"
            curves = f"curve{whose}" if len(groups) == 1 else f"curves{whose}"
            told = f"The {curves} end{'s' * (len(groups) == 1)} at {start}" if steps else f"There is no curve{whose}"
            shorter = "" if steps else " Shorter steps, which `step` names in a new task, would give one."
            yield f"{told}: by {end}, more than half of those who were still watched had left observation.{shorter}"


def _borders(low: int, reached: int, high: int) -> Iterator[int]:
    """Yield where the parts of the time begin, and where the last one ends.

    Seven of eight lie where people were watched, however late a time the schema allows. The others leave room for a
    study that is repeated when people have been watched for longer.
    """
    parts = CELLS - CELLS // 8
    if (reached - low) * CELLS > (high - low) * parts:
        parts, reached = CELLS, high
    yield from (low + (reached - low) * part // parts for part in range(parts))
    yield from (reached + (high - reached) * part // max(1, CELLS - parts) for part in range(CELLS - parts + 1))


def steps_of(told: Sequence[int], least: int, organisations: int) -> list[int]:
    """Return the last part of each step, so that each step has enough events.

    The last step is found first: at the start of the time a longer step costs least, because hardly anybody has left.

    Args:
        told: Events in each part of the time, in threes.
        least: How many events a step has for certain; where that cannot be there is none.
        organisations: How many have told.
    """
    needed = events_needed(least, organisations)
    if sum(told) < needed:
        return []
    end = max(part for part, events in enumerate(told) if events)
    ends, events = [end], 0
    for part in range(end, 0, -1):
        events += told[part]
        if min(events, sum(told[:part])) >= needed:
            ends.append(part - 1)
            events = 0
    return ends[::-1]


def headings(ends: Sequence[float]) -> list[float]:
    """Return those ends of steps that are nearest to round times, with room between them for their numbers."""
    last, chosen = max(ends, default=0.0), [0.0]
    for time in round_times(last) if ends else ():
        end = min(ends, key=lambda end: abs(end - time))
        if end - chosen[-1] >= last / 12:
            chosen.append(end)
    return chosen[1:]


def _curve(group: str, borders: Float64, ends: Counts, after: int) -> LifeCurve:
    """Return the curve of a group, as far as it holds.

    It ends where more than half leave within a step, and it matters when they do.
    """
    gone = ends.sum(axis=1)
    at_risk = after + np.cumsum(gone[::-1])[::-1]
    events, within = ends[:, EVENT], ends[:, WITHIN]
    watched = at_risk - within / 2
    survival, low, high = shares(events, watched)
    with np.errstate(all="ignore"):  # nobody may be left
        open_ = np.append(1.0, survival[:-1]) * (events / watched - events / at_risk)
    matters = (open_ > _OPEN) | (at_risk == events + within)
    holds = (at_risk > 0) & ((2 * within <= at_risk) | ~matters)
    told = int(np.argmin(np.append(holds, False)))
    return LifeCurve(
        group,
        borders[:-1][:told],
        borders[1:][:told],
        at_risk[:told],
        ends[:told],
        survival[:told],
        low[:told],
        high[:told],
        int(np.append(at_risk, after)[told]),
    )


def _line(curve: LifeCurve, times: Sequence[float]) -> tuple[str, ...]:
    """Return a curve's row of the table."""
    known = dict(
        zip(curve.end.tolist(), zip(curve.survival.tolist(), curve.watched.tolist(), strict=True), strict=True)
    )
    cells = ("{:.3f} ({:,})".format(*known[time]) if time in known else "" for time in times)
    median = "not reached" if curve.median is None else f"{float(f'{curve.median:.3g}'):g}"  # Steps allow three digits.
    return (curve.group or "all", *cells, median)
