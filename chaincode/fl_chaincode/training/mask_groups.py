"""Divide a masked task's trainers into groups for secure aggregation. Masks cancel within each group."""

from collections.abc import Iterable, Sequence

from fl_chaincode.hashes import group_rank, trainers_digest

MIN_GROUP_SIZE = 3
"""The fewest members of a group: in a sum of two, each could subtract its own update and read the other's."""

Groups = tuple[tuple[str, ...], ...]


def assign_groups(task: str, trainers: Iterable[str], count: int) -> Groups:
    """Return the groups of a task, each sorted, in the order of their first members.

    The trainers are sorted by a hash of the seed `task` and their IDs, and dealt to the `count` groups like cards.
    """
    ranked = sorted(trainers, key=lambda trainer: group_rank(task, trainer))
    return tuple(sorted(tuple(sorted(ranked[first::count])) for first in range(count)))


def assign_stable_groups(trainers: Iterable[str], count: int) -> Groups:
    """Return the groups that these trainers have in every task with `count` groups.

    If each task formed new groups, subtracting the sums of overlapping groups on the same data could expose an update.
    """
    members = sorted(trainers)
    return assign_groups(trainers_digest(members), members, count)


def complete_group_members(groups: Groups, present: Sequence[str]) -> tuple[str, ...]:
    """Return the members of the masking groups whose members are all in `present`.

    Masks cancel only in the sum of a whole group, so the updates of an incomplete group cannot be used.
    """
    return tuple(member for group in groups if all(participant in present for participant in group) for member in group)
