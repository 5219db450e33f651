"""The schema: the columns, units and levels to which every organisation maps its own table."""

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
"""The centre and scale that standardise a number, as decimal text."""

CELLS = 64
"""The number of equal histogram bins ("cells") into which a numeric column's plausible range is divided."""

DEFAULT_MIN_COUNT = 10
"""The default minimum number of records behind a published count."""

SPANS = ("years", "months", "weeks", "days")
"""Units in which the time between two dates can be counted."""


@dataclass(frozen=True)
class Column:
    """Base class of a schema's columns. Subclasses implement whatever depends on the column's kind.

    After you add a kind as a subclass, `tests/unit/data/test_column_kinds.py` shows which code does not handle it yet.

    Attributes:
        joins_rare: Whether the column's histogram has an extra first bin, in which rare levels are counted together.
        name: The column's name in the schema, in records and in the exported model.
        aliases: Other headers that the column may have in files.
        missing: Words that mean a missing value in this column.
        flagged: Whether a record with a missing value is kept, and an extra model input marks the value as missing.
    """

    kind: ClassVar[str]
    joins_rare: ClassVar[bool] = False
    name: str
    aliases: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    flagged: bool = False

    @property
    def width(self) -> int:
        """Return the number of model inputs that encode the column."""
        return 1 + self.flagged

    @property
    def answers(self) -> tuple[str, ...]:
        """Return the labels of the column's values, in the order of their codes; empty for a numeric column."""
        return ()

    @property
    def needs_value(self) -> bool:
        """Return whether a model needs a value in this column to predict for a record."""
        return not self.flagged

    @property
    def cells(self) -> int:
        """Return the number of bins in the column's histogram, excluding the separate count of missing values."""
        return self.joins_rare + len(self.answers)

    def cells_of(self, values: npt.NDArray[np.int64]) -> npt.NDArray[np.int64]:
        """Return the histogram bin of each value. No value may be missing."""
        return values + self.joins_rare

    def numbers(self, values: Integers, scaling: Scaling | None = None) -> Float64:
        """Return the column's stored integers as floats. `scaling` is ignored, except by the subclass `Number`."""
        return values.astype(np.float64)

    def inputs(self, values: Integers, scaling: Scaling | None = None) -> list[Float64]:
        """Encode the column's values as model inputs: a list of float arrays `[n]`, one per input.

        The first has the values, with 0 for a missing one. If the schema says `if_missing: flag`, a second array is 1
        where the value is missing.
        """
        given = values != missing_in(values)
        inputs = [np.where(given, self.numbers(values, scaling), 0.0)]
        return [*inputs, (~given).astype(np.float64)] if self.flagged else inputs

    def written(self, value: int) -> str | bool:
        """Convert a stored integer code back to a readable value: in this base class, the name of its level."""
        return self.answers[value]

    def to_json(self) -> dict[str, Any]:
        """Return the column as a schema file has it, without empty fields."""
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
    """A numeric column with a unit, a plausible range and a fixed number of decimals.

    Attributes:
        low: The lowest value that is plausible anywhere, as decimal text.
        high: The highest plausible value, as decimal text.
        units: Factors that convert other units to the column's, as decimal text or ratios.
        zeros: For a unit with an offset, its value at 0 of the column's unit, as decimal text: 32 for °F if the column
            is in °C.
        since: For a duration, its start: the possible headers of a date column, or a fixed date such as 2020-03-01.
        until: For a duration, its end, in the same form.
        usual: The range that holds about two thirds of the values by common knowledge, as decimal text.
        per: The step for which analyses report the column's effect, as decimal text: "5" gives an odds ratio per 5
            years of age. If it is None, they choose a step.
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
        """Return the lowest and highest plausible value, both inclusive, as integers: the value times 10**decimals."""
        step = 10**self.decimals
        low, high = Fraction(self.low) * step, Fraction(self.high) * step
        return -((-low.numerator) // low.denominator), high.numerator // high.denominator

    @property
    def between(self) -> str:
        """Return "from X to Y", with the schema's start and end dates, if the column is a duration; otherwise ""."""
        if not self.since or not self.until:
            return ""
        since, until = (date if isinstance(date, str) else date[0] for date in (self.since, self.until))
        return f"from {since} to {until}"

    @property
    def cells(self) -> int:
        """Return the number of bins in a numeric column's histogram, which is fixed."""
        return CELLS

    def cells_of(self, values: npt.NDArray[np.int64]) -> npt.NDArray[np.int64]:
        """Return the histogram bin of each value. The bins divide the plausible range equally."""
        low, high = self.bounds
        return np.minimum(CELLS - 1, (values - low) * CELLS // (high - low))

    def numbers(self, values: Integers, scaling: Scaling | None = None) -> Float64:
        """Decode fixed-point values to floats, standardised with the centre and scale in `scaling`, if given."""
        center, scale = map(float, scaling or ("0", "1"))
        return np.asarray((values.astype(np.float64) / 10.0**self.decimals - center) / scale)

    def written(self, value: int) -> str | bool:
        """Decode a fixed-point integer into decimal text, such as "12.5"."""
        return f"{Decimal(value).scaleb(-self.decimals):f}"

    def factor(self, unit: str | None) -> Fraction:
        """Return the factor that converts a value in `unit` to the column's own unit."""
        return Fraction(1) if unit is None or unit == self.unit else Fraction(self.units[unit])

    def zero(self, unit: str | None) -> Fraction:
        """Return the offset for converting from `unit` to the column's unit, such as 32 from °F to °C.

        The conversion is `(value - zero(unit)) * factor(unit)`.
        """
        return Fraction(self.zeros.get(unit or "", 0))

    def to_json(self) -> dict[str, Any]:
        """Return the numeric column's definition, with its range and units, as a schema file has it."""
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
    """A binary column. It accepts yes and no in many languages, and the words that the schema adds."""

    kind: ClassVar[str] = "yes-no"
    means_yes: tuple[str, ...] = ()
    means_no: tuple[str, ...] = ()

    @property
    def answers(self) -> tuple[str, ...]:
        """Return the labels of the codes 0 and 1: "no" and "yes"."""
        return "no", "yes"

    def written(self, value: int) -> str | bool:
        """Decode the code 0 or 1 into False or True."""
        return bool(value)

    def to_json(self) -> dict[str, Any]:
        """Return the yes-no column's definition, with its own words for yes and no, as a schema file has it."""
        fields = super().to_json()
        for name in ("means_yes", "means_no"):
            if value := getattr(self, name):
                fields[name] = list(value)
        return fields


@dataclass(frozen=True)
class Level:
    """One level of a category, with its aliases. The alias ``*`` matches every other word."""

    name: str
    aliases: tuple[str, ...] = ()


@dataclass(frozen=True)
class Category(Column):
    """A categorical column, one-hot encoded. The schema lists the levels, so all organisations have the same inputs.

    Attributes:
        levels: The levels, in order.
        join: For a level, the other level with which analyses merge it if it has too few records.
    """

    kind: ClassVar[str] = "category"
    joins_rare: ClassVar[bool] = True
    levels: tuple[Level, ...] = ()
    join: Mapping[str, str] = field(default_factory=dict)

    @property
    def width(self) -> int:
        """Return the number of one-hot model inputs for the column: one per level."""
        return len(self.levels)  # A missing value is encoded as all zeros.

    @property
    def answers(self) -> tuple[str, ...]:
        """Return the names of the levels, in the order of their codes."""
        return tuple(level.name for level in self.levels)

    @property
    def needs_value(self) -> bool:
        """Return False: a record can lack a category, because a missing level is encoded as all zeros."""
        return False

    def inputs(self, values: Integers, scaling: Scaling | None = None) -> list[Float64]:
        """One-hot encode the values: return one float array `[n]` per level."""
        return [(values == index).astype(np.float64) for index in range(len(self.levels))]

    def to_json(self) -> dict[str, Any]:
        """Return the categorical column's definition, with its levels, as a schema file has it."""
        return super().to_json() | {
            "levels": [
                {"name": level.name} | ({"aliases": list(level.aliases)} if level.aliases else {})
                for level in self.levels
            ],
            **({"join": dict(self.join)} if self.join else {}),
        }


@dataclass(frozen=True)
class GroupColumn(Column):
    """The column that identifies a patient or machine, which may have several records.

    No model reads it, and its values never leave the organisation.
    """

    kind: ClassVar[str] = "group"

    def to_json(self) -> dict[str, Any]:
        """Return the definition of the patient or machine ID column, as a schema file has it."""
        fields = super().to_json()
        del fields["kind"]
        return fields


@dataclass(frozen=True)
class Schema:
    """The columns of a table and which of them is to be predicted.

    Attributes:
        columns: The model's features and its target.
        target: The name of the column to predict.
        missing: Words that mean a missing value in any column.
        least: The minimum number of records that an organisation needs to take part. It is also the threshold below
            which counts are suppressed or pooled.
        group: The column that identifies each record's patient or machine; None if each has one record.
        start: The name of the column with the time from which a record is observed (`from` in a file); None if all
            records are observed from time 0.
    """

    columns: tuple[Column, ...]
    target: str
    missing: tuple[str, ...] = ()
    least: int = DEFAULT_MIN_COUNT
    group: GroupColumn | None = None
    start: str | None = None

    @property
    def features(self) -> tuple[Column, ...]:
        """Return the columns that make up the model's input, in their order."""
        return tuple(column for column in self.columns if column.name != self.target)

    @property
    def width(self) -> int:
        """Return the number of model inputs, which depends only on the schema."""
        return sum(column.width for column in self.features)

    @property
    def unscaled(self) -> tuple[str, ...]:
        """Return the names of the numeric columns for which the schema gives no typical range (`usual`).

        Such columns are standardised by histograms of all organisations' values, which a preliminary task computes.
        """
        return tuple(column.name for column in self.columns if isinstance(column, Number) and column.usual is None)

    @property
    def file_columns(self) -> tuple[Column, ...]:
        """Return all columns that are read from a file: the variables, and any patient or machine ID column."""
        return self.columns if self.group is None else (*self.columns, self.group)

    @property
    def is_for_prediction(self) -> bool:
        """Return whether the schema describes records for prediction, which have no target column."""
        return all(column.name != self.target for column in self.columns)

    def leaves_out(self, name: str) -> bool:
        """Return whether this schema is for records to predict, and `name` is the target column that they lack."""
        return self.is_for_prediction and name == self.target

    def column(self, name: str) -> Column:
        """Return the definition of the column called `name`, which may also be the patient or machine ID column."""
        return next(column for column in self.file_columns if column.name == name)

    def to_json(self) -> dict[str, Any]:
        """Return the schema's columns, target and other settings as a dict, as a schema file has them."""
        fields: dict[str, Any] = {"columns": [column.to_json() for column in self.columns], "target": self.target}
        if self.missing:
            fields["missing"] = list(self.missing)
        if self.least != DEFAULT_MIN_COUNT:
            fields["least"] = self.least
        if self.group is not None:
            fields["group"] = self.group.to_json()
        if self.start is not None:
            fields["from"] = self.start
        return fields


def canonical(value: Any) -> str:
    """Return the canonical JSON text of a value: sorted keys, no spaces, non-ASCII characters unescaped."""
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
