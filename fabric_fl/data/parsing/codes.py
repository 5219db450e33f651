"""Find the count and the median follow-up of each code of an outcome, to help a user say which code means yes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np

from fabric_fl.data.table import Table

_MAX_FOLLOW_UP_RATIO = 0.9
"""A code probably marks the event if its median follow-up is at most this share of the other code's."""
_MIN_PEOPLE = 10
"""The median follow-up is shown only for a code that at least this many people have."""


@dataclass(frozen=True)
class Code:
    """A value of a yes-no column, such as 1 or 2, with statistics that help the owner to say whether it means yes.

    Attributes:
        word: The value as the table has it.
        count: The number of people with the value; 0 if they were not counted.
        median: Their median follow-up time; None if it is not known.
        unit: The unit of the follow-up time.
        is_likely: Whether this is probably the value that means yes.
    """

    word: str
    count: int = 0
    median: float | None = None
    unit: str = ""
    is_likely: bool = False

    @property
    def hint(self) -> str:
        """Return a phrase that helps a table's owner to decide whether this value of a yes-no column means yes.

        It gives the number of people with the value and, if known, their median follow-up; "" if none were counted.
        """
        if not self.count:
            return ""
        people = f"{self.count:,} {'person' if self.count == 1 else 'people'}"
        if self.median is None:
            return people
        time = f"{self.median:,.0f} {self.unit}".rstrip()
        return f"{people}, half of them followed for less than {time}.{' Probably this one.' if self.is_likely else ''}"


def codes_of(table: Table, name: str, time: str = "") -> tuple[Code, ...]:
    """Return each coded value of a column, such as 1 and 2, with its number of records and their median follow-up time.

    These statistics help a table's owner to say which value means that the event occurred.

    Args:
        table: A table in whose schema the column is a category, with its codes as levels.
        name: The column's name.
        time: The name of the follow-up time column; "" if there is none.
    """
    values, words = table.values[name], table.schema.column(name).answers
    codes = [Code(word, int(np.count_nonzero(values == level))) for level, word in enumerate(words)]
    if not time:
        return tuple(codes)
    column, known = table.schema.column(time), table.given(time)
    times, unit = column.numbers(table.values[time]), getattr(column, "unit", None) or ""
    followed = [times[known & (values == level)] for level in range(len(words))]
    return _mark_likely_event(
        [
            replace(code, median=float(np.median(each)), unit=unit) if len(each) >= _MIN_PEOPLE else code
            for code, each in zip(codes, followed, strict=True)
        ]
    )


def _mark_likely_event(codes: Sequence[Code]) -> tuple[Code, ...]:
    """Mark which of an outcome column's two values, such as 1 and 2, probably means that the event occurred.

    It is the value whose people have a median follow-up at least 10% shorter. If there is none, nothing is marked.
    """
    medians = [code.median for code in codes if code.median is not None]
    if len(codes) != 2 or len(medians) != 2 or min(medians) > _MAX_FOLLOW_UP_RATIO * max(medians):
        return tuple(codes)
    return tuple(replace(code, is_likely=code.median == min(medians)) for code in codes)
