"""The design matrix of a regression: scaled numbers, indicators and interactions made from a table's columns.

A number is centred and scaled by constants from the initial counts. "Yes", and each level but the reference, becomes an
indicator. If the schema flags a column's missing values, "not known" is an indicator too, and a missing number is
replaced by the counted mean. `a:b` is the product of both columns.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations, product
from typing import Any, Literal

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.errors import StudyError
from fabric_fl.data.counts import Counts
from fabric_fl.data.schema import Category, Column, Number, Schema
from fabric_fl.data.spec import DataSpec
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask, missing_in

Float64 = npt.NDArray[np.float64]

TIMES = " \N{MULTIPLICATION SIGN} "
MAX_PREDICTORS = 200
"""The maximum number of predictors. An update holds their cross products, about half the square of this number."""


@dataclass(frozen=True)
class Factor:
    """A numeric variable made from one table column: the scaled number, or an indicator.

    Attributes:
        kind: The number itself, whether the record has `level`, or whether the value is missing.
        level: Index of a category's level; 1 for yes and 0 for no.
        against: Name of the reference level or value.
        center: Value that is subtracted from the number.
        scale: Divisor of the centred number.
    """

    column: Column
    kind: Literal["number", "level", "missing"]
    against: str = ""
    level: int = 0
    center: float = 0.0
    scale: float = 1.0

    @property
    def name(self) -> str:
        """Return the predictor's label, such as "age", "sex: male", or "age: not known" for missing values."""
        if self.kind == "number":
            return self.column.name
        return f"{self.column.name}: {'not known' if self.kind == 'missing' else level_name(self.column, self.level)}"

    @property
    def per(self) -> float:
        """Return the number of units per which a coefficient is reported.

        Unless the schema gives the number, it is the power of ten below the column's standard deviation. Otherwise a
        column of large values, such as an income in euros, would always show a ratio of 1.000. For a column of whole
        numbers, the result is at least 1.
        """
        if not isinstance(self.column, Number) or self.kind != "number":
            return 1.0
        if self.column.per is not None:
            return float(self.column.per)
        power = math.floor(math.log10(self.scale))
        return 10.0 ** (power if self.column.decimals else max(0, power))

    @property
    def amount(self) -> str:
        """Return the amount per which a coefficient is reported, as text: "10 years", "year", "1,000", or ""."""
        if self.kind != "number":
            return ""
        unit = self.column.unit if isinstance(self.column, Number) else None
        if self.per != 1:
            return f"{self.per:,g} {unit or ''}".rstrip()
        return unit[:-1] if unit and re.fullmatch(r"[A-Za-z]{3,}[^s]s", unit) else unit or ""

    def values(self, table: Table, rows: slice) -> Float64:
        """Return this predictor's values for a slice of the records: a 0/1 indicator, or the standardised number.

        A missing number becomes 0.
        """
        column = table.values[self.column.name][rows]
        if self.kind == "level":
            return np.asarray(column == self.level, np.float64)
        missing = column == missing_in(column)
        if self.kind == "missing":
            return np.asarray(missing, np.float64)
        return np.where(missing, 0.0, (in_units(self.column, column) - self.center) / self.scale)


@dataclass(frozen=True)
class Term:
    """One column of the design matrix: a product of factors. The intercept has no factors."""

    factors: tuple[Factor, ...]

    @property
    def name(self) -> str:
        """Return the term's name: its factors' names joined by colons, or "intercept"."""
        return ":".join(factor.name for factor in self.factors) or "intercept"

    @property
    def label(self) -> str:
        """Return the term's label in the results table, with its unit or reference level."""
        text = TIMES.join(factor.name for factor in self.factors) or "intercept"
        amount = TIMES.join(factor.amount for factor in self.factors if factor.amount)
        if len(self.factors) == 1 and self.factors[0].against:
            return f"{text}, against {self.factors[0].against}"
        return f"{text}, per {amount}" if amount else text

    @property
    def per(self) -> float:
        """Return the number of units per which the term's coefficient is reported: the product over its factors."""
        return math.prod(factor.per for factor in self.factors)

    @property
    def key(self) -> tuple[str, ...]:
        """Return the sorted names of the term's factors, which identify it regardless of their order."""
        return tuple(sorted(factor.name for factor in self.factors))


