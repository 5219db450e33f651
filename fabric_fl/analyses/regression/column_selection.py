"""The columns of numbers of a study that leaves nobody out, and which of them are left once people are counted.

Every level of a category is a column of its own, whatever the `reference`: the largest level is the one that the sums
have no column for, and a level that is too small counts with it. So two studies that differ in `reference` open the
same sums. What people read, such as "stage 2, against stage 1", is a difference of two of these columns.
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
from fabric_fl.analyses.stats.min_cell_size import GroupCounts, People
from fabric_fl.data.distinct import distinct
from fabric_fl.data.schema import Category
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask

KEPT, BASE, FEW, PLACES, SAME, PARTS = range(6)
"""What became of a column: it is kept, its category's largest level, of too few people, at too few organisations,
nearly the same as an earlier one, or a product of columns of which one is not kept."""

_MOST = 400


@dataclass(frozen=True)
class Verdicts:
    """What became of each column of numbers.

    Attributes:
        why: One of the words above, `[columns]`.
        about: How many organisations have enough people, or with which column it is nearly the same.
        sizes: How many people have it, in threes; of a number, how many differ from the usual value.
    """

    why: npt.NDArray[np.int64]
    about: npt.NDArray[np.int64]
    sizes: npt.NDArray[np.int64]

    @property
    def kept(self) -> Mask:
        """Return which columns the sums have."""
        return np.asarray(self.why == KEPT)


class Design:
    """The columns of numbers that a study may have.

    Args:
        terms: Of the task.
        names: Columns, and products such as ``age:sex`` or ``age:age``.
        reference: By column, the level with which the others are compared.
        without: Columns that cannot be predictors, such as the target.

    Attributes:
        told: What people read, one row each.
        terms: The columns of numbers.

    Raises:
        StudyError: As `predictors`.
    """

    def __init__(
        self, terms: DataSpec, names: Sequence[str], reference: Mapping[str, str], without: Sequence[str]
    ) -> None:
        self.told = predictors(terms, names, reference, intercept=False, without=without)
        singles: dict[str, tuple[Factor, ...]] = {}
        made: dict[tuple[str, ...], Term] = {}
        for term in self.told.terms:
            if len(term.factors) == 1:
                column = term.factors[0].column.name
                singles.setdefault(column, tuple(_parts(term.factors[0])))
                pairs: Iterator[tuple[Factor, ...]] = ((factor,) for factor in singles[column])
            else:
                both = ([f for f in singles[factor.column.name] if f.kind != "missing"] for factor in term.factors)
                pairs = product(*both)
            for factors in pairs:
                made.setdefault(Term(factors).key, Term(factors))
        self.terms = Predictors(tuple(made.values()))
        if len(self.terms) > _MOST:
            raise StudyError(f"the columns expand to {len(self.terms)} terms, and an analysis has {_MOST} at most")

    def __len__(self) -> int:
        return len(self.terms)

    @cached_property
    def places(self) -> Mapping[tuple[str, ...], int]:
        """Return the place of each column of numbers by its term's key."""
        return {term.key: index for index, term in enumerate(self.terms.terms)}

    @cached_property
    def marks(self) -> tuple[int, ...]:
        """Return which columns are 1 for some people and 0 for others."""
        return tuple(
            index
            for index, term in enumerate(self.terms.terms)
            if all(factor.kind != "number" for factor in term.factors)
        )

    @cached_property
    def alternatives(self) -> Mapping[str, tuple[int, ...]]:
        """Return the columns that are levels of a category, by the category, where it has more than two."""
        by_column: dict[str, list[int]] = {}
        for index, term in enumerate(self.terms.terms):
            if len(term.factors) == 1 and term.factors[0].kind != "number":
                by_column.setdefault(term.factors[0].column.name, []).append(index)
        return {name: tuple(places) for name, places in by_column.items() if len(places) > 1}

    @cached_property
    def pairs(self) -> tuple[tuple[int, int], ...]:
        """Return each two yes-no columns that could be nearly the same: those of different columns of the table."""
        singles = [index for index in self.marks if len(self.terms.terms[index].factors) == 1]
        column = {index: self.terms.terms[index].factors[0].column.name for index in singles}
        return tuple(pair for pair in combinations(singles, 2) if column[pair[0]] != column[pair[1]])

    @cached_property
    def _cells(self) -> tuple[int, ...]:
        """Return how many groups each column of numbers makes."""
        return tuple(1 << sum(factor.kind != "number" for factor in term.factors) for term in self.terms.terms)

    @property
    def groups(self) -> int:
        """Return how many groups are counted."""
        return sum(self._cells) + 2 * len(self.pairs)

    def products_with(self, name: str) -> tuple[str, ...]:
        """Return the columns that have a product with this one, if it is a category or a yes-no column."""
        products = (term.factors for term in self.told.terms if len(term.factors) == 2)
        pairs = (pair for factors in products for pair in (factors, factors[::-1]))
        others = (other.column.name for own, other in pairs if own.column.name == name and levels(own.column))
        return tuple(dict.fromkeys(others))

    def count(self, table: Table, people: People, *, any_sums: bool) -> list[int]:
        """Return what an organisation tells of all groups.

        Args:
            table: Its records.
            people: Counts them.
            any_sums: Whether its sums hold anything: otherwise nobody is counted.
        """
        if not any_sums or not len(table):
            return [0] * self.groups
        told: list[int] = []
        marks: dict[int, Mask] = {}
        for index, (term, cells) in enumerate(zip(self.terms.terms, self._cells, strict=True)):
            values = Predictors((term,)).matrix(table)[:, 0]
            if index in self.marks:
                marks[index] = values > 0
            if (values == values[0]).all():
                told += [0] * cells
            else:
                told += [people.told(members, label) for label, members in _groups(term, table, values)]
        for first, second in self.pairs:
            differ = marks[first] != marks[second]
            label = "|".join(sorted(self.terms.terms[index].name for index in (first, second)))
            if differ.all() or not differ.any():
                told += [0, 0]
            else:
                told += [people.told(differ, f"{label} differ"), people.told(~differ, f"{label} agree")]
        return told

    def joined(self, table: Table, why: npt.NDArray[np.int64]) -> Table:
        """Return the records after small levels were put to those with which the schema counts them.

        Without a word in the schema they count with the largest level, for which there is no column.

        Args:
            table: The records.
            why: What became of each column; see `Verdicts`.
        """
        joins = tuple(self.joins(why))
        if not joins:
            return table
        whole = table.in_memory()
        values = dict(whole.values)
        for column, level, other in joins:
            values[column.name] = np.where(whole.values[column.name] == level, other, values[column.name])
        return replace(whole, values=values)

    def joins(self, why: npt.NDArray[np.int64]) -> Iterator[tuple[Category, int, int]]:
        """Yield a column, a small level of it, and the level with which it is counted."""
        for places in self.alternatives.values():
            column = self.terms.terms[places[0]].factors[0].column
            if not isinstance(column, Category):
                continue
            names = [level.name for level in column.levels]
            for name, other in column.join.items():
                level, joined = names.index(name), names.index(other)
                if why[places[level]] not in (KEPT, BASE) and why[places[joined]] in (KEPT, BASE):
                    yield column, level, joined

    def includes(self, verdicts: Verdicts) -> Iterator[str]:
        """Yield in a sentence which level includes people of others that are too small."""
        joins = {(column.name, level): other for column, level, other in self.joins(verdicts.why)}
        told: dict[int, list[str]] = {}
        for name, places in self.alternatives.items():
            base = next((place for place in places if verdicts.why[place] == BASE), None)
            if base is None:
                continue
            for place in places:
                factor = self.terms.terms[place].factors[0]
                if verdicts.why[place] not in (KEPT, BASE) and verdicts.sizes[place]:
                    joined = places[joins[name, factor.level]] if (name, factor.level) in joins else base
                    people = f"{verdicts.sizes[place]} or so of {factor.name.removeprefix(f'{name}: ')}"
                    told.setdefault(joined, []).append(people)
        for place, who in told.items():
            yield f"{self.terms.terms[place].name} includes {' and '.join(who)}."

    def judge(self, totals: Integers, least: int) -> Verdicts:
        """Return what becomes of each column of numbers, by everybody's counts."""
        told = GroupCounts.of(totals)
        enough = told.enough(least)
        why, about, sizes = (np.zeros(len(self), np.int64) for _ in range(3))
        start = 0
        for index, cells in enumerate(self._cells):
            here = slice(start, start + cells)
            start += cells
            sizes[index] = told.sizes[here][-1]
            if not enough[here].all():
                few = (told.sizes[here] < 2 * least).any()
                why[index], about[index] = FEW if few else PLACES, told.many[here].min()
        for places in self.alternatives.values():
            fit = [index for index in places if why[index] == KEPT]
            if fit:
                why[max(fit, key=lambda index: (sizes[index], -index))] = BASE
        for place, (first, second) in enumerate(self.pairs):
            if why[first] == why[second] == KEPT and not enough[start + 2 * place : start + 2 * place + 2].all():
                why[second], about[second] = SAME, first
        for index, term in enumerate(self.terms.terms):
            if len(term.factors) == 2:
                parts = {int(why[self.places[(factor.name,)]]) for factor in term.factors}
                if parts != {KEPT}:
                    why[index] = BASE if parts <= {KEPT, BASE} else PARTS
        return Verdicts(why, about, sizes)


