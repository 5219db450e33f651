"""Two codes of which one means yes, and nobody but people knows which: what a table tells of who has each."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np

from fabric_fl.data.table import Table

_CLEARLY = 0.9
"""Those to whom something has happened were followed for less time than others: so much of it at most."""
_ENOUGH = 10
"""People with a code, or nothing is told of their time."""


@dataclass(frozen=True)
class Code:
    """One of the codes.

    Attributes:
        word: As it stands in the table.
        count: How many people have it; 0 where nobody has counted.
        median: For how long half of them were followed at most; None where nobody knows.
        unit: Of that time.
        is_likely: Whether it is probably the one that means yes.
    """

    word: str
    count: int = 0
    median: float | None = None
    unit: str = ""
    is_likely: bool = False

    @property
    def told(self) -> str:
        """Return what the table tells of who has the code."""
        if not self.count:
            return ""
        people = f"{self.count:,} {'person' if self.count == 1 else 'people'}"
        if self.median is None:
            return people
        time = f"{self.median:,.0f} {self.unit}".rstrip()
        return f"{people}, half of them followed for less than {time}.{' Probably this one.' if self.is_likely else ''}"


def codes_of(table: Table, name: str, time: str = "") -> tuple[Code, ...]:
    """Return the codes of a column, with what the table tells of each.

    Args:
        table: In whose schema the column is a category, with its codes as levels.
        name: The column's.
        time: The column that says for how long people were followed; "" where there is none.
    """
    values, words = table.values[name], table.schema.column(name).answers
    codes = [Code(word, int(np.count_nonzero(values == level))) for level, word in enumerate(words)]
    if not time:
        return tuple(codes)
    column, known = table.schema.column(time), table.given(time)
    times, unit = column.numbers(table.values[time]), getattr(column, "unit", None) or ""
    followed = [times[known & (values == level)] for level in range(len(words))]
    return _likely(
        [
            replace(code, median=float(np.median(each)), unit=unit) if len(each) >= _ENOUGH else code
            for code, each in zip(codes, followed, strict=True)
        ]
    )


def _likely(codes: Sequence[Code]) -> tuple[Code, ...]:
    """Mark the code whose people were followed for clearly less time than those of the other one."""
    medians = [code.median for code in codes if code.median is not None]
    if len(codes) != 2 or len(medians) != 2 or min(medians) > _CLEARLY * max(medians):
        return tuple(codes)
    return tuple(replace(code, is_likely=code.median == min(medians)) for code in codes)
