"""Who takes part in a regression: means, deviations and shares, by what its first sums have opened anyway."""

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

_UNTOLD = "too few to be shown"


def characteristics(study: SharedRegression, fit: Fit) -> Iterator[tuple[str, str]]:
    """Yield each column's name and what is usual among those who take part.

    Only of columns that the sums have: what these tell apart has enough people, see `min_cell_size.py`.
    """
    records = round(fit.course.records)
    if study.kind in (LOGISTIC, COX):
        yield f"{study.target.name}: yes", _share(round(fit.course.answers), records)
    terms = study.design.terms.terms
    for column in study.design.terms.columns:
        places = [
            index
            for index, term in enumerate(terms)
            if len(term.factors) == 1 and term.factors[0].column.name == column.name
        ]
        if places:
            yield from _Told(study, fit, column, places).rows(terms, records)


class _Told:
    """What is told of one column of the table.

    Args:
        study: The study.
        fit: What it has found.
        column: The column.
        places: Its columns of numbers.
    """

    def __init__(self, study: SharedRegression, fit: Fit, column: Column, places: Sequence[int]) -> None:
        first = int(study.common)
        course, self._column, self._places = fit.course, column, places
        self._why = {place: int(course.why[first + place]) for place in places}
        self._mean = {place: float(course.mean[first + place]) for place in places}
        self._deviation = {place: float(course.deviation[first + place]) for place in places}
        self._unknown = float(course.unknown[study.of_table.index(column.name)])  # in threes
        for place in places:
            if study.design.terms.terms[place].factors[0].kind == "missing" and self._why[place] == KEPT:
                self._unknown = self._mean[place] * course.records

    def rows(self, terms: Sequence[Term], records: int) -> Iterator[tuple[str, str]]:
        if isinstance(self._column, Number):
            unit = f", {self._column.unit}" if self._column.unit else ""
            yield f"{self._column.name}{unit}", self._number(terms, records)
            return
        name = self._column.name
        places = {
            terms[place].factors[0].level: place for place in self._places if terms[place].factors[0].kind == "level"
        }
        # of 1 and 0 the sum is how many have it
        counts = {
            level: round(self._mean[place] * records) for level, place in places.items() if self._why[place] == KEPT
        }
        rest = records - round(self._unknown) - sum(counts.values())
        for level in range(levels(self._column)):
            told = _UNTOLD
            if level in counts:
                told = _share(counts[level], records)
            elif self._why[places[level]] == BASE if level in places else counts:  # of two levels only one has a column
                told = _share(rest, records)
            if not (levels(self._column) == 2 and level_name(self._column, level) == "no"):
                yield f"{name}: {level_name(self._column, level)}", told

    def _number(self, terms: Sequence[Term], records: int) -> str:
        """Return mean and standard deviation; who has no value counts with 0 in the sums, and not here."""
        place = next(place for place in self._places if terms[place].factors[0].kind == "number")
        factor = terms[place].factors[0]
        known = records - self._unknown
        if self._why[place] != KEPT or known < 2:
            return _UNTOLD
        mean = self._mean[place] * records / known
        squares = (self._deviation[place] ** 2 + self._mean[place] ** 2) * records
        deviation = math.sqrt(max(0.0, squares - known * mean**2) / (known - 1)) * factor.scale
        return (
            f"{measured(factor.center + mean * factor.scale, deviation / 10)} ({measured(deviation, deviation / 10)})"
        )


def _share(people: int, records: int) -> str:
    return f"{people:,} ({100 * people / records:.1f} %)"
