"""What the columns of everybody's tables mean: the terms in which organisations read their own files."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from fractions import Fraction
from typing import Any, ClassVar

import numpy as np
import numpy.typing as npt

from fabric_fl.data.values import Integers, missing_in

Float64 = npt.NDArray[np.float64]
Scaling = tuple[str, str]
"""Center and scale of a number, as decimal text."""

CELLS = 64
"""Into so many equal parts the plausible range of a number is divided."""

LEAST = 10
"""Rows of which a count tells something, unless the schema says otherwise."""

SPANS = ("years", "months", "weeks", "days")
"""Units in which the time between two dates can be counted."""


@dataclass(frozen=True)
class Column:
    """One column, whatever it holds. What depends on its kind is asked here.

    A new kind is a subclass; `tests/unit/data/test_every_kind_of_column.py` names each reader that it lacks.

    Attributes:
        joins_rare: Whether answers that few have are counted together, in a cell before the others.
        name: Its name in the schema, in records and in the exported model.
        aliases: What else files call it.
        missing: Words that stand for no value in this column.
        flagged: Whether a missing value is told to the model, instead of leaving out the row.
    """

    kind: ClassVar[str]
    joins_rare: ClassVar[bool] = False
    name: str
    aliases: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    flagged: bool = False

    @property
    def width(self) -> int:
        """Return how many numbers of the model's input it takes."""
        return 1 + self.flagged

    @property
    def answers(self) -> tuple[str, ...]:
        """Return what its values are called, in the order of their numbers; nothing where they are numbers anyway."""
        return ()

    @property
    def needs_value(self) -> bool:
        """Return whether a model says nothing of a record without a value here."""
        return not self.flagged

    @property
    def cells(self) -> int:
        """Return how many counts tell of its values."""
        return self.joins_rare + len(self.answers)

    def cells_of(self, values: npt.NDArray[np.int64]) -> npt.NDArray[np.int64]:
        """Return in which cell each value is counted. None may be missing."""
        return values + self.joins_rare

    def numbers(self, values: Integers, scaling: Scaling | None = None) -> Float64:
        """Return values as a model computes with them. `scaling` is that of the task's terms, which numbers need."""
        return values.astype(np.float64)

    def inputs(self, values: Integers, scaling: Scaling | None = None) -> list[Float64]:
        """Return the model's inputs for these values, `width` arrays `[n]`; 0 where a value is missing."""
        given = values != missing_in(values)
        inputs = [np.where(given, self.numbers(values, scaling), 0.0)]
        return [*inputs, (~given).astype(np.float64)] if self.flagged else inputs

    def written(self, value: int) -> str | bool:
        """Return a value as records have it."""
        return self.answers[value]

    def to_json(self) -> dict[str, Any]:
        """Return its fields as the schema's file has them, without those that say nothing."""
        fields: dict[str, Any] = {"name": self.name, "kind": self.kind}
        if self.aliases:
            fields["aliases"] = list(self.aliases)
        if self.missing:
            fields["missing"] = list(self.missing)
        if self.flagged:
            fields["if_missing"] = "flag"
        return fields


