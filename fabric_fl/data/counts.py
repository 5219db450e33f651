"""Compute the initial counts: the column histograms that an organisation shares before a task.

Their sum over all organisations gives each numeric column's centre and scale. Small groups are protected by one of two
methods: `count` suppresses or pools counts below the schema's minimum (`least`), and `count_rounded` rounds all counts.
Neither is differentially private: counting again after adding one record could reveal that record. The caller therefore
stores the counts that it has sent, and sends the same ones again.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from fractions import Fraction
from math import isqrt
from operator import mul

import numpy as np
import numpy.typing as npt

from fabric_fl.data.errors import TableError
from fabric_fl.data.random_rounding import KeyedUniform, round_to_base_3
from fabric_fl.data.schema import CELLS, Column, Number, Schema
from fabric_fl.data.table import Table

MAX_COUNT = 1 << 20
"""The largest count that can be sent."""

_DIGITS = 12  # Decimal places of a scaling constant.

Counts = dict[str, tuple[int, ...]]


def width(column: Column) -> int:
    """Return the length of a column's histogram: one count of missing values, then one count per bin."""
    return 1 + column.cells


def count(table: Table) -> Counts:
    """Return a histogram of each column of a table, with small counts suppressed or pooled.

    Its layout is `[missing, bins…]` for a number, `[missing, rare, levels…]` for a category, and `[missing, no, yes]`
    for a yes-no column.

    Raises:
        TableError: The table has too few records (FL-DATA-TOO-FEW), or a count exceeds `MAX_COUNT` (FL-DATA-SIZE).
    """
    require_enough(table, table.schema.least)
    counted = {column.name: _column_counts(table, column) for column in table.schema.columns}
    _check_max_count(counted)
    return counted


def count_rounded(table: Table, uniform: KeyedUniform) -> Counts:
    """Return a histogram of each column, with every count randomly rounded to a multiple of three.

    Its layout is `[missing, bins…]` for a number, `[missing, rare, levels…]` for a category, and `[missing, no, yes]`
    for a yes-no column. Small counts are not suppressed or pooled, so `rare` is always 0.

    Raises:
        TableError: The table has too few records (FL-DATA-TOO-FEW), or a count exceeds `MAX_COUNT` (FL-DATA-SIZE).
    """
    require_enough(table, table.schema.least, "")
    counted = {}
    for column in table.schema.columns:
        given = table.given(column.name)
        values = table.values[column.name][given].astype(np.int64)
        exact = [len(table) - len(values), *np.bincount(column.cells_of(values), minlength=column.cells).tolist()]
        rounded = (round_to_base_3(size, f"{column.name} {index}", uniform) for index, size in enumerate(exact))
        counted[column.name] = tuple(rounded)
    _check_max_count(counted)
    return counted


def _check_max_count(counted: Counts) -> None:
    if any(max(counts) > MAX_COUNT for counts in counted.values()):
        raise TableError(
            f"more than {MAX_COUNT} records fall into one range", code="FL-DATA-SIZE", remedy="Take a sample."
        )


def require_enough(table: Table, least: int, which: str = "complete ") -> None:
    """Raise `TableError` if a table has fewer than `least` records, the minimum for an organisation to take part.

    `which` is the adjective before "records" in the error message, with a trailing space: "complete ", or "" for none.

    Raises:
        TableError: FL-DATA-TOO-FEW.
    """
    if len(table) < least:
        raise TableError(
            f"there are {len(table)} {which}records, and an organisation needs at least {least} to take part",
            code="FL-DATA-TOO-FEW",
            remedy="Ask the task's creator to create it without this organisation.",
        )


def _column_counts(table: Table, column: Column) -> tuple[int, ...]:
    """Return one column's count of missing values and its histogram, with small counts suppressed or pooled."""
    given = table.given(column.name)
    values = table.values[column.name][given].astype(np.int64)
    least = table.schema.least
    missing = len(table) - len(values)
    if isinstance(column, Number):
        counts = _microaggregated_histogram(column, values, least)
    else:
        counts = np.bincount(values, minlength=len(column.answers)).tolist()
        counts = (
            _pool_rare_levels(counts, least)
            if column.joins_rare
            else [number if number >= least else 0 for number in counts]
        )
    return (missing if missing >= least else 0, *counts)


