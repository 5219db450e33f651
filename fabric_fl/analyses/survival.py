"""Kaplan-Meier curves and the log-rank test from counts: how many events, and how many ends without one, in each step.

References:
    Kaplan and Meier 1958; Greenwood 1926 for the variance; Kalbfleisch and Prentice 1980 for intervals of ln(-ln S).
    Mantel 1966, for the test of whether groups differ.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses import sums
from fabric_fl.analyses.columns import Float64, complete, in_large_groups, in_units, level_name, levels
from fabric_fl.analyses.distributions import chi_squared_p, quantile
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.options import Options
from fabric_fl.analyses.report import Report, counted, equals_p
from fabric_fl.analyses.study import Model, Study, too_few
from fabric_fl.data.block import missing_in
from fabric_fl.data.schema import Column, Number, YesNo
from fabric_fl.data.spoken import event_of
from fabric_fl.data.table import Table
from fabric_fl.data.terms import Terms

KIND = "survival"
NOT_KNOWN = "not known"

_MOST = 1 << 18  # counts of a model
_SHOWN = 6  # times in the table for people

Counts = npt.NDArray[np.int64]


@dataclass(frozen=True)
class Curve:
    """The share without an event over time, in one group.

    Attributes:
        group: Its name; "" for everybody.
        time: The end of each step, in the unit of the time's column; the first is 0.
        at_risk: How many were still watched before it.
        events: In the step.
        survival: The share without an event after it.
        low: The lower end of its 95 % interval.
        high: The upper end.
    """

    group: str
    time: Float64
    at_risk: Counts
    events: Counts
    survival: Float64
    low: Float64
    high: Float64

    @property
    def median(self) -> float:
        """Return when half have had an event; infinity where that is not seen."""
        reached = np.flatnonzero(self.survival <= 0.5)
        return float(self.time[reached[0]]) if len(reached) else math.inf

    def at(self, time: float) -> int:
        """Return the place of the last step that has ended by then."""
        return int(np.searchsorted(self.time, time, side="right")) - 1


class Survival(Study):
    """A survival analysis.

    `time` names the column with the time until the event or the end of observation, `by` a column whose groups are
    compared, and `step` says how long a step is, in the unit of the time.
    """

    def _read(self, options: Options) -> None:
        self._names = options.name("time"), options.name("by")
        self.step = options.number("step", 1, 1e-9, 1e15)

    def _prepare(self) -> None:
        time, by = self._names
        self.time, self.by = time_and_groups(self.terms, time, by)
        self.steps = math.ceil(float(self.time.high) / self.step) + 1
        if self.count > _MOST:
            raise StudyError(
                f"{self.steps:,} steps of {self.step:g} are too many",
                remedy="Take longer steps: `step` is in the unit of the time.",
            )
        self.fields |= {"time": time} | ({"by": by} if by else {}) | ({"step": self.step} if self.step != 1 else {})

    @property
    def groups(self) -> tuple[str, ...]:
        """Return the names of the groups that are compared."""
        return names_of(self.by)

    @property
    def count(self) -> int:
        """Return how many totals an organisation sends."""
        return len(self.groups) * self.steps * 2

    def usable(self, table: Table) -> Table:
        """Return the records that take part: with all values, and in groups of which counts may tell."""
        columns = () if self.by is None else (self.by,)
        kept = complete(table, columns, [self.target.name, self.time.name])
        return table.take(in_large_groups(table, columns, kept))

    def totals(self, table: Table, before: Model | None = None) -> Counts:
        """Return an organisation's counts, `[group][step][event, end without]` as one list."""
        times = in_units(self.time, table.values[self.time.name])
        steps = np.clip(np.ceil(times / self.step - 1e-9), 0, self.steps - 1).astype(np.int64)
        ends = (table.values[self.target.name] == 0).astype(np.int64)
        places = (group_of(self.by, table) * self.steps + steps) * 2 + ends
        return np.bincount(places, minlength=self.count).astype(np.int64)

    def counts(self, model: Model) -> Counts:
        """Return everybody's counts, `[group, step, (event, end without)]`.

        Raises:
            StudyError: There are none.
        """
        totals = sums.totals(model, self.organisations, self.width).reshape(len(self.groups), self.steps, 2)
        if not totals.any():
            raise too_few("no records are left")
        return np.asarray(totals, np.int64)

    def report(self, model: Model) -> Report:
        """Return curves as a table: the share without an event at some times, and how many were watched until then."""
        return self.told(self.counts(model))

    def told(self, counts: Counts) -> Report:
        """Return the table of these counts, `[group, step, (event, end without)]`."""
        curves = self.curves_of(counts)
        total, events = int(counts.sum()), int(counts[:, :, 0].sum())
        unit = self.time.unit or ""
        name = self.target.name
        title = f"{name}: {counted(total, 'record')} of {counted(self.organisations, 'organisation')}, {events:,} yes"
        times = _times(curves)
        lines = []
        for curve in curves:
            median = f"{curve.median:g}" if math.isfinite(curve.median) else "not reached"
            cells = [f"{curve.survival[curve.at(time)]:.3f} ({_watched(curve, time):,})" for time in times]
            lines.append((curve.group or "all", *cells, median))
        facts: dict[str, float] = {"records": total, "events": events}
        notes = [cells_told(name)]
        if len(curves) > 1:
            chi_squared, freedom = log_rank(counts)
            p = chi_squared_p(chi_squared, freedom)
            facts |= {"log_rank": chi_squared, "degrees_of_freedom": freedom, "log_rank_p": p}
            notes.insert(0, f"Do the groups differ (log-rank)? χ²({freedom}) = {chi_squared:.2f}, {equals_p(p)}.")
        header = ("", *(f"{time:g} {unit}".rstrip() for time in times), f"median{f', {unit}' if unit else ''}")
        return Report(title, header, lines, list(_records(curves)), facts, tuple(notes), picture="curves")

    def curves(self, model: Model) -> list[Curve]:
        """Return the curve of each group that has records."""
        return self.curves_of(self.counts(model))

    def curves_of(self, counts: Counts) -> list[Curve]:
        """Return the curves that follow from counts."""
        return [_curve(name, part, self.step) for name, part in zip(self.groups, counts, strict=True) if part.any()]


