"""What people read of a regression: one row a number, and one for each level against another one.

A row is a sum of coefficients, because the sums have a column for every level but the largest one. Beside a product,
the effect of each of its columns is told at the mean of the other one.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import product

import numpy as np

from fabric_fl.analyses.regression.column_selection import BASE, KEPT, PARTS, PLACES, SAME, Design, Verdicts
from fabric_fl.analyses.regression.design_matrix import Factor, Float64, Term, level_name, levels
from fabric_fl.data.schema import Column, Number

Parts = Mapping[str, float]
"""Coefficients by the name of a factor's column of numbers."""
Subgroup = tuple[Column, int]
"""Who has a level of a column."""


@dataclass(frozen=True)
class Row:
    """One row of the table.

    Attributes:
        term: What it tells of.
        form: Which coefficients it adds up, `[columns]`, in the schema's units.
        why: Why it has no number; "" where it has one.
        at_mean: The columns at whose mean it is told.
        where: The level for whose people it is told, such as "sex: male"; "" for all.
    """

    term: Term
    form: Float64
    why: str = ""
    at_mean: tuple[str, ...] = ()
    where: str = ""


class Contrasts:
    """Make the rows of a table.

    Args:
        design: The columns of numbers.
        verdicts: Which of them are left.
        mean: Of each.
        deviation: Of each.
        least: Of the schema.
    """

    def __init__(self, design: Design, verdicts: Verdicts, mean: Float64, deviation: Float64, least: int) -> None:
        self._design = design
        self._verdicts = verdicts
        self._mean = mean
        self._deviation = deviation
        self._least = least

    def rows(self, within: str | None = None) -> Iterator[Row]:
        """Yield all rows in their order.

        Args:
            within: The column for each of whose levels effects are told that have a product with it.
        """
        apart = () if within is None else self._design.products_with(within)
        for term in self._design.told.terms:
            if len(term.factors) == 1 and term.factors[0].column.name in apart:
                column = next(column for column in self._design.terms.columns if column.name == within)
                yield from (self._row(term, (column, level)) for level in range(levels(column)))
            else:
                yield self._row(term)

    def _row(self, told: Term, where: Subgroup | None = None) -> Row:
        factors, parts = [], []
        for factor in told.factors:
            compared = self._compared(factor)
            if isinstance(compared, str):
                return self._nothing(told, compared)
            factors.append(compared[0])
            parts.append(compared[1])
        term = Term(tuple(factors))
        return self._single(term, parts[0], where) if len(parts) == 1 else self._product(term, *parts)

    def _single(self, term: Term, parts: Parts, where: Subgroup | None) -> Row:
        form = np.zeros(len(self._design))
        for name, share in parts.items():
            form[self._design.places[(name,)]] += share
        at_mean = tuple(self._add_products(form, parts, where))
        if where is None:
            return Row(term, form, at_mean=at_mean)
        name = f"{where[0].name}: {level_name(*where)}"
        place = self._design.places.get((name,), self._design.places.get((_other(where),), -1))
        if self._verdicts.why[place] not in (KEPT, BASE):
            return replace(self._nothing(term, self._reason(place)), where=name)
        return Row(term, form, at_mean=at_mean, where=name)

    def _product(self, term: Term, first: Parts, second: Parts) -> Row:
        form = np.zeros(len(self._design))
        for (name, share), (other, more) in product(first.items(), second.items()):
            place = self._design.places[tuple(sorted((name, other)))]
            if self._verdicts.why[place] not in (KEPT, BASE):
                return self._nothing(term, self._reason(place))
            form[place] += share * more
        return Row(term, form)

    def _nothing(self, term: Term, why: str) -> Row:
        return Row(term, np.zeros(len(self._design)), why)

    def _add_products(self, form: Float64, parts: Parts, where: Subgroup | None) -> Iterator[str]:
        """Add what products say in a subgroup, or at the mean of their other column; yield the names of the latter."""
        others: dict[str, None] = {}
        for place, term in enumerate(self._design.terms.terms):
            if len(term.factors) < 2 or self._verdicts.why[place] != KEPT:
                continue
            for factor, other in (term.factors, term.factors[::-1]):
                if factor.name not in parts:
                    continue
                if where is not None and other.column.name == where[0].name:
                    form[place] += parts[factor.name] * (other.kind == "level" and other.level == where[1])
                else:
                    form[place] += parts[factor.name] * self._mean[self._design.places[(other.name,)]]
                    others[other.column.name] = None
        yield from others

    def _compared(self, factor: Factor) -> tuple[Factor, Parts] | str:
        """Return a told factor with what it adds up, or why there is nothing to compare."""
        column = factor.column
        if isinstance(column, Number):
            place = self._design.places[(factor.name,)]
            if self._verdicts.why[place] != KEPT:
                return self._reason(place, factor.against)
            if factor.kind == "missing":
                return factor, {factor.name: 1.0}
            exact = replace(factor, scale=factor.scale * float(self._deviation[place]))
            return exact, {factor.name: 1 / factor.scale}
        if column.name in self._design.alternatives:
            return self._level(factor)
        name = f"{column.name}: {level_name(column, 1)}"
        place = self._design.places[(name,)]
        if self._verdicts.why[place] != KEPT:
            return self._reason(place, factor.against)
        return factor, {name: 1.0 if factor.level else -1.0}

    def _level(self, factor: Factor) -> tuple[Factor, Parts] | str:
        """Return a level of several. If that with which it is compared is too small, the largest one stands for it."""
        name, why = factor.column.name, self._verdicts.why
        own, against = (self._design.places[(level,)] for level in (factor.name, f"{name}: {factor.against}"))
        base = next((place for place in self._design.alternatives[name] if why[place] == BASE), None)
        if base is None or why[own] not in (KEPT, BASE):
            return self._reason(own, factor.against)
        if why[against] not in (KEPT, BASE):
            if own == base:
                return f"the others are compared with it, because {factor.against} has too few"
            against = base
        compared = self._design.terms.terms[against].factors[0]
        shares = {place: share for place, share in ((own, 1.0), (against, -1.0)) if place != base}
        told = replace(factor, against=compared.name.removeprefix(f"{name}: "))
        return told, {self._design.terms.terms[place].factors[0].name: share for place, share in shares.items()}

    def _reason(self, place: int, against: str = "") -> str:
        """Return why a column of numbers is not there, and what that means for the others."""
        why, about = int(self._verdicts.why[place]), int(self._verdicts.about[place])
        least, term = self._least, self._design.terms.terms[place]
        joined = self._joined(place) if len(term.factors) == 1 else ""
        if why == SAME:
            same = f"nearly the same as {self._design.terms.terms[about].name}"
            return f"{same}; {f'counted with {joined}' if joined else 'left out'}"
        if why == PARTS:
            return "one of its columns is left out"
        unadjusted = "left out, so the other ratios are not adjusted for it"
        if joined:
            unadjusted = f"counted with {joined}"
        if why == PLACES:
            places = {0: "no organisation has", 1: "only one organisation has"}
            return f"{places.get(about, f'{about} organisations have')} {least} of each; {unadjusted}"
        if all(factor.kind == "number" for factor in term.factors):
            return f"fewer than {2 * least} differ from the usual value; {unadjusted}"
        if len(term.factors) > 1:
            return f"fewer than {2 * least} in one of its groups; left out"
        if self._verdicts.sizes[place] >= 2 * least:
            return f"all but fewer than {2 * least} have it; {unadjusted}"
        return f"fewer than {2 * least} in all; counted with {joined or against}"

    def _joined(self, place: int) -> str:
        """Return with which level the people of a small one are counted; "" where there are only two."""
        factor = self._design.terms.terms[place].factors[0]
        if isinstance(factor.column, Number):
            return "the mean" if factor.kind == "missing" else ""
        for column, level, other in self._design.joins(self._verdicts.why):
            if column is factor.column and level == factor.level:
                return level_name(column, other)
        for other in self._design.alternatives.get(factor.column.name, ()):
            if self._verdicts.why[other] == BASE:
                return self._design.terms.terms[other].factors[0].name.removeprefix(f"{factor.column.name}: ")
        return ""


def _other(where: Subgroup) -> str:
    """Return the other level of a column that has two: the sums have a column for one of them."""
    column, level = where
    return f"{column.name}: {level_name(column, 1 - level)}" if levels(column) == 2 else ""
