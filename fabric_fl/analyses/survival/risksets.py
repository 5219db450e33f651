"""Risk sets of one organisation's records, and the Kaplan-Meier estimator and log-rank test computed from them.

A record is at risk after its start and up to its stop. The influence of a record on an estimate is the derivative by
its weight. The squares of each patient's influence add up to the variance (infinitesimal jackknife); for a Kaplan-Meier
curve with one record per patient, that is Greenwood's formula.

References:
    Therneau and Grambsch 2000, Modeling Survival Data, chapters 7 and 8.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.regression.local_sums import by_person
from fabric_fl.data.schema import Number, Schema
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask

Integers = npt.NDArray[np.int64]

FROM_THE_START = -1
"""The start of a record that is observed from time 0, so that an event at time 0 counts."""


@dataclass(frozen=True)
class Observed:
    """The times of an organisation's records, in units of the time column's last decimal.

    Attributes:
        start: The time after which each record is observed.
        stop: The time of each record's event or censoring.
        event: Whether each record ends with the event.
        people: Index of each record's person.
    """

    start: Integers
    stop: Integers
    event: Mask
    people: Integers

    @classmethod
    def of(cls, table: Table, time: str) -> Observed:
        """Extract each record's start time, stop time, event flag and patient from a table."""
        schema, start = table.schema, np.zeros(len(table), np.int64)
        if schema.start is not None:
            start = table.values[schema.start].astype(np.int64)
        start = np.where(start > 0, start, FROM_THE_START)
        return cls(start, table.values[time].astype(np.int64), table.values[schema.target] == 1, table.by_group())

    def take(self, chosen: Mask) -> Observed:
        """Return the follow-up times and events of the records that `chosen` selects."""
        return Observed(self.start[chosen], self.stop[chosen], self.event[chosen], self.people[chosen])


def check_start(schema: Schema, time: str) -> None:
    """Reject a schema whose start and stop columns are not on the same time scale.

    Raises:
        StudyError: They are the same column, or have different units or decimals.
    """
    ends = (schema.column(name) for name in (schema.start or time, time))
    if schema.start == time or len({(end.unit, end.decimals) for end in ends if isinstance(end, Number)}) > 1:
        raise StudyError(
            f"`from` is {schema.start} and `time` is {time}: they must be two columns with the same unit and decimals",
            remedy="Name the start of each period in the schema's `from`, and its end in the model's `time`.",
        )


def check_periods(table: Table, time: str) -> None:
    """Reject records that are not successive periods, if the schema says that they are.

    Raises:
        StudyError: A period is empty, overlaps another of its patient, or follows the patient's event.
    """
    if table.schema.start is None:
        return
    observed = Observed.of(table, time)
    order = np.lexsort((observed.start, observed.people))
    earlier, later = order[:-1], order[1:]
    is_same = observed.people[earlier] == observed.people[later]
    problems = {
        f"{time} is not after {table.schema.start}": np.flatnonzero(observed.stop <= observed.start),
        "the period overlaps an earlier one of the same person": later[
            is_same & (observed.start[later] < observed.stop[earlier])
        ],
        f"the period follows one in which the person had {table.schema.target}": later[
            is_same & observed.event[earlier]
        ],
    }
    for problem, records in problems.items():
        if len(records):
            rows = sorted(table.rows[records].tolist())
            where = (
                f"row {rows[0]}" if len(rows) == 1 else f"{len(rows):,} rows, such as {', '.join(map(str, rows[:5]))}"
            )
            raise StudyError(
                f"{problem} in {where}",
                remedy="Correct your table: a person's rows must follow one another, and only the last one can "
                "have the event. Nothing has been sent.",
            )


class RiskSets:
    """The risk sets of some records.

    Attributes:
        moments: The distinct event times, in ascending order.
        events: Number of events at each of these times.
    """

    def __init__(self, observed: Observed) -> None:
        self._event = observed.event
        self.moments, self.events = np.unique(observed.stop[observed.event], return_counts=True)
        self._first, self._end = (self.until(times) for times in (observed.start, observed.stop))

    def until(self, times: npt.ArrayLike) -> Integers:
        """Return the number of distinct event times up to and including each time."""
        return np.asarray(np.searchsorted(self.moments, times, side="right"), np.int64)

    def at_risk(self, values: Float64) -> Float64:
        """Return for each event time the sum of `values` over the records at risk."""
        leaving, entering = (np.bincount(at, values, len(self.moments) + 1) for at in (self._end, self._first))
        return np.asarray(np.cumsum((leaving - entering)[:0:-1])[::-1], np.float64)

    def residuals(self, weights: Float64, hazards: Float64, risk: Float64 | float = 1.0) -> Float64:
        """Return each record's martingale residual: observed minus expected events, weighted by event time."""
        expected = np.append(0.0, np.cumsum(weights * hazards))
        events = self._event * np.append(0.0, weights)[self._end]
        return np.asarray(events - risk * (expected[self._end] - expected[self._first]))


class KaplanMeier:
    """The Kaplan-Meier estimate for a set of records, with each record's influence on it for robust variances."""

    def __init__(self, observed: Observed) -> None:
        self._sets = RiskSets(observed)
        at_risk = self._sets.at_risk(np.ones(len(observed.stop)))
        self._hazards = self._sets.events / at_risk
        self._survivors = np.maximum(at_risk - self._sets.events, 1)
        self._shares = np.append(1.0, np.cumprod(1 - self._hazards))

    def survival(self, times: npt.ArrayLike) -> Float64:
        """Return the survival probability at these times."""
        shares: Float64 = self._shares[self._sets.until(times)]
        return shares

    def influence(self, time: int) -> Float64:
        """Return each record's influence on the survival probability at a time."""
        return self._influence((self._sets.moments <= time) * self.survival(time))

    def mean_share(self, time: int) -> tuple[float, Float64]:
        """Return the restricted mean survival time up to `time` as a fraction of it, and each record's influence.

        The restricted mean is the area under the survival curve.
        """
        areas = self._shares * np.diff(np.minimum(np.concatenate([[0], self._sets.moments, [time]]), time)) / time
        after = np.cumsum(areas[::-1])[::-1]
        return float(after[0]), self._influence(after[1:])

    def _influence(self, weights: Float64) -> Float64:
        """Return each record's influence on a statistic of the curve, as minus its weighted martingale residual."""
        return -self._sets.residuals(weights / self._survivors, self._hazards)


def log_rank(observed: Observed, members: Integers, groups: int, *, by_patient: bool) -> tuple[Float64, Float64]:
    """Return observed minus expected events in each group but the first, and their covariance.

    Args:
        observed: The records.
        members: The index of each record's group.
        groups: Number of groups.
        by_patient: Whether the covariance is that of the robust score test, for patients with several records.
    """
    sets = RiskSets(observed)
    at_risk = sets.at_risk(np.ones(len(members)))
    hazards, indicators = sets.events / at_risk, (members == np.arange(1, groups)[:, np.newaxis]).astype(np.float64)
    shares = np.array([sets.at_risk(mark) for mark in indicators]) / at_risk
    residuals = sets.residuals(np.ones(len(hazards)), hazards)
    if by_patient:
        scores = by_person(
            observed.people, (indicators * residuals - [sets.residuals(each, hazards) for each in shares]).T
        )
        return indicators @ residuals, scores.T @ scores
    weighted = shares * sets.events * (at_risk - sets.events) / np.maximum(at_risk - 1, 1)
    return indicators @ residuals, np.diag(weighted.sum(axis=1)) - weighted @ shares.T