def _microaggregated_histogram(column: Number, values: npt.NDArray[np.int64], least: int) -> list[int]:
    """Count sorted values in groups of at least `least`, each in the bin of its mean, so that no count is small."""
    low, high = column.bounds
    cells = [0] * CELLS
    groups = len(values) // least
    ordered = np.sort(values)
    for index in range(groups):
        group = ordered[index * least : (index + 1) * least if index + 1 < groups else None]
        total = int(group.sum()) - low * len(group)
        cells[min(CELLS - 1, total * CELLS // (len(group) * (high - low)))] += len(group)
    return cells


def _pool_rare_levels(counts: list[int], least: int) -> list[int]:
    """Merge a category's smallest level counts into one "rare" count, so that none is from 1 to `least - 1`.

    Return the rare count, followed by the count of each level, which is 0 for a merged level. The rare count itself is
    returned as 0 if it is still below `least`.
    """
    rare = 0
    remaining = list(counts)
    for index in sorted(range(len(counts)), key=lambda position: (counts[position], position)):
        if counts[index] >= least and (rare == 0 or rare >= least):
            break
        rare += counts[index]
        remaining[index] = 0
    return [rare if rare >= least else 0, *remaining]


def join(counts: Counts, schema: Schema) -> list[int]:
    """Concatenate the histograms of all columns into one flat list of counts, in the schema's order."""
    return [number for column in schema.columns for number in counts[column.name]]


def split(numbers: Sequence[int], schema: Schema) -> Counts:
    """Split a flat list of histogram counts into one histogram per column of the schema: the inverse of `join`."""
    parts, start = {}, 0
    for column in schema.columns:
        parts[column.name] = tuple(numbers[start : start + width(column)])
        start += width(column)
    return parts


def is_crowded(cells: Sequence[int]) -> bool:
    """Return whether one bin of a number's histogram holds nine tenths of it, so that it hardly shows the spread."""
    return 10 * max(cells) >= 9 * sum(cells) > 0


def scaling_constants(column: Number, counts: Mapping[str, Sequence[int]] | None) -> tuple[str, str]:
    """Return the centre and scale that standardise a numeric column, as decimal text that is equal on every machine.

    If the schema gives the column a typical range (`usual`), they are its middle and half its width. Otherwise they are
    the mean and standard deviation of the column's histogram in `counts`, with a scale of at least a quarter of a bin.
    Without a histogram, they are the middle and a quarter of the width of the plausible range.
    """
    if column.usual is not None:
        start, end = map(Fraction, column.usual)
        return _format_as_decimal((start + end) / 2), _format_as_decimal((end - start) / 2)
    low, high = Fraction(column.low), Fraction(column.high)
    cells = counts[column.name][1:] if counts is not None else ()
    total = sum(cells)
    if not total:
        return _format_as_decimal((low + high) / 2), _format_as_decimal((high - low) / 4)
    # The middle of a bin is an odd number of half bins above the lower bound.
    half, odd = (high - low) / (2 * CELLS), range(1, 2 * CELLS, 2)
    mean = Fraction(sum(map(mul, cells, odd)), total)
    square = Fraction(sum(number * steps * steps for number, steps in zip(cells, odd, strict=True)), total)
    variance = (square - mean * mean) * half * half
    mean = low + mean * half
    unit = 10**_DIGITS
    deviation = Fraction(isqrt(int(variance * unit * unit)), unit)
    return _format_as_decimal(mean), _format_as_decimal(max(deviation, (high - low) / (4 * CELLS)))


def _format_as_decimal(value: Fraction) -> str:
    steps = round(value * 10**_DIGITS)
    sign, digits = "-" * (steps < 0), f"{abs(steps):0{_DIGITS + 1}d}"
    return f"{sign}{digits[:-_DIGITS]}.{digits[-_DIGITS:]}".rstrip("0").rstrip(".")
