"""Choose the values at which a predictor is compared, and compute adjusted mean outcomes, differences and ratios.

An adjusted (standardised) mean is the model's mean prediction with everyone set to one level or value of the column. It
is not the observed mean of a group. A numeric column is compared at percentiles.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.findings import Comparison, Estimate, LevelOutcome
from fabric_fl.analyses.regression.column_selection import BASE, KEPT, Design, Verdicts
from fabric_fl.analyses.regression.design_matrix import Factor, Float64, Predictors, Term, level_name, levels
from fabric_fl.analyses.stats.inference import as_ratio, wald, with_interval
from fabric_fl.analyses.survival.kaplanmeier import NOT_KNOWN
from fabric_fl.data.schema import CELLS, Column, Number
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.table import Table
from fabric_fl.data.values import missing_in

NO_GROUP = -1

_Z_90TH_PERCENTILE = 1.2816  # A tenth of a normal distribution is this many standard deviations below its mean.


@dataclass(frozen=True)
class Setting:
    """A level or value that a column is set to in every record, to predict the outcome as if everyone had it.

    Attributes:
        level: The level's name; "" for a number.
        code: The level's index; None for a number, and for a missing value.
        number: The value of a numeric column, in its unit; None for a level.
    """

    level: str = ""
    code: int | None = None
    number: float | None = None

    def value(self, factor: Factor) -> float:
        """Return the value that a predictor takes when its column is set to this level or number."""
        if factor.kind == "number" and self.number is not None:
            return (self.number - factor.center) / factor.scale
        return float(factor.kind == "level" and factor.level == self.code)


@dataclass(frozen=True)
class ComparedColumn:
    """A column with the levels or values between which the outcome is compared, such as treated and untreated.

    Attributes:
        column: The compared column; None for a single group of all people.
        settings: The levels or values, with the reference first.
        largest: The index in `settings` of the largest level, into which levels with too few people are merged.
        has_unknown: Whether enough people have a missing value to be kept separate from the largest level.
    """

    column: Column | None = None
    settings: tuple[Setting, ...] = (Setting(),)
    largest: int = NO_GROUP
    has_unknown: bool = False

    @property
    def name(self) -> str:
        """Return the compared column's name; "" if there is none, so that all people form one group."""
        return "" if self.column is None else self.column.name

    @property
    def has_levels(self) -> bool:
        """Return whether the compared column is categorical, so that each level has its own group of people."""
        return self.column is not None and not isinstance(self.column, Number)

    @property
    def groups(self) -> int:
        """Return into how many groups the column divides people: one per compared level; 1 if it has no levels."""
        return len(self.settings) if self.has_levels else 1

    def members(self, table: Table) -> npt.NDArray[np.int64]:
        """Return for each record the index of its level among the compared levels; `NO_GROUP` if it belongs to none.

        Records of a level that is too small count as the largest level. Without levels, all records get index 0.
        """
        if self.column is None or not self.has_levels:
            return np.zeros(len(table), np.int64)
        values = table.values[self.column.name]
        members = np.full(len(table), self.largest)
        if self.has_unknown:
            members[values == missing_in(values)] = NO_GROUP
        for index, setting in enumerate(self.settings):
            members[values == (missing_in(values) if setting.code is None else setting.code)] = index
        return members

    def changes(self, predictors: Predictors, table: Table, setting: Setting) -> tuple[list[int], Float64]:
        """Return which predictors change if everyone is set to one level or value, and by how much per record.

        The changes have the shape `[records, changed]`.
        """
        places = [
            place
            for place, term in enumerate(predictors.terms)
            if any(factor.column == self.column for factor in term.factors)
        ]
        terms = [predictors.terms[place] for place in places]
        rest = [Term(tuple(factor for factor in term.factors if factor.column != self.column)) for term in terms]
        values = [math.prod(setting.value(f) for f in term.factors if f.column == self.column) for term in terms]
        return places, Predictors(tuple(rest)).matrix(table) * values - Predictors(tuple(terms)).matrix(table)

    def named(self, estimates: Sequence[Estimate]) -> tuple[LevelOutcome, ...]:
        """Pair each compared level or value with its estimate, as `LevelOutcome` objects."""
        pairs = zip(self.settings, estimates, strict=True)
        return tuple(LevelOutcome(setting.level, setting.number, estimate) for setting, estimate in pairs)


def max_settings(column: Column | None) -> int:
    """Return the largest number of values of a column at which predicted outcomes can be compared; 0 for None.

    That is 3 for a numeric column. Any other column has one per level, plus one if it has a missing-value indicator.
    """
    if column is None:
        return 0
    return 3 if isinstance(column, Number) else levels(column) + column.flagged


def levels_of(
    design: Design, verdicts: Verdicts, column: Column, *, with_unknown: bool = False
) -> ComparedColumn | None:
    """Return a column's levels that have enough people to be compared, the reference first; None if fewer than two do.

    Args:
        design: The regression's candidate predictors, which include the indicators of the column's levels.
        verdicts: For each candidate predictor, whether it is kept in the model, or why it was dropped.
        column: A categorical or yes-no column.
        with_unknown: Whether people with a missing value are compared as a further level.
    """
    named = [Setting(level_name(column, level), level) for level in range(levels(column))]
    if column.name not in design.alternatives:
        is_kept = verdicts.why[design.places[(f"{column.name}: {named[1].level}",)]] == KEPT
        why = dict.fromkeys(named, KEPT) if is_kept else {}
    else:
        named += [Setting(NOT_KNOWN)] * column.flagged
        why = dict(zip(named, verdicts.why[list(design.alternatives[column.name])].tolist(), strict=True))
    large = [setting for setting, verdict in why.items() if verdict in (KEPT, BASE)]
    reference = next(term.factors[0].against for term in design.shown.terms if term.factors[0].column == column)
    if reference not in [setting.level for setting in large]:
        reference = next((setting.level for setting in large if why[setting] == BASE), "")
    settings = sorted((s for s in large if with_unknown or s.code is not None), key=lambda s: s.level != reference)
    largest = next((index for index, setting in enumerate(settings) if why[setting] == BASE), NO_GROUP)
    has_unknown = Setting(NOT_KNOWN) in large
    return ComparedColumn(column, tuple(settings), largest, has_unknown) if len(settings) > 1 else None


