"""Summarise the records in a regression (baseline characteristics): means, standard deviations and percentages."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from fabric_fl.analyses.regression.column_selection import BASE, KEPT
from fabric_fl.analyses.regression.design_matrix import Term, level_name, levels
from fabric_fl.analyses.regression.fit import Fit
from fabric_fl.analyses.regression.likelihood import COX, LOGISTIC
from fabric_fl.analyses.regression.shared import SharedRegression
from fabric_fl.analyses.report import measured
from fabric_fl.data.schema import Column, Number

_SUPPRESSED = "too few to be shown"


def characteristics(study: SharedRegression, fit: Fit) -> Iterator[tuple[str, str]]:
    """Yield (label, summary text) for the baseline characteristics of the records in a regression.

    A numeric column gets its mean and standard deviation, and a category level its count and percentage. Predictors
    that were dropped for describing too few people are not summarised; see `min_cell_size.py`.
    """
    records = round(fit.state.records)
    if study.kind in (LOGISTIC, COX):
        yield f"{study.target.name}: yes", _count_and_percent(round(fit.state.outcome_sum), records)
    terms = study.design.terms.terms
    for column in study.design.terms.columns:
        indices = [
            index
            for index, term in enumerate(terms)
            if len(term.factors) == 1 and term.factors[0].column.name == column.name
        ]
        if indices:
            yield from _ColumnSummary(study, fit, column, indices).rows(terms, records)


class _ColumnSummary:
    """The baseline characteristics of one table column.

    Args:
        study: The regression.
        fit: Its fitted model.
        column: The table column to summarise.
        places: Indices of the predictors that are made from the column.
    """

    def __init__(self, study: SharedRegression, fit: Fit, column: Column, places: Sequence[int]) -> None:
        first = int(study.common)
        state, self._column, self._places = fit.state, column, places
        self._why = {place: int(state.why[first + place]) for place in places}
        self._mean = {place: float(state.mean[first + place]) for place in places}
        self._deviation = {place: float(state.deviation[first + place]) for place in places}
        self._unknown = float(state.unknown[study.table_columns.index(column.name)])  # rounded count of missing values
        for place in places:
            if study.design.terms.terms[place].factors[0].kind == "missing" and self._why[place] == KEPT:
                self._unknown = self._mean[place] * state.records

    def rows(self, terms: Sequence[Term], records: int) -> Iterator[tuple[str, str]]:
        """Yield (label, summary) for a column's baseline table: mean and deviation, or count and percent per level."""
        if isinstance(self._column, Number):
            unit = f", {self._column.unit}" if self._column.unit else ""
            yield f"{self._column.name}{unit}", self._number(terms, records)
            return
        name = self._column.name
        places = {
            terms[place].factors[0].level: place for place in self._places if terms[place].factors[0].kind == "level"
        }
        # The sum of an indicator is the number of records with that level.
        counts = {
            level: round(self._mean[place] * records) for level, place in places.items() if self._why[place] == KEPT
        }
        rest = records - round(self._unknown) - sum(counts.values())
        for level in range(levels(self._column)):
            summary = _SUPPRESSED
            if level in counts:
                summary = _count_and_percent(counts[level], records)
            # The remaining records have the largest level (`BASE`), or the one of two levels that has no predictor.
            elif self._why[places[level]] == BASE if level in places else counts:
                summary = _count_and_percent(rest, records)
            if not (levels(self._column) == 2 and level_name(self._column, level) == "no"):
                yield f"{name}: {level_name(self._column, level)}", summary

    def _number(self, terms: Sequence[Term], records: int) -> str:
        """Return "mean (standard deviation)" of a numeric column's known values, as text for the baseline table.

        The totals count each missing value as 0, so both statistics are corrected for the number of missing values.
        """
        place = next(place for place in self._places if terms[place].factors[0].kind == "number")
        factor = terms[place].factors[0]
        known = records - self._unknown
        if self._why[place] != KEPT or known < 2:
            return _SUPPRESSED
        mean = self._mean[place] * records / known
        squares = (self._deviation[place] ** 2 + self._mean[place] ** 2) * records
        deviation = math.sqrt(max(0.0, squares - known * mean**2) / (known - 1)) * factor.scale
        return (
            f"{measured(factor.center + mean * factor.scale, deviation / 10)} ({measured(deviation, deviation / 10)})"
        )


def _count_and_percent(people: int, records: int) -> str:
    return f"{people:,} ({100 * people / records:.1f} %)"
