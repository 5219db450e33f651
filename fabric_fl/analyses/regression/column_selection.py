"""List a regression's candidate predictors, and drop or merge those that describe too few people to be published.

Every level of a category is a candidate, whatever the `reference`. The largest level gets no column in the totals, and
a level that is too small is merged with it. So two analyses that differ only in `reference` reveal the same totals. A
row of the results table, such as "stage 2, against stage 1", is a contrast of two predictors.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import combinations, product

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.encoding import Integers
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.regression.design_matrix import Factor, Predictors, Term, levels, predictors
from fabric_fl.analyses.stats.min_cell_size import GroupCounts, PeopleCounter
from fabric_fl.data.distinct import distinct
from fabric_fl.data.schema import Category
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask

KEPT, BASE, FEW, FEW_ORGANISATIONS, SAME, FACTOR_DROPPED = range(6)
"""The status of a predictor.

KEPT: in the model. BASE: its category's largest level. FEW: too few people. FEW_ORGANISATIONS: enough people at too few
organisations. SAME: nearly equal to an earlier predictor. FACTOR_DROPPED: an interaction with a factor that is dropped.
"""

_MAX_PREDICTORS = 400


@dataclass(frozen=True)
class Verdicts:
    """Whether each candidate predictor describes enough people to stay in the model, or why it is dropped.

    Attributes:
        why: Status code of each predictor, such as `KEPT`, or `FEW` for too few people, `[columns]`.
        about: A detail of each status. If a predictor has too few people, or enough at too few organisations, it is the
            number of organisations with enough people. If it nearly equals another predictor, it is that one's index.
        sizes: Number of people that each predictor describes, from counts rounded to multiples of three. For a numeric
            predictor, these are the people without its most common value.
    """

    why: npt.NDArray[np.int64]
    about: npt.NDArray[np.int64]
    sizes: npt.NDArray[np.int64]

    @property
    def kept(self) -> Mask:
        """Return a mask of the predictors that are in the model."""
        return np.asarray(self.why == KEPT)


class Design:
    """The candidate predictors of an analysis: the columns that its design matrix may have.

    Args:
        terms: The task's data specification.
        names: Columns, and products such as ``age:sex`` or ``age:age``.
        reference: By column, the level with which the others are compared.
        without: Columns that cannot be predictors, such as the target.

    Attributes:
        shown: The terms that the results table shows, one per row.
        terms: The candidate predictors.

    Raises:
        StudyError: A name is not a column, or an interaction lacks one of its main effects.
    """

    def __init__(
        self, terms: DataSpec, names: Sequence[str], reference: Mapping[str, str], without: Sequence[str]
    ) -> None:
        self.shown = predictors(terms, names, reference, intercept=False, without=without)
        singles: dict[str, tuple[Factor, ...]] = {}
        by_key: dict[tuple[str, ...], Term] = {}
        for term in self.shown.terms:
            if len(term.factors) == 1:
                column = term.factors[0].column.name
                singles.setdefault(column, tuple(_candidate_factors(term.factors[0])))
                pairs: Iterator[tuple[Factor, ...]] = ((factor,) for factor in singles[column])
            else:
                both = ([f for f in singles[factor.column.name] if f.kind != "missing"] for factor in term.factors)
                pairs = product(*both)
            for factors in pairs:
                by_key.setdefault(Term(factors).key, Term(factors))
        self.terms = Predictors(tuple(by_key.values()))
        if len(self.terms) > _MAX_PREDICTORS:
            raise StudyError(
                f"the columns expand to {len(self.terms)} terms, and an analysis has {_MAX_PREDICTORS} at most"
            )

    def __len__(self) -> int:
        return len(self.terms)

    @cached_property
    def places(self) -> Mapping[tuple[str, ...], int]:
        """Return a mapping from each predictor's sorted factor names (`Term.key`) to the predictor's index."""
        return {term.key: index for index, term in enumerate(self.terms.terms)}

    @cached_property
    def indicators(self) -> tuple[int, ...]:
        """Return the indices of the indicator (0 or 1) predictors."""
        return tuple(
            index
            for index, term in enumerate(self.terms.terms)
            if all(factor.kind != "number" for factor in term.factors)
        )

    @cached_property
    def alternatives(self) -> Mapping[str, tuple[int, ...]]:
        """Return the indices of each category's indicators, for categories that have more than one."""
        by_column: dict[str, list[int]] = {}
        for index, term in enumerate(self.terms.terms):
            if len(term.factors) == 1 and term.factors[0].kind != "number":
                by_column.setdefault(term.factors[0].column.name, []).append(index)
        return {name: tuple(places) for name, places in by_column.items() if len(places) > 1}

    @cached_property
    def pairs(self) -> tuple[tuple[int, int], ...]:
        """Return the index pairs of all 0/1 main-effect predictors that come from different table columns.

        Two such predictors may differ in only a few people, so `count` counts the people in whom they differ.
        """
        singles = [index for index in self.indicators if len(self.terms.terms[index].factors) == 1]
        column = {index: self.terms.terms[index].factors[0].column.name for index in singles}
        return tuple(pair for pair in combinations(singles, 2) if column[pair[0]] != column[pair[1]])

    @cached_property
    def _cells(self) -> tuple[int, ...]:
        """Return for each predictor how many groups of people it defines, for the minimum cell size check.

        Each 0/1 factor of the predictor doubles the number, so a purely numeric predictor has one group.
        """
        return tuple(1 << sum(factor.kind != "number" for factor in term.factors) for term in self.terms.terms)

    @property
    def groups(self) -> int:
        """Return how many counts of people are needed to check all predictors against the minimum cell size.

        There is one for each group that a predictor defines, such as yes and no, and two for each pair of indicators
        from different columns: the people in whom the two differ, and those in whom they agree.
        """
        return sum(self._cells) + 2 * len(self.pairs)

    def products_with(self, name: str) -> tuple[str, ...]:
        """Return the names of the columns that interact with the categorical or yes-no column `name`.

        The result is () if `name` is a numeric column.
        """
        products = (term.factors for term in self.shown.terms if len(term.factors) == 2)
        pairs = (pair for factors in products for pair in (factors, factors[::-1]))
        others = (other.column.name for own, other in pairs if own.column.name == name and levels(own.column))
        return tuple(dict.fromkeys(others))

    def count(self, table: Table, people: PeopleCounter, *, any_sums: bool) -> list[int]:
        """Return an organisation's counts of people for checking each predictor against the minimum cell size.

        There is a count for each group that a predictor defines, such as yes and no. For each pair of indicators from
        different columns, there are counts of the people in whom the two differ and agree. Each count is rounded and
        packed into an integer; `GroupCounts` decodes their sums.

        Args:
            table: The organisation's records.
            people: The counter that counts and rounds the people in a group.
            any_sums: Whether the organisation's records contribute to the regression at all. If not, all counts are 0.
        """
        if not any_sums or not len(table):
            return [0] * self.groups
        counts: list[int] = []
        indicators: dict[int, Mask] = {}
        for index, (term, cells) in enumerate(zip(self.terms.terms, self._cells, strict=True)):
            values = Predictors((term,)).matrix(table)[:, 0]
            if index in self.indicators:
                indicators[index] = values > 0
            if (values == values[0]).all():
                counts += [0] * cells
            else:
                counts += [people.encoded_count(members, label) for label, members in _groups(term, table, values)]
        for first, second in self.pairs:
            differ = indicators[first] != indicators[second]
            label = "|".join(sorted(self.terms.terms[index].name for index in (first, second)))
            if differ.all() or not differ.any():
                counts += [0, 0]
            else:
                counts += [
                    people.encoded_count(differ, f"{label} differ"),
                    people.encoded_count(~differ, f"{label} agree"),
                ]
        return counts

    def merge_small_levels(self, table: Table, why: npt.NDArray[np.int64]) -> Table:
        """Return the records with each level that has too few people recoded as the level into which it is merged.

        The schema's `join` rules name that level. A small level without a rule is not recoded: it has no indicator in
        the model, so it counts as the largest level, which has none either.

        Args:
            table: The records.
            why: For each candidate predictor, whether it is kept in the model, or why it was dropped; see `Verdicts`.
        """
        joins = tuple(self.joins(why))
        if not joins:
            return table
        loaded = table.in_memory()
        values = dict(loaded.values)
        for column, level, other in joins:
            values[column.name] = np.where(loaded.values[column.name] == level, other, values[column.name])
        return replace(loaded, values=values)

    def joins(self, why: npt.NDArray[np.int64]) -> Iterator[tuple[Category, int, int]]:
        """Yield (column, small level, other level) for each small level that a schema rule merges into another."""
        for places in self.alternatives.values():
            column = self.terms.terms[places[0]].factors[0].column
            if not isinstance(column, Category):
                continue
            names = [level.name for level in column.levels]
            for name, other in column.join.items():
                level, joined = names.index(name), names.index(other)
                if why[places[level]] not in (KEPT, BASE) and why[places[joined]] in (KEPT, BASE):
                    yield column, level, joined

    def merge_notes(self, verdicts: Verdicts) -> Iterator[str]:
        """Yield a sentence for each level into which small levels were merged."""
        joins = {(column.name, level): other for column, level, other in self.joins(verdicts.why)}
        merged: dict[int, list[str]] = {}
        for name, places in self.alternatives.items():
            base = next((place for place in places if verdicts.why[place] == BASE), None)
            if base is None:
                continue
            for place in places:
                factor = self.terms.terms[place].factors[0]
                if verdicts.why[place] not in (KEPT, BASE) and verdicts.sizes[place]:
                    joined = places[joins[name, factor.level]] if (name, factor.level) in joins else base
                    people = f"{verdicts.sizes[place]} or so of {factor.name.removeprefix(f'{name}: ')}"
                    merged.setdefault(joined, []).append(people)
        for place, groups in merged.items():
            yield f"{self.terms.terms[place].name} includes {' and '.join(groups)}."

    def select(self, totals: Integers, least: int) -> Verdicts:
        """Decide which predictors are kept, and why others are dropped, from group counts and the minimum cell size."""
        counts = GroupCounts.of(totals)
        enough = counts.enough(least)
        why, about, sizes = (np.zeros(len(self), np.int64) for _ in range(3))
        start = 0
        for index, cells in enumerate(self._cells):
            here = slice(start, start + cells)
            start += cells
            sizes[index] = counts.sizes[here][-1]
            if not enough[here].all():
                few = (counts.sizes[here] < 2 * least).any()
                why[index], about[index] = FEW if few else FEW_ORGANISATIONS, counts.many[here].min()
        for places in self.alternatives.values():
            kept = [index for index in places if why[index] == KEPT]
            if kept:
                why[max(kept, key=lambda index: (sizes[index], -index))] = BASE
        for place, (first, second) in enumerate(self.pairs):
            if why[first] == why[second] == KEPT and not enough[start + 2 * place : start + 2 * place + 2].all():
                why[second], about[second] = SAME, first
        for index, term in enumerate(self.terms.terms):
            if len(term.factors) == 2:
                parts = {int(why[self.places[(factor.name,)]]) for factor in term.factors}
                if parts != {KEPT}:
                    why[index] = BASE if parts <= {KEPT, BASE} else FACTOR_DROPPED
        return Verdicts(why, about, sizes)