def percentiles_of(
    terms: DataSpec, column: Number, mean: float, deviation: float, *, with_median: bool
) -> ComparedColumn:
    """Return about the 10th and 90th percentiles of a number, rounded to its decimals.

    The percentiles are read from the column's initial histogram. If its cells are too wide, a normal distribution with
    the column's mean and standard deviation is used instead.
    """
    low, high, step = float(column.low), float(column.high), 10.0**-column.decimals
    cells = np.zeros(CELLS) if terms.counts is None else np.array(terms.counts[column.name][1:], np.float64)
    values = mean + _Z_90TH_PERCENTILE * deviation * np.array([-1.0, 0.0, 1.0])
    if cells.any() and deviation > (high - low) / CELLS / 2:
        below = np.append(0, np.cumsum(cells)) / cells.sum()
        values = np.interp([0.1, 0.5, 0.9], below, np.linspace(low, high, CELLS + 1))
    first, median, last = (round(min(max(value, low), high), column.decimals) for value in values.tolist())
    if first == last:
        first, last = (first, first + step) if first + step <= high else (first - step, first)
    numbers = [first, *([median] if with_median and first < median < last else []), last]
    return ComparedColumn(column, tuple(Setting(number=round(number, column.decimals)) for number in numbers))


@dataclass(frozen=True)
class Means:
    """The mean outcome at each compared level or value of a column, in populations such as everyone and each subgroup.

    Attributes:
        values: Mean outcomes, `[populations, levels]`.
        covariance: Covariance matrix of the flattened `values`; None if it is not known.
        noise: The variance that the organisations' rounding adds to each value, `[populations]`.
    """

    values: Float64
    covariance: Float64 | None
    noise: Float64

    @classmethod
    def of(cls, totals: Float64, squares: Float64 | None, weights: Float64, noise: float) -> Means:
        """Build each group's mean outcome and their covariance from outcomes that were summed over organisations.

        Args:
            totals: Summed outcomes, for each population (such as everyone, or a subgroup) and each compared group in
                it.
            squares: Covariance matrix of `totals`; None if it is unknown.
            weights: Divisor of each population's totals, such as its number of people.
            noise: Variance that the organisations' rounding adds to each total.
        """
        weights = np.maximum(weights, 1e-300)
        each = np.repeat(weights, totals.size // len(weights))
        covariance = None if squares is None else squares / each / each[:, np.newaxis]
        return cls((totals / each).reshape(len(weights), -1), covariance, noise / weights / weights)

    def _error(self, index: int, form: Float64) -> float | None:
        """Return the standard error of a weighted sum of the groups' mean outcomes; None if it is unknown.

        `form` holds each group's weight, and `index` selects the population, such as everyone or one subgroup.
        """
        if self.covariance is None:
            return None
        own = slice(index * len(form), (index + 1) * len(form))
        return math.sqrt(max(0.0, form @ self.covariance[own, own] @ form) + self.noise[index] * (form @ form))

    def comparison(self, compared: ComparedColumn, index: int, people: float, *, highest: float = 1.0) -> Comparison:
        """Return each exposure group's mean outcome with its interval; for two groups, also difference and ratio.

        Args:
            compared: The exposure column, with the levels or values that define the groups.
            index: Index of the population to report, such as everyone or one subgroup.
            people: Number of people in that population.
            highest: The highest possible value: 1 for a risk.
        """
        values = self.values[index]
        errors = [self._error(index, form) for form in np.eye(len(values))]
        groups = compared.named([_bounded(*pair, highest) for pair in zip(values.tolist(), errors, strict=True)])
        if len(values) != 2:
            return Comparison(groups, round(people))
        contrast, ratio = np.array([-1.0, 1.0]), None
        if values.all():
            ratio = as_ratio(with_interval(math.log(values[1] / values[0]), self._error(index, contrast / values)))
        difference = with_interval(float(contrast @ values), self._error(index, contrast))
        return Comparison(groups, round(people), difference, ratio)

    def differences_p(self, first: int) -> float | None:
        """Return the p-value of a Wald test that the differences between groups are the same in all subgroups.

        The subgroups are the rows of `values` from the index `first` on. The result is None if the test cannot be
        computed.
        """
        if self.covariance is None:
            return None
        sets, settings = (np.eye(count) for count in self.values.shape)
        forms = np.kron(sets[first + 1 :] - sets[first], settings[1:] - settings[0])
        covariance = self.covariance + np.diag(np.repeat(self.noise, len(settings)))
        test = wald(forms @ self.values.reshape(-1), forms @ covariance @ forms.T)
        return None if test is None else test.p


def _bounded(value: float, error: float | None, highest: float) -> Estimate:
    """Return an estimate whose confidence interval stays between 0 and `highest`.

    The interval is symmetric on the logit scale, or on the log scale if `highest` is infinite.
    """
    if error is None or not 0 < value < highest:
        return Estimate(value)
    odds = as_ratio(with_interval(math.log(value / (1 - value / highest)), error / value / (1 - value / highest)))
    low, high = (None if end is None else end / (1 + end / highest) for end in (odds.low, odds.high))
    return Estimate(value, low, high, error)
