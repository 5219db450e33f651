"""Count the people in each group, round the counts, and decide whether a group is large enough to be published.

With a minimum cell size (the schema's `least`) of 10, each group that a predictor defines needs 20 people in all, and 5
at each of three organisations or 10 at each of two. An organisation in which a predictor is constant reports zero for
it, because its totals contain nothing about that predictor.

The counts are of people, not records, and are randomly rounded to multiples of three (`data/random_rounding.py`).
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.encoding import Integers
from fabric_fl.data.random_rounding import KeyedUniform, round_keeping_nonzero, round_to_base_3
from fabric_fl.data.table import Table
from fabric_fl.data.values import Mask

_SOME, _MANY = 32, 40  # bit offsets of the two `size_flags` in an encoded group count


def size_flags(size: int, least: int) -> tuple[int, int]:
    """Return two 0/1 flags: whether a group has at least half the minimum cell size, and whether it has all of it."""
    return int(size >= (least + 1) // 2), int(size >= least)


def are_enough(some: npt.ArrayLike, many: npt.ArrayLike) -> Mask:
    """Return whether enough organisations contribute to a group for its total to be published.

    Three organisations must each have at least half the minimum cell size in the group, or two must each have the full
    size; see `size_flags`.
    """
    return np.asarray((np.asarray(some) >= 3) | (np.asarray(many) >= 2))


def smallest_group(people: npt.NDArray[np.int64], members: npt.NDArray[np.int64], groups: int) -> int:
    """Return the number of distinct people in the smallest group.

    `people` and `members` give each record's person index and group index, and `groups` is the number of groups.
    """
    return int(min(np.count_nonzero(np.bincount(people[members == group])) for group in range(groups)))


def of_enough_people(table: Table) -> Table:
    """Return the table, or an empty one if it covers fewer people than the minimum cell size."""
    is_enough = table.by_group().max(initial=-1) + 1 >= table.schema.least
    return table if is_enough else table.take(np.zeros(len(table), np.bool_))


class PeopleCounter:
    """Counts the people in groups of an organisation's records, and rounds the counts.

    Args:
        table: The organisation's records.
        least: The schema's minimum cell size.
        chance: The organisation's secret pseudorandom function, which decides how each count is rounded.
    """

    def __init__(self, table: Table, least: int, chance: KeyedUniform) -> None:
        self._groups = None if table.groups is None else table.by_group()
        self._least = least
        self._chance = chance

    def count(self, members: Mask) -> int:
        """Return the exact number of distinct people among the records that a mask selects."""
        return int(np.count_nonzero(members)) if self._groups is None else len(np.unique(self._groups[members]))

    def with_several(self) -> int:
        """Return the number of people with several records, rounded to a multiple of 3; 0 only if there are none."""
        several = 0 if self._groups is None else int(np.count_nonzero(np.bincount(self._groups) > 1))
        return round_keeping_nonzero(several, "several records", self._chance)

    def encoded_count(self, members: Mask, label: str, *, exactly_none: bool = False) -> int:
        """Return a group's randomly rounded number of people, packed with two flags into one summable integer.

        The flags say whether the group has half the minimum cell size, and the full size. `GroupCounts` decodes the sum
        of all organisations' integers.

        Args:
            members: Mask of the group's records.
            label: Identifies the group. The same label and count always round the same way.
            exactly_none: Whether only an empty group may round to 0.
        """
        size = self.count(members)
        some, many = size_flags(size, self._least)
        count = (round_keeping_nonzero if exactly_none else round_to_base_3)(size, label, self._chance)
        return count // 3 + (some << _SOME) + (many << _MANY)

    def rounded_nonzero(self, members: Mask, label: str) -> int:
        """Return the number of selected people, randomly rounded to a multiple of 3; 0 only if there are none."""
        return round_keeping_nonzero(self.count(members), label, self._chance)

    def rounded(self, members: Mask, label: str) -> int:
        """Return the number of people among the selected records, randomly rounded to a multiple of 3."""
        return round_to_base_3(self.count(members), label, self._chance)


@dataclass(frozen=True)
class GroupCounts:
    """The sizes of groups of people over all organisations, and how many organisations have enough people in each.

    Attributes:
        sizes: Number of people in each group, summed from counts that were rounded to multiples of three, `[groups]`.
        some: Number of organisations with at least half the minimum cell size in the group.
        many: Number of organisations with at least the minimum cell size in the group.
    """

    sizes: npt.NDArray[np.int64]
    some: npt.NDArray[np.int64]
    many: npt.NDArray[np.int64]

    @classmethod
    def of(cls, totals: Integers) -> GroupCounts:
        """Decode the sum of all organisations' `PeopleCounter.encoded_count`, one integer for each group of people.

        Each holds the group's rounded size, the number of organisations at which the group has at least half the
        minimum cell size, and the number at which it has the full size.
        """
        numbers = totals.astype(np.int64)
        return cls(3 * (numbers % (1 << _SOME)), (numbers >> _SOME) % (1 << (_MANY - _SOME)), numbers >> _MANY)

    def enough(self, least: int) -> Mask:
        """Return a mask of the groups that are large enough for their totals to be published."""
        return np.asarray((self.sizes >= 2 * least) & are_enough(self.some, self.many))