def time_and_groups(terms: Terms, time: str | None, by: str | None) -> tuple[Number, Column | None]:
    """Return the column of the time, and the one whose groups are compared.

    Raises:
        StudyError: One of them is none, or the target is not yes or no.
    """
    schema = terms.schema
    known, target = {column.name: column for column in schema.features}, schema.column(schema.target)
    if not isinstance(target, YesNo):
        raise StudyError(f"the target {target.name} is of the kind {target.kind}; survival needs yes or no")
    column, groups = known.get(time or ""), None if by is None else known.get(by)
    if not isinstance(column, Number) or float(column.low) < 0:
        raise StudyError(f"time is {time!r}; expected a number from 0 among the schema's columns")
    if by is not None and (groups is None or not levels(groups)):
        raise StudyError(f"by is {by!r}; expected a category or a yes-no column of the schema")
    return column, groups


def cells_told(target: str) -> str:
    """Return what the cells of a table of curves say."""
    return f"Each cell: the share without {event_of(target)} by then, and how many were watched until then."


def names_of(by: Column | None) -> tuple[str, ...]:
    """Return the names of the groups of a column; one empty name for everybody."""
    if by is None:
        return ("",)
    names = [f"{by.name}: {level_name(by, level)}" for level in range(levels(by))]
    return (*names, *([f"{by.name}: {NOT_KNOWN}"] if by.flagged else []))


def group_of(by: Column | None, table: Table) -> Counts:
    """Return the place of each record's group among these names."""
    if by is None:
        return np.zeros(len(table), np.int64)
    values = table.values[by.name]
    return np.where(values == missing_in(values), len(names_of(by)) - 1, values.astype(np.int64))


