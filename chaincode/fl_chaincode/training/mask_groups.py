"""The groups of a masked task: whose masks cancel each other, from the first round to the last."""

from collections.abc import Iterable, Sequence

from fl_chaincode.hashes import group_rank, trainers_digest

LEAST = 3
"""Members of a group: of a sum of two, each knows the other's part."""

Groups = tuple[tuple[str, ...], ...]


def deal(task: str, trainers: Iterable[str], count: int) -> Groups:
    """Return the groups of a task, each sorted, in the order of their first members.

    The trainers are ordered by a hash and dealt in turn, so that nobody chooses whom it is with.
    """
    ranked = sorted(trainers, key=lambda trainer: group_rank(task, trainer))
    return tuple(sorted(tuple(sorted(ranked[first::count])) for first in range(count)))


def deal_alike(trainers: Iterable[str], count: int) -> Groups:
    """Return the groups that these trainers always have, whatever the task.

    Where each task dealt anew, the sums of two tasks on the same data would show single updates.
    """
    everybody = sorted(trainers)
    return deal(trainers_digest(everybody), everybody, count)


def whole(groups: Groups, present: Sequence[str]) -> tuple[str, ...]:
    """Return the members of those groups of which nobody is missing: a group is summed whole or not at all."""
    return tuple(member for group in groups if all(participant in present for participant in group) for member in group)
