"""Find small groups of people with a rare combination of categories, whom an organisation's totals could reveal."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations

import numpy as np

from fabric_fl.data.schema import Category, Column, YesNo
from fabric_fl.data.table import Table
from fabric_fl.data.values import missing_in

COMBINED_COLUMNS = 3
"""The number of columns that are combined by default."""
_MAX_COLUMNS_FOR_TRIPLES = 40  # With more columns than this, only pairs are combined.


@dataclass(frozen=True)
class SmallGroup:
    """The people who share one combination of values in a few columns.

    Attributes:
        people: The number of people.
        properties: The combination, as pairs of column name and level.
    """

    people: int
    properties: tuple[tuple[str, str], ...]

    def __str__(self) -> str:
        *others, last = (f"{column}: {value}" for column, value in self.properties)
        return f"{self.people} with {' and '.join(filter(None, (', '.join(others), last)))}"


def small_groups(
    table: Table, columns: Sequence[str], least: int, together: int = COMBINED_COLUMNS
) -> list[SmallGroup]:
    """Return the combinations of up to `together` categories that fewer than `least` people have, smallest first.

    A record that lacks one of the values counts for none of its combinations.
    """
    named = [(name, names) for name in columns if (names := _level_names(table.schema.column(name)))]
    people, groups = table.by_group(), list[SmallGroup]()
    for chosen in combinations(
        named, min(together, COMBINED_COLUMNS if len(named) <= _MAX_COLUMNS_FOR_TRIPLES else 2, len(named))
    ):
        if not chosen:
            continue
        given = np.logical_and.reduce([table.values[name] != missing_in(table.values[name]) for name, _ in chosen])
        rows = np.column_stack([*(table.values[name][given].astype(np.int64) for name, _ in chosen), people[given]])
        combos, counts = np.unique(np.unique(rows, axis=0)[:, :-1], axis=0, return_counts=True)
        for values, count in zip(combos.tolist(), counts.tolist(), strict=True):
            if count < least:
                properties = ((name, names[value]) for (name, names), value in zip(chosen, values, strict=True))
                groups.append(SmallGroup(count, tuple(properties)))
    return sorted(groups, key=lambda group: group.people)


def _level_names(column: Column) -> list[str]:
    if isinstance(column, Category):
        return [level.name for level in column.levels]
    return ["no", "yes"] if isinstance(column, YesNo) else []