@dataclass(frozen=True)
class Predictors:
    """The predictors of a regression, one for each column of its design matrix, in order."""

    terms: tuple[Term, ...]

    def __len__(self) -> int:
        return len(self.terms)

    @property
    def columns(self) -> tuple[Column, ...]:
        """Return the table columns from which the predictors are made, each once."""
        return tuple({factor.column.name: factor.column for term in self.terms for factor in term.factors}.values())

    def matrix(self, table: Table, rows: slice = slice(None)) -> Float64:
        """Return the design matrix for a slice of the records, `[records, terms]`."""
        known: dict[str, Float64] = {}
        count = len(table.rows[rows])
        design = np.ones((count, len(self.terms)))
        for index, term in enumerate(self.terms):
            for factor in term.factors:
                if factor.name not in known:
                    known[factor.name] = factor.values(table, rows)
                design[:, index] *= known[factor.name]
        return design

    def in_units(self) -> Float64:
        """Return the matrix that converts coefficients of scaled predictors to the schema's units, `[terms, terms]`.

        A product of centred columns expands as (a - c)·(b - d) = a·b - d·a - c·b + c·d, so an interaction's coefficient
        also contributes to the coefficients of its main effects.
        """
        places = {term.key: index for index, term in enumerate(self.terms)}
        factors = np.zeros((len(self.terms), len(self.terms)))
        for index, term in enumerate(self.terms):
            for size in range(len(term.factors) + 1):
                for kept in combinations(range(len(term.factors)), size):
                    weight = math.prod(
                        (1 if place in kept else -factor.center) / factor.scale
                        for place, factor in enumerate(term.factors)
                    )
                    place = places.get(Term(tuple(term.factors[place] for place in kept)).key)
                    if place is not None and weight:  # a Cox model has no intercept
                        factors[place, index] += weight
        return factors


def in_units(column: Column, values: npt.NDArray[Any]) -> Float64:
    """Convert a numeric column's stored fixed-point integers to floats in the column's unit."""
    decimals = column.decimals if isinstance(column, Number) else 0
    return np.asarray(values.astype(np.float64) / 10.0**decimals)


def level_name(column: Column, level: int) -> str:
    """Return the name of the level with this index, which may be "yes" or "no"."""
    return column.answers[level]


def levels(column: Column) -> int:
    """Return the number of levels of a column: its categories, 2 for a yes-no column, and 0 for a numeric column."""
    return len(column.answers)


def predictors(
    terms: DataSpec,
    names: Sequence[str],
    reference: Mapping[str, str],
    *,
    intercept: bool = True,
    without: Sequence[str] = (),
) -> Predictors:
    """Return the predictors for these column names and interactions.

    Args:
        terms: The task's data specification.
        names: Columns, and products such as ``age:sex`` or ``age:age``.
        reference: Reference level by category; by default, the first level that occurs in the initial counts.
        intercept: Whether a column of ones comes first.
        without: Columns that cannot be predictors, such as the target.

    Raises:
        StudyError: A name is not a column, or an interaction lacks one of its main effects.
    """
    chosen: dict[str, list[Factor]] = {}
    predictors = [Term(())] if intercept else []
    products: list[tuple[str, str]] = []
    known = {column.name: column for column in terms.schema.columns}
    for name in names:
        parts = (name,) if name in known else _split_interaction(name, known)
        for part in parts:
            if part in without:
                raise StudyError(f"{part} cannot be a predictor: it is the outcome")
        if len(parts) == 2:
            products.append((parts[0], parts[1]))
        elif name in chosen:
            raise StudyError(f"the columns name {name} twice")
        else:
            chosen[name] = list(_factors(terms, known[name], reference.get(name)))
            predictors += [Term((factor,)) for factor in chosen[name]]
    for name in reference:
        if name not in chosen or not levels(known[name]):
            raise StudyError(f"the reference names {name}, which is not a category among the columns")
    for first, second in products:
        missing = [name for name in (first, second) if name not in chosen]
        if missing:
            raise StudyError(f"{first}:{second} needs {' and '.join(dict.fromkeys(missing))} among the columns, too")
        if first == second and levels(known[first]):
            raise StudyError(f"{first}:{first} is {first} again: only the square of a number says something new")
        pairs = product(*([factor for factor in chosen[name] if factor.kind != "missing"] for name in (first, second)))
        predictors += [Term(pair) for pair in pairs]
    if len({term.key for term in predictors}) < len(predictors):
        raise StudyError("the columns name a product twice")
    if not any(term.factors for term in predictors):
        raise StudyError("there is no column to learn from")
    if len(predictors) > MAX_PREDICTORS:
        raise StudyError(
            f"the columns expand to {len(predictors)} terms, and a regression has {MAX_PREDICTORS} at most"
        )
    return Predictors(tuple(predictors))


