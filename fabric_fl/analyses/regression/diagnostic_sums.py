"""What a regression opens at its end beside the table: does it hold everywhere, at all times, and for single people?

At home each organisation looks at its own records once more, at the final coefficients:

- One more step of Newton's method leads to its own estimates. How far they are from the common ones, in standard errors
  and squared, adds up to Cochran's Q.
- Of a Cox model the score of each column times the time says whether its ratio stays the same.
- In version 3 of a logistic regression, it counts yes and no in 50 ranges of risk, of which each has enough people.

References:
    Cochran 1954, The Combination of Estimates from Different Experiments.
    Grambsch and Therneau 1994; as in R's `cox.zph(transform = "identity")`, by the score test.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import numpy as np

from fabric_fl.analyses.boosting.merge_bins import joined
from fabric_fl.analyses.multiround import Reader
from fabric_fl.analyses.regression.design_matrix import Float64, Predictors
from fabric_fl.analyses.regression.likelihood import COX, LINEAR, over_time
from fabric_fl.analyses.regression.local_sums import Records, added_up, checked, expected
from fabric_fl.analyses.stats.sweep import sweep

RANGES = 50
"""Of risk, each as wide as the others."""


@dataclass(frozen=True)
class Examined:
    """What all organisations, or one of them, add up.

    Attributes:
        spread: For each row that people read the robust variance of its crude value, in squared standard errors.
        apart: How far the own estimates are from the common one, in squared standard errors.
        able: How many organisations have an estimate of their own.
        time: Of a Cox model Σ t·(x - x̄) over deaths, where x̄ is the mean of who is at risk.
        first: Σ t·V, where V is the variance of who is at risk.
        second: Σ t²·V.
        ranges: In version 3 of a logistic regression, yes and no by range of risk, `[ranges, 2]`.
    """

    spread: Float64
    apart: Float64
    able: Float64
    time: Float64
    first: Float64
    second: Float64
    ranges: Float64

    @classmethod
    def nothing(cls, family: str, rows: int, columns: int, *, has_ranges: bool = False) -> Examined:
        """Return zeros for so many rows and columns."""
        of_time, risks = columns * (family == COX), RANGES * has_ranges
        square = np.zeros((of_time, of_time))
        none = np.zeros(rows)
        return cls(none, none, none, np.zeros(of_time), square, square.copy(), np.zeros((risks, 2)))

    def numbers(self) -> Float64:
        """Return them as one list of numbers."""
        upper = np.triu_indices(len(self.time))
        parts = [self.spread, self.apart, self.able, self.time, self.first[upper], self.second[upper]]
        whole: Float64 = np.concatenate([*parts, self.ranges.reshape(-1)])
        return whole

    def read(self, reader: Reader) -> Examined:
        """Return what such a list holds, with as many rows and columns as this."""
        rows, columns = len(self.spread), len(self.time)
        upper = np.triu_indices(columns)
        spread, apart, able = (reader.take(rows) for _ in range(3))
        time, squares = reader.take(columns), []
        for _ in range(2):
            square = np.zeros((columns, columns))
            square[upper] = reader.take(len(upper[0]))
            squares.append(square + np.triu(square, 1).T)
        ranges = reader.take(self.ranges.size).reshape(-1, 2)
        return Examined(spread, apart, able, time, squares[0], squares[1], ranges)


def examined(
    records: Records, beta: Float64, scale: Float64, forms: Float64, *, robust: bool, measure: Float64 | None
) -> Examined:
    """Return what an organisation adds; the spread of crude values is left to `crude_spread`.

    Args:
        records: Its records.
        beta: The final coefficients.
        scale: By what the columns are divided.
        forms: Which coefficients each row adds up, `[rows, columns]`.
        robust: Whether errors hold without the model's spread.
        measure: The time of each record as a Cox model is tested by it; None where it is not.
    """
    nothing = Examined.nothing(records.family, len(forms), len(beta))
    if not records.tell or not len(beta):
        return nothing
    apart, able = _own_estimates(records, beta, scale, forms, robust=robust)
    made = replace(nothing, apart=apart, able=able)
    if records.family == COX and measure is not None:
        x = np.concatenate([x for _, x in records.stretches(scale)])
        time, first, second = over_time(x, records.time, records.answers > 0, x @ beta, measure, records.start)
        return replace(made, time=time, first=first, second=second)
    return made


def _own_estimates(
    records: Records, beta: Float64, scale: Float64, forms: Float64, *, robust: bool
) -> tuple[Float64, Float64]:
    """Return how far the own estimates are from the common ones in squared standard errors, and where there are any."""
    own = added_up(records, beta, scale)
    inverse, step, _, there = sweep(own.matrix, own.slope, 0.0)
    able = ((forms != 0) <= there).all(axis=1) & (forms != 0).any(axis=1)
    if records.family == LINEAR:
        left = len(records.answers) - int(there.sum()) - 1
        if left < 1:
            return np.zeros(len(forms)), np.zeros(len(forms))
        variance = max(-2 * own.likelihood - float(own.slope @ step), 0.0) / left
    else:
        variance = 1.0
    spreads = ((forms @ inverse) * forms).sum(axis=1) * variance
    if robust:
        spreads = checked(records, beta, scale, inverse, forms).robust
    able = able & (spreads > 0)
    moved = forms @ step
    return np.where(able, moved * moved / np.where(able, spreads, 1.0), 0.0), able.astype(np.float64)


def risk_ranges(records: Records, beta: Float64, scale: Float64) -> Float64:
    """Return yes and no by range of risk; ranges with few people are told with their neighbours."""
    if not records.tell:
        return np.zeros((RANGES, 2))
    risk = expected(records, beta, scale).mean
    places = np.clip((risk * RANGES).astype(np.int64), 0, RANGES - 1)
    counts = np.zeros((1, RANGES, 3), np.int64)
    for part, chosen in enumerate((records.answers > 0, records.answers <= 0, np.ones(len(risk), np.bool_))):
        counts[0, :, part] = np.bincount(places[chosen], minlength=RANGES)
    told: Float64 = joined(counts, records.table.schema.least)[0, :, :2].astype(np.float64)
    return told


def crude_spread(
    records: Records,
    found: Sequence[tuple[tuple[int, ...], Float64, Float64] | None],
    kept: np.ndarray[tuple[int], np.dtype[np.bool_]],
    scale: Float64,
    forms: Float64,
) -> Float64:
    """Return for each row what each person moves its crude value by, squared and added up.

    Args:
        records: The organisation's, with the columns that are kept.
        found: What the regressions of single columns have found.
        kept: Which columns of numbers are kept.
        scale: By what all columns are divided.
        forms: Which coefficients each row adds up, `[rows, all columns]`.
    """
    moved = np.zeros(len(forms))
    for block, own, (places, beta, inverse) in _blocks(records, [each for each in found if each is not None], kept):
        rows = (forms[:, list(block)] != 0).any(axis=1)
        inside = np.ix_(places, places)
        told = forms[np.ix_(rows, [block[place] for place in places])]
        moved[rows] = checked(
            own, beta[places], scale[[block[place] for place in places]], inverse[inside], told
        ).robust
    return moved


def _blocks(
    records: Records,
    found: Sequence[tuple[tuple[int, ...], Float64, Float64]],
    kept: np.ndarray[tuple[int], np.dtype[np.bool_]],
) -> Iterator[tuple[tuple[int, ...], Records, tuple[list[int], Float64, Float64]]]:
    """Yield the columns of each regression, the records as it reads them, and which of its columns are kept."""
    order = {place: index for index, place in enumerate(np.flatnonzero(kept).tolist())}
    for block, beta, inverse in found:
        places = [place for place, column in enumerate(block) if column in order]
        if places:
            yield block, only(records, [order[block[place]] for place in places]), (places, beta, inverse)


def only(records: Records, columns: Sequence[int]) -> Records:
    """Return records as a regression reads them that has these columns alone."""
    return replace(records, predictors=Predictors(tuple(records.predictors.terms[column] for column in columns)))