def _curve(group: str, counts: Counts, step: float) -> Curve:
    events, ends = counts[:, 0], counts.sum(axis=1)
    at_risk = ends.sum() - np.concatenate([[0], np.cumsum(ends)[:-1]])
    time = np.arange(len(events), dtype=np.float64) * step
    return Curve(group, time, at_risk, events, *shares(events, at_risk))


def shares(events: Counts, at_risk: npt.NDArray[Any]) -> tuple[Float64, Float64, Float64]:
    """Return the share without an event after each step, and the ends of its 95 % interval."""
    watched, left = (np.where(number > 0, number, 1) for number in (at_risk, at_risk - events))
    survival = np.cumprod(1 - events / watched)
    variance = np.cumsum(events / (watched * left))  # Greenwood's, of ln S
    with np.errstate(all="ignore"):
        log = np.log(survival)
        reach = quantile() * np.sqrt(variance) / np.abs(log)
        low, high = survival ** np.exp(reach), survival ** np.exp(-reach)
    open_ = (survival > 0) & (survival < 1)
    return survival, np.where(open_, low, survival), np.where(open_, high, survival)


def log_rank(counts: Counts) -> tuple[float, int]:
    """Return chi-squared and its degrees of freedom for the hypothesis that all groups have the same curve.

    Args:
        counts: `[group, step, (event, end without)]`.
    """
    counts = counts[counts.any(axis=(1, 2))]
    more, covariance, expected = differences(counts)
    compared = np.flatnonzero(expected > 0)  # others had left before the first event
    freedom = len(compared) - 1
    if freedom < 1:
        return 0.0, 0
    rest = compared[:-1]
    return float(more[rest] @ np.linalg.solve(covariance[np.ix_(rest, rest)], more[rest])), freedom


def differences(counts: Counts) -> tuple[Float64, Float64, Float64]:
    """Return how many more events each group had than with the curve of all.

    Args:
        counts: As for `log_rank`.

    Returns:
        These numbers, `[group]`; their covariance, `[group, group]`; how many events were expected, `[group]`.
    """
    events, ends = counts[:, :, 0].astype(np.float64), counts.sum(axis=2).astype(np.float64)
    at_risk = ends.sum(axis=1, keepdims=True) - np.cumsum(ends, axis=1) + ends
    everybody, all_events = at_risk.sum(axis=0), events.sum(axis=0)
    chosen = (all_events > 0) & (everybody > 1)
    events, at_risk, everybody, all_events = (part[..., chosen] for part in (events, at_risk, everybody, all_events))
    share = at_risk / everybody
    more = (events - share * all_events).sum(axis=1)
    factor = all_events * (everybody - all_events) / (everybody - 1)
    covariance = np.diag((share * factor).sum(axis=1)) - (share * factor) @ share.T
    return more, covariance, share @ all_events


def _times(curves: list[Curve]) -> list[float]:
    """Return round times, up to where somebody was still watched."""
    return round_times(max(float(curve.time[np.flatnonzero(curve.at_risk)[-1]]) for curve in curves))


def round_times(last: float) -> list[float]:
    """Return some round times up to the last one."""
    if last <= 0:
        return [0.0]
    rough = last / _SHOWN
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(factor * power for factor in (1, 2, 2.5, 5, 10) if factor * power >= rough)
    return [step * number for number in range(1, _SHOWN + 1) if step * number <= last] or [last]


def _watched(curve: Curve, time: float) -> int:
    """Return how many were still watched when the step of this time began."""
    place = int(np.searchsorted(curve.time, time, side="left"))
    return int(curve.at_risk[place]) if place < len(curve.at_risk) else 0


def _records(curves: list[Curve]) -> Iterator[dict[str, Any]]:
    for curve in curves:
        ends = curve.at_risk - np.append(curve.at_risk[1:], 0)
        for place in np.flatnonzero(ends).tolist():
            yield {
                "group": curve.group or "all",
                "time": float(curve.time[place]),
                "at_risk": int(curve.at_risk[place]),
                "events": int(curve.events[place]),
                "ends_without": int(ends[place] - curve.events[place]),
                "survival": float(curve.survival[place]),
                "low": float(curve.low[place]),
                "high": float(curve.high[place]),
            }
