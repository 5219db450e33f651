"""What an organisation tells of its data: for each column a few counts, each 0 or of enough rows.

They lack differential privacy: counted again after one more record, they would tell of that record. Whoever has sent
counts sends the same ones again.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from fractions import Fraction
from math import isqrt
from operator import mul

import numpy as np
import numpy.typing as npt

from fabric_fl.data.errors import TableError
from fabric_fl.data.random_rounding import Chance, round_to_base_3
from fabric_fl.data.schema import CELLS, Column, Number, Schema
from fabric_fl.data.table import Table

MOST = 1 << 20
"""Rows that one count can tell."""

_DIGITS = 12  # decimals of a scaling constant

Counts = dict[str, tuple[int, ...]]


def width(column: Column) -> int:
    """Return how many counts tell of a column; the first is always of missing values."""
    return 1 + column.cells


def count(table: Table) -> Counts:
    """Count a table: `[missing, cells…]`, `[missing, rare, levels…]` or `[missing, no, yes]` for each column.

    Raises:
        TableError: It has too few records (FL-DATA-TOO-FEW), or too many in one place (FL-DATA-SIZE).
    """
    require_enough(table, table.schema.least)
    counted = {column.name: _column(table, column) for column in table.schema.columns}
    _require_room(counted)
    return counted


def count_in_threes(table: Table, chance: Chance) -> Counts:
    """Count all records of a table, in the same form, but in threes: also few people are told.

    Raises:
        TableError: It has too few records (FL-DATA-TOO-FEW), or too many in one place (FL-DATA-SIZE).
    """
    require_enough(table, table.schema.least, "")
    counted = {}
    for column in table.schema.columns:
        given = table.given(column.name)
        values = table.values[column.name][given].astype(np.int64)
        exact = [len(table) - len(values), *np.bincount(column.cells_of(values), minlength=column.cells).tolist()]
        told = (round_to_base_3(size, f"{column.name} {place}", chance) for place, size in enumerate(exact))
        counted[column.name] = tuple(told)
    _require_room(counted)
    return counted


def _require_room(counted: Counts) -> None:
    if any(max(counts) > MOST for counts in counted.values()):
        raise TableError(f"more than {MOST} records fall into one range", code="FL-DATA-SIZE", remedy="Take a sample.")


def require_enough(table: Table, least: int, which: str = "complete ") -> None:
    """Refuse a table of which nothing can be told; `which` records it has is said in the message.

    Raises:
        TableError: FL-DATA-TOO-FEW.
    """
    if len(table) < least:
        raise TableError(
            f"there are {len(table)} {which}records, and an organisation needs at least {least} to take part",
            code="FL-DATA-TOO-FEW",
            remedy="Ask the task's creator to create it without this organisation.",
        )


def _column(table: Table, column: Column) -> tuple[int, ...]:
    given = table.given(column.name)
    values = table.values[column.name][given].astype(np.int64)
    least = table.schema.least
    missing = len(table) - len(values)
    if isinstance(column, Number):
        told = _cells(column, values, least)
    else:
        told = np.bincount(values, minlength=len(column.answers)).tolist()
        told = _levels(told, least) if column.joins_rare else [number if number >= least else 0 for number in told]
    return (missing if missing >= least else 0, *told)


def _cells(column: Number, values: npt.NDArray[np.int64], least: int) -> list[int]:
    """Count groups of neighbours, each in the cell of its mean: no count is of fewer values than a group has."""
    low, high = column.bounds
    cells = [0] * CELLS
    groups = len(values) // least
    ordered = np.sort(values)
    for index in range(groups):
        group = ordered[index * least : (index + 1) * least if index + 1 < groups else None]
        total = int(group.sum()) - low * len(group)
        cells[min(CELLS - 1, total * CELLS // (len(group) * (high - low)))] += len(group)
    return cells


def _levels(counts: list[int], least: int) -> list[int]:
    """Put levels with too few rows together, and further ones until these are enough."""
    rare = 0
    told = list(counts)
    for index in sorted(range(len(counts)), key=lambda position: (counts[position], position)):
        if counts[index] >= least and (rare == 0 or rare >= least):
            break
        rare += counts[index]
        told[index] = 0
    return [rare if rare >= least else 0, *told]


def join(counts: Counts, schema: Schema) -> list[int]:
    """Return the counts of all columns as one list, in the schema's order."""
    return [number for column in schema.columns for number in counts[column.name]]


def split(numbers: Sequence[int], schema: Schema) -> Counts:
    """Return what `join` joined."""
    parts, start = {}, 0
    for column in schema.columns:
        parts[column.name] = tuple(numbers[start : start + width(column)])
        start += width(column)
    return parts


def constants(column: Number, counts: Mapping[str, Sequence[int]] | None) -> tuple[str, str]:
    """Return center and scale of a number as decimal text: mean and deviation by the counts, exactly the same anywhere.

    They follow from what the schema calls usual. Where it does not say, they follow from the counts, and without these
    from the plausible range. By the counts, the scale is at least a quarter of a cell.
    """
    if column.usual is not None:
        start, end = map(Fraction, column.usual)
        return _decimal((start + end) / 2), _decimal((end - start) / 2)
    low, high = Fraction(column.low), Fraction(column.high)
    cells = counts[column.name][1:] if counts is not None else ()
    total = sum(cells)
    if not total:
        return _decimal((low + high) / 2), _decimal((high - low) / 4)
    # a cell's middle is an odd number of half cells above the range's begin
    half, odd = (high - low) / (2 * CELLS), range(1, 2 * CELLS, 2)
    mean = Fraction(sum(map(mul, cells, odd)), total)
    square = Fraction(sum(number * steps * steps for number, steps in zip(cells, odd, strict=True)), total)
    variance = (square - mean * mean) * half * half
    mean = low + mean * half
    unit = 10**_DIGITS
    deviation = Fraction(isqrt(int(variance * unit * unit)), unit)
    return _decimal(mean), _decimal(max(deviation, (high - low) / (4 * CELLS)))


def _decimal(value: Fraction) -> str:
    steps = round(value * 10**_DIGITS)
    sign, digits = "-" * (steps < 0), f"{abs(steps):0{_DIGITS + 1}d}"
    return f"{sign}{digits[:-_DIGITS]}.{digits[-_DIGITS:]}".rstrip("0").rstrip(".")
