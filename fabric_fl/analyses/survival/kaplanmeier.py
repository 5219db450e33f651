"""Kaplan-Meier curves and the log-rank test from counts: how many events, and how many ends without one, in each step.

References:
    Kaplan and Meier 1958; Greenwood 1926 for the variance; Kalbfleisch and Prentice 1980 for intervals of ln(-ln S).
    Mantel 1966, for the test of whether groups differ.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.regression.design_matrix import Float64, level_name, levels
from fabric_fl.analyses.stats.distributions import quantile
from fabric_fl.data.labels import event_of
from fabric_fl.data.schema import Column, Number, YesNo
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.table import Table
from fabric_fl.data.values import missing_in

NOT_KNOWN = "not known"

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


def time_and_groups(terms: DataSpec, time: str | None, by: str | None) -> tuple[Number, Column | None]:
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


def round_times(last: float) -> list[float]:
    """Return some round times up to the last one."""
    if last <= 0:
        return [0.0]
    rough = last / _SHOWN
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(factor * power for factor in (1, 2, 2.5, 5, 10) if factor * power >= rough)
    return [step * number for number in range(1, _SHOWN + 1) if step * number <= last] or [last]
