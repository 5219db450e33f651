"""Plan a masked task's groups: how many updates a model needs, who may be missing, and the next task's groups.

Masks cancel only in the sum of a whole group, so a missing member costs its group's updates.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from fl_chaincode.records import Task
from fl_chaincode.training.mask_groups import MIN_GROUP_SIZE, Groups, assign_stable_groups


def fewest_updates(sizes: Iterable[int], needed: int) -> int:
    """Return the lowest `min_updates` that only `needed` or more whole groups reach, given all groups' sizes."""
    ascending = sorted(sizes)
    return max(sum(ascending[:needed]), sum(ascending[::-1][: needed - 1]) + 1)


def has_former_default(task: Task) -> bool:
    """Return whether a task with several groups needs a majority of its trainers, as it did by default until 0.4.0."""
    return len(task.groups) > 1 and task.min_updates == task.k // 2 + 1


def can_go_on_without(task: Task, absent: Collection[str]) -> bool:
    """Return whether the groups that have none of the `absent` trainers are enough for a model."""
    whole = [group for group in task.groups if set(group).isdisjoint(absent)]
    return sum(map(len, whole)) >= task.min_updates and len(whole) >= task.aggregation.groups


def intact_groups(task: Task, trainers: Collection[str]) -> Groups:
    """Return the groups of a task whose members are all among `trainers`; none if the task has only one group."""
    return tuple(group for group in task.groups if set(group).issubset(trainers)) if len(task.groups) > 1 else ()


def next_groups(task: Task, trainers: Collection[str]) -> Groups:
    """Return the groups of a masked task that continues `task` with these trainers, of whom there are at least three.

    Intact groups stay as they are, because the same group's sum reveals nothing by subtraction. The other trainers take
    the places of the broken groups. If they are too few for a group, they join the smallest intact one.
    """
    intact = sorted(intact_groups(task, trainers), key=len)
    others = sorted(set(trainers).difference(*intact))
    if len(others) >= MIN_GROUP_SIZE:
        places = max(1, len(task.groups) - len(intact))
        return tuple(sorted((*intact, *assign_stable_groups(others, min(places, len(others) // MIN_GROUP_SIZE)))))
    smallest, *rest = intact
    return tuple(sorted((tuple(sorted((*smallest, *others))), *rest)))