def _split_interaction(name: str, known: Mapping[str, Column]) -> tuple[str, ...]:
    """Split an interaction such as "age:sex" into two known column names, or raise `StudyError`."""
    for place, letter in enumerate(name):
        parts = name[:place].strip(), name[place + 1 :].strip()
        if letter == ":" and all(part in known for part in parts):
            return parts
    raise StudyError(f"the schema has no column {name!r}; it has {', '.join(known)}")


def _factors(terms: DataSpec, column: Column, reference: str | None) -> Iterator[Factor]:
    """Yield a column's predictors: its scaled number or its non-reference levels, and any missing-value indicator."""
    if isinstance(column, Number):
        center, scale = map(float, terms.scaling[column.name])
        yield Factor(column, "number", center=center, scale=scale)
        against = f"{round(center, column.decimals):,.{column.decimals}f}"
    else:
        base = _reference_level(terms, column, reference)
        against = level_name(column, base)
        yield from (Factor(column, "level", against, level) for level in range(levels(column)) if level != base)
    if column.flagged:
        yield Factor(column, "missing", against)


def _reference_level(terms: DataSpec, column: Column, wanted: str | None) -> int:
    """Return the index of a column's reference level: the requested one, else the first with counted records."""
    names = [level_name(column, level) for level in range(levels(column))]
    if wanted is not None:
        if wanted not in names:
            raise StudyError(f"{column.name} has no {wanted!r} to be the reference; it has {', '.join(names)}")
        return names.index(wanted)
    counted = terms.counts[column.name][-len(names) :] if terms.counts is not None else ()
    return next((level for level, count in enumerate(counted) if count), 0) if isinstance(column, Category) else 0


def complete(table: Table, columns: Sequence[Column], needed: Sequence[str] = ()) -> Mask:
    """Return a mask of the records that have every required value.

    All columns in `needed` require a value. So do the `columns`, except those that have a missing-value indicator.
    """
    is_complete = np.ones(len(table), np.bool_)
    for name in (*needed, *(column.name for column in columns if not column.flagged)):
        is_complete &= table.given(name)
    return is_complete


def in_large_groups(table: Table, columns: Sequence[Column], kept: Mask, *, missing: bool = False) -> Mask:
    """Return the record mask `kept` without the members of groups below the minimum cell size.

    Records are removed repeatedly until no group is smaller than the schema's `least`.

    A group is the records with the same level, with yes, with no, or without a value. The totals of a small group would
    disclose its members. The outcome defines no groups, because excluding by it would bias the result.

    Args:
        table: An organisation's records.
        columns: The columns whose values define groups.
        kept: Mask of the records that are included so far.
        missing: Whether missing values form a group in every column, not only in those that the schema flags.
    """
    least = table.schema.least
    groups = [_group_of_each(table, column) for column in columns if missing or column.flagged or levels(column)]
    while True:
        before = int(np.count_nonzero(kept))
        for codes in groups:
            sizes = np.bincount(codes[kept], minlength=int(codes.max(initial=0)) + 1)
            kept = kept & (sizes >= least)[codes]
        left = int(np.count_nonzero(kept))
        if left == before:
            return kept if left >= least else np.zeros(len(table), np.bool_)


def _group_of_each(table: Table, column: Column) -> npt.NDArray[np.int64]:
    """Return a group code for each record: 0 if the column's value is missing, else 1 plus any level's index."""
    values = table.values[column.name]
    missing = values == missing_in(values)
    return np.where(missing, 0, 1 + (values.astype(np.int64) if levels(column) else 0))


def chosen_columns(schema: Schema, names: Sequence[str] | None) -> tuple[Column, ...]:
    """Return the columns with these names; without names, all of the schema's.

    Raises:
        StudyError: A name is unknown, or is given twice.
    """
    known = {column.name: column for column in schema.columns}
    names = names or list(known)
    if unknown := [name for name in names if name not in known]:
        raise StudyError(f"the schema has no column {', '.join(unknown)}; it has {', '.join(known)}")
    if len(set(names)) < len(names):
        raise StudyError("the columns name one twice")
    return tuple(known[name] for name in names)


def initial_count(counts: Counts, factor: Factor) -> int:
    """Return how many records had a factor's level, or a missing value, in the counts taken before the task."""
    column_counts = counts[factor.column.name]
    return (
        column_counts[0]
        if factor.kind == "missing"
        else column_counts[len(column_counts) - levels(factor.column) + factor.level]
    )