def _candidate_factors(factor: Factor) -> Iterator[Factor]:
    """Yield every predictor that a column could supply: its number or level indicators, and a missing indicator.

    The choice of the reference level makes no difference here.
    """
    column = factor.column
    if factor.kind == "number":
        yield factor
        if column.flagged:
            yield Factor(column, "missing")
    elif levels(column) == 2 and not column.flagged:
        yield Factor(column, "level", level=1)
    else:
        yield from (Factor(column, "level", level=level) for level in range(levels(column)))
        if column.flagged:
            yield Factor(column, "missing")


def _most_common(numbers: npt.NDArray[np.float64], term: Term, table: Table) -> float:
    """Return the mode of a predictor's values over the records; the lowest if several are equally common."""
    if len(term.factors) == 1:  # The numbers follow from one column's integers, which can be counted without sorting.
        column = distinct(table.values[term.factors[0].column.name])
        values, places = np.unique(numbers[column.rows], return_inverse=True)
        return float(values[np.bincount(places, column.counts).argmax()])
    values, counts = np.unique(numbers, return_counts=True)
    return float(values[counts.argmax()])


def _groups(term: Term, table: Table, values: npt.NDArray[np.float64]) -> Iterator[tuple[str, Mask]]:
    """Yield (label, record mask) for each group into which a predictor divides people, for the cell size check.

    The last group is the one that the predictor's name describes.
    """
    indicators = [factor for factor in term.factors if factor.kind != "number"]
    members = [factor.values(table, slice(None)) > 0 for factor in indicators]
    differs = np.ones(len(table), np.bool_)
    label = ""
    if len(indicators) < len(term.factors):
        numbers = Predictors((Term(tuple(factor for factor in term.factors if factor.kind == "number")),))
        known = numbers.matrix(table)[:, 0] if indicators else values
        differs = known != _most_common(known, numbers.terms[0], table)
        label = f"{numbers.terms[0].name} differs"
    for sides in product((False, True), repeat=len(indicators)):
        chosen = differs.copy()
        words = [label]
        for factor, mark, side in zip(indicators, members, sides, strict=True):
            chosen &= mark == side
            words.append(f"{factor.name} {'yes' if side else 'no'}")
        yield "|".join(sorted(words)), chosen
