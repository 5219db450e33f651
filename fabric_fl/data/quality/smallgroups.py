"""Few people who have several properties at once: who can read an organisation's sums can tell something of them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations

import numpy as np

from fabric_fl.data.schema import Category, Column, YesNo
from fabric_fl.data.table import Table
from fabric_fl.data.values import missing_in

TOGETHER = 3
"""Properties that are looked at together."""
_MOST = 40  # columns; of more, two are looked at together


@dataclass(frozen=True)
class SmallGroup:
    """People who are alike in a few columns.

    Attributes:
        people: How many.
        properties: Column and value, each as the schema names it.
    """

    people: int
    properties: tuple[tuple[str, str], ...]

    def __str__(self) -> str:
        *others, last = (f"{column}: {value}" for column, value in self.properties)
        return f"{self.people} with {' and '.join(filter(None, (', '.join(others), last)))}"


def small_groups(table: Table, columns: Sequence[str], least: int, together: int = TOGETHER) -> list[SmallGroup]:
    """Return who is alike in up to `together` categories with fewer than `least` people, the fewest first.

    A record that lacks one of the values counts for none of its combinations.
    """
    named = [(name, names) for name in columns if (names := _answers(table.schema.column(name)))]
    people, groups = table.by_group(), list[SmallGroup]()
    for chosen in combinations(named, min(together, TOGETHER if len(named) <= _MOST else 2, len(named))):
        if not chosen:
            continue
        given = np.logical_and.reduce([table.values[name] != missing_in(table.values[name]) for name, _ in chosen])
        rows = np.column_stack([*(table.values[name][given].astype(np.int64) for name, _ in chosen), people[given]])
        alike, counts = np.unique(np.unique(rows, axis=0)[:, :-1], axis=0, return_counts=True)
        for values, count in zip(alike.tolist(), counts.tolist(), strict=True):
            if count < least:
                properties = ((name, names[value]) for (name, names), value in zip(chosen, values, strict=True))
                groups.append(SmallGroup(count, tuple(properties)))
    return sorted(groups, key=lambda group: group.people)


def _answers(column: Column) -> list[str]:
    if isinstance(column, Category):
        return [level.name for level in column.levels]
    return ["no", "yes"] if isinstance(column, YesNo) else []