@dataclass(frozen=True)
class Number(Column):
    """A number in one unit, rounded to so many decimals.

    Attributes:
        low: The lowest value that is plausible anywhere, as decimal text.
        high: The highest.
        units: Factors that lead from other units to this one, as decimal text or ratios.
        zeros: What other units show at 0 of this one, as decimal text, where that is not 0: 32 for °F and °C.
        since: Headers of a date, or one date (as 2020-03-01), from which the time until `until` is counted.
        until: The same for the end.
        usual: Between which values two thirds of them lie by common knowledge, as decimal text.
        per: For how much of it studies tell a ratio or a difference, as decimal text.
    """

    kind: ClassVar[str] = "number"
    low: str = "0"
    high: str = "1"
    unit: str | None = None
    units: Mapping[str, str] = field(default_factory=dict)
    decimals: int = 0
    since: tuple[str, ...] | str | None = None
    until: tuple[str, ...] | str | None = None
    zeros: Mapping[str, str] = field(default_factory=dict)
    usual: tuple[str, str] | None = None
    per: str | None = None

    @property
    def bounds(self) -> tuple[int, int]:
        """Return the lowest and highest value in steps of the last decimal, both inclusive."""
        step = 10**self.decimals
        low, high = Fraction(self.low) * step, Fraction(self.high) * step
        return -((-low.numerator) // low.denominator), high.numerator // high.denominator

    @property
    def between(self) -> str:
        """Return from which date to which one it is counted, as who asks calls them; "" where it is not."""
        if not self.since or not self.until:
            return ""
        since, until = (date if isinstance(date, str) else date[0] for date in (self.since, self.until))
        return f"from {since} to {until}"

    @property
    def cells(self) -> int:
        return CELLS

    def cells_of(self, values: npt.NDArray[np.int64]) -> npt.NDArray[np.int64]:
        low, high = self.bounds
        return np.minimum(CELLS - 1, (values - low) * CELLS // (high - low))

    def numbers(self, values: Integers, scaling: Scaling | None = None) -> Float64:
        center, scale = map(float, scaling or ("0", "1"))
        return np.asarray((values.astype(np.float64) / 10.0**self.decimals - center) / scale)

    def written(self, value: int) -> str | bool:
        return f"{Decimal(value).scaleb(-self.decimals):f}"

    def factor(self, unit: str | None) -> Fraction:
        """Return what a value in this unit, one of `units` or the column's own, is multiplied by."""
        return Fraction(1) if unit is None or unit == self.unit else Fraction(self.units[unit])

    def zero(self, unit: str | None) -> Fraction:
        """Return what is first taken from a value in this unit."""
        return Fraction(self.zeros.get(unit or "", 0))

    def to_json(self) -> dict[str, Any]:
        fields = super().to_json() | {"low": self.low, "high": self.high}
        for name in ("unit", "decimals"):
            if value := getattr(self, name):
                fields[name] = value
        if self.units:
            fields["units"] = {
                unit: {"factor": factor, "zero": self.zeros[unit]} if unit in self.zeros else factor
                for unit, factor in self.units.items()
            }
        for name in ("since", "until"):
            if value := getattr(self, name):
                fields[name] = value if isinstance(value, str) else list(value)
        if self.usual is not None:
            fields["usual"] = list(self.usual)
        if self.per is not None:
            fields["per"] = self.per
        return fields


@dataclass(frozen=True)
class YesNo(Column):
    """Yes or no, in the words of many languages and those that the schema adds."""

    kind: ClassVar[str] = "yes-no"
    means_yes: tuple[str, ...] = ()
    means_no: tuple[str, ...] = ()

    @property
    def answers(self) -> tuple[str, ...]:
        return "no", "yes"

    def written(self, value: int) -> str | bool:
        return bool(value)

    def to_json(self) -> dict[str, Any]:
        fields = super().to_json()
        for name in ("means_yes", "means_no"):
            if value := getattr(self, name):
                fields[name] = list(value)
        return fields


@dataclass(frozen=True)
class Level:
    """One of a category's values, with the words for it; the alias ``*`` stands for every other word."""

    name: str
    aliases: tuple[str, ...] = ()


@dataclass(frozen=True)
class Category(Column):
    """One of some levels, which the schema lists: a site that lacks one still has its input.

    Attributes:
        levels: These, in their order.
        join: By level, with which other one studies count it where too few have it.
    """

    kind: ClassVar[str] = "category"
    joins_rare: ClassVar[bool] = True
    levels: tuple[Level, ...] = ()
    join: Mapping[str, str] = field(default_factory=dict)

    @property
    def width(self) -> int:
        return len(self.levels)  # a missing value is all zeros

    @property
    def answers(self) -> tuple[str, ...]:
        return tuple(level.name for level in self.levels)

    @property
    def needs_value(self) -> bool:
        return False

    def inputs(self, values: Integers, scaling: Scaling | None = None) -> list[Float64]:
        return [(values == index).astype(np.float64) for index in range(len(self.levels))]

    def to_json(self) -> dict[str, Any]:
        return super().to_json() | {
            "levels": [
                {"name": level.name} | ({"aliases": list(level.aliases)} if level.aliases else {})
                for level in self.levels
            ],
            **({"join": dict(self.join)} if self.join else {}),
        }


@dataclass(frozen=True)
class Group(Column):
    """The column that tells patients or machines apart, which may have several records.

    No model reads it, and its values never leave the organisation.
    """

    kind: ClassVar[str] = "group"

    def to_json(self) -> dict[str, Any]:
        fields = super().to_json()
        del fields["kind"]
        return fields


@dataclass(frozen=True)
class Schema:
    """The columns of a table and which of them is to be predicted.

    Attributes:
        columns: What the model reads, and what it predicts.
        target: The name of that column.
        missing: Words that stand for no value in any column.
        least: No count that leaves an organisation is of fewer rows.
        group: Whose records belong together; None where each record is of somebody else.
        start: The name of the column with the time from which a record is observed (`from` in a file); None if all
            records are observed from time 0.
    """

    columns: tuple[Column, ...]
    target: str
    missing: tuple[str, ...] = ()
    least: int = LEAST
    group: Group | None = None
    start: str | None = None

    @property
    def features(self) -> tuple[Column, ...]:
        """Return the columns that make up the model's input, in their order."""
        return tuple(column for column in self.columns if column.name != self.target)

    @property
    def width(self) -> int:
        """Return how many numbers an example has. It follows from the schema alone."""
        return sum(column.width for column in self.features)

    @property
    def unscaled(self) -> tuple[str, ...]:
        """Return the numbers of which the schema does not say what is usual, so that they are scaled by counts."""
        return tuple(column.name for column in self.columns if isinstance(column, Number) and column.usual is None)

    @property
    def of_files(self) -> tuple[Column, ...]:
        """Return all that is read of a file: the columns, and the group's."""
        return self.columns if self.group is None else (*self.columns, self.group)

    @property
    def is_unanswered(self) -> bool:
        """Return whether it is of new records, whose target nobody knows yet."""
        return all(column.name != self.target for column in self.columns)

    def leaves_out(self, name: str) -> bool:
        """Return whether the other records of an organisation have this column, and new ones do not."""
        return self.is_unanswered and name == self.target

    def column(self, name: str) -> Column:
        return next(column for column in self.of_files if column.name == name)

    def to_json(self) -> dict[str, Any]:
        fields: dict[str, Any] = {"columns": [column.to_json() for column in self.columns], "target": self.target}
        if self.missing:
            fields["missing"] = list(self.missing)
        if self.least != LEAST:
            fields["least"] = self.least
        if self.group is not None:
            fields["group"] = self.group.to_json()
        if self.start is not None:
            fields["from"] = self.start
        return fields


def canonical(value: Any) -> str:
    """Return the one JSON text of a value: sorted keys, no spaces, characters as they are."""
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