def _parts(factor: Factor) -> Iterator[Factor]:
    """Yield the columns of numbers that are made of a column of the table, whatever people compare."""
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
    """Return the most common of a term's numbers, and the lowest if several are equally common."""
    if len(term.factors) == 1:  # The numbers follow from one column's integers, which can be counted without sorting.
        column = distinct(table.values[term.factors[0].column.name])
        values, places = np.unique(numbers[column.rows], return_inverse=True)
        return float(values[np.bincount(places, column.counts).argmax()])
    values, counts = np.unique(numbers, return_counts=True)
    return float(values[counts.argmax()])


def _groups(term: Term, table: Table, values: npt.NDArray[np.float64]) -> Iterator[tuple[str, Mask]]:
    """Yield whom a column of numbers tells apart: the last group has what its name says."""
    marks = [factor for factor in term.factors if factor.kind != "number"]
    members = [factor.values(table, slice(None)) > 0 for factor in marks]
    differs = np.ones(len(table), np.bool_)
    label = ""
    if len(marks) < len(term.factors):
        numbers = Predictors((Term(tuple(factor for factor in term.factors if factor.kind == "number")),))
        known = numbers.matrix(table)[:, 0] if marks else values
        differs = known != _most_common(known, numbers.terms[0], table)
        label = f"{numbers.terms[0].name} differs"
    for sides in product((False, True), repeat=len(marks)):
        chosen = differs.copy()
        words = [label]
        for factor, mark, side in zip(marks, members, sides, strict=True):
            chosen &= mark == side
            words.append(f"{factor.name} {'yes' if side else 'no'}")
        yield "|".join(sorted(words)), chosen
