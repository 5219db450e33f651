"""Contrasts: the rows of a regression's results table as linear combinations of its coefficients.

A number has one row, and each level has one against the reference. The model has a predictor for every level but the
largest, so a row can combine two coefficients. If two columns interact, the main effect of each is reported at the mean
of the other.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import product

import numpy as np

from fabric_fl.analyses.regression.column_selection import (
    BASE,
    FACTOR_DROPPED,
    FEW_ORGANISATIONS,
    KEPT,
    SAME,
    Design,
    Verdicts,
)
from fabric_fl.analyses.regression.design_matrix import Factor, Float64, Term, level_name, levels
from fabric_fl.data.schema import Column, Number

Parts = Mapping[str, float]
"""The weights of a contrast, by factor name."""
Subgroup = tuple[Column, int]
"""A column and the index of one of its levels."""


@dataclass(frozen=True)
class Row:
    """One row of the results table, as a contrast of coefficients.

    Attributes:
        term: The term that the row describes.
        form: Weight of each coefficient in the contrast, `[columns]`, in the schema's units.
        why: Reason why the row has no estimate; "" if it has one.
        at_mean: Interacting columns at whose mean the effect is reported.
        where: The subgroup for which the effect is reported, such as "sex: male"; "" for all people.
    """

    term: Term
    form: Float64
    why: str = ""
    at_mean: tuple[str, ...] = ()
    where: str = ""


class Contrasts:
    """Builds the rows of a regression's results table, each as a linear combination (contrast) of its coefficients.

    Args:
        design: The candidate predictors.
        verdicts: For each candidate predictor, whether it is kept in the model, or why it was dropped.
        mean: Mean of each predictor.
        deviation: Standard deviation of each predictor.
        least: The schema's minimum cell size.
    """

    def __init__(self, design: Design, verdicts: Verdicts, mean: Float64, deviation: Float64, least: int) -> None:
        self._design = design
        self._verdicts = verdicts
        self._mean = mean
        self._deviation = deviation
        self._least = least

    def rows(self, within: str | None = None) -> Iterator[Row]:
        """Yield each row of a regression's results table, as a contrast of its coefficients, in display order.

        Args:
            within: A column that defines subgroups. Columns that interact with it get one row per subgroup.
        """
        interacting = () if within is None else self._design.products_with(within)
        for term in self._design.shown.terms:
            if len(term.factors) == 1 and term.factors[0].column.name in interacting:
                column = next(column for column in self._design.terms.columns if column.name == within)
                yield from (self._row(term, (column, level)) for level in range(levels(column)))
            else:
                yield self._row(term)

    def _row(self, shown: Term, where: Subgroup | None = None) -> Row:
        """Return the results table row for a main effect or an interaction, optionally within one subgroup."""
        factors, parts = [], []
        for factor in shown.factors:
            compared = self._compared(factor)
            if isinstance(compared, str):
                return self._row_without_estimate(shown, compared)
            factors.append(compared[0])
            parts.append(compared[1])
        term = Term(tuple(factors))
        return self._main_effect_row(term, parts[0], where) if len(parts) == 1 else self._interaction_row(term, *parts)

    def _main_effect_row(self, term: Term, parts: Parts, where: Subgroup | None) -> Row:
        form = np.zeros(len(self._design))
        for name, weight in parts.items():
            form[self._design.places[(name,)]] += weight
        at_mean = tuple(self._add_products(form, parts, where))
        if where is None:
            return Row(term, form, at_mean=at_mean)
        name = f"{where[0].name}: {level_name(*where)}"
        index = self._design.places.get((name,), self._design.places.get((_other(where),), -1))
        if self._verdicts.why[index] not in (KEPT, BASE):
            return replace(self._row_without_estimate(term, self._reason(index)), where=name)
        return Row(term, form, at_mean=at_mean, where=name)

    def _interaction_row(self, term: Term, first: Parts, second: Parts) -> Row:
        """Return the results table row for the interaction of two factors, from their contrast weights."""
        form = np.zeros(len(self._design))
        for (name, weight), (other, other_weight) in product(first.items(), second.items()):
            index = self._design.places[tuple(sorted((name, other)))]
            if self._verdicts.why[index] not in (KEPT, BASE):
                return self._row_without_estimate(term, self._reason(index))
            form[index] += weight * other_weight
        return Row(term, form)

    def _row_without_estimate(self, term: Term, why: str) -> Row:
        return Row(term, np.zeros(len(self._design)), why)

    def _add_products(self, form: Float64, parts: Parts, where: Subgroup | None) -> Iterator[str]:
        """Add the weights of interaction terms to `form`, the contrast vector of a main effect, in place.

        The effect of a column in an interaction depends on the other column. That column is fixed at the level that the
        subgroup `where` names, or else at its mean. `parts` maps the main effect's predictor names to their weights.

        Yields:
            The names of the columns that were fixed at their mean.
        """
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
        """Return a factor (a numeric column or a level) as it is reported, and the contrast that estimates its effect.

        The contrast maps predictor names to the weights of their coefficients. If the effect cannot be estimated,
        the result is the reason as text instead.
        """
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
        """Return a category level as it is reported, and the coefficient weights that compare it with the reference.

        If the reference level has too few people, the largest level replaces it. If there is no comparison, the
        result is the reason as text instead.
        """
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
        weights = {place: weight for place, weight in ((own, 1.0), (against, -1.0)) if place != base}
        shown = replace(factor, against=compared.name.removeprefix(f"{name}: "))
        return shown, {self._design.terms.terms[place].factors[0].name: weight for place, weight in weights.items()}

    def _reason(self, place: int, against: str = "") -> str:
        """Return why a predictor was dropped, and how that affects the other estimates."""
        why, about = int(self._verdicts.why[place]), int(self._verdicts.about[place])
        least, term = self._least, self._design.terms.terms[place]
        joined = self._joined(place) if len(term.factors) == 1 else ""
        if why == SAME:
            same = f"nearly the same as {self._design.terms.terms[about].name}"
            return f"{same}; {f'counted with {joined}' if joined else 'left out'}"
        if why == FACTOR_DROPPED:
            return "one of its columns is left out"
        unadjusted = "left out, so the other ratios are not adjusted for it"
        if joined:
            unadjusted = f"counted with {joined}"
        if why == FEW_ORGANISATIONS:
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
        """Return what a small level is merged into: another level, or "the mean" for missing numbers; or nothing."""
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
    """Return the predictor name for the opposite level of a two-level column; "" for any other column.

    Only one of the two levels has a predictor.
    """
    column, level = where
    return f"{column.name}: {level_name(column, 1 - level)}" if levels(column) == 2 else ""
