"""Check whether a differencing attack still works when organisations have changed their records between two tasks.

In analyses, each organisation numbers its tables, and a later version has enough patients that no earlier one had. In
training, a weight that has more than doubled or halved marks a new version. Sums over different versions cannot be
subtracted as if they covered the same people. So a new organisation can join a repeated analysis that three others ran
before: the difference of the sums mixes the newcomer's records with the others' new patients.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from fabric_fl.disclosure.sums.differencing import ExposedUpdate, Weights
from fl_chaincode.records import Masking, Task
from fl_chaincode.training.mask_groups import MIN_GROUP_SIZE

_PRIME = 2**127 - 1
_Table = tuple[str, str]
"""An organisation's MSP ID and the version of its table."""
_Sum = Mapping[_Table, int]
"""The weight of each table in a sum."""
_FACTOR = 2


def is_similar(count: int, other: int) -> bool:
    """Return whether two numbers of examples are within a factor of two, and so count as the same records."""
    return max(count, other) <= _FACTOR * min(count, other)


@dataclass(frozen=True)
class TableVersions:
    """The version of its data table that each member uses in each secure aggregation task.

    A member's table gets the next version number when enough new patients have been added to it.

    Attributes:
        numbers: The version number by (task ID, member). A member that has not joined a task yet is assumed to use its
            newest version. In a repeated analysis it is assumed to use a new version, because such a task does not
            start until three members have new versions.
        weights: The members' weights; 1 for any that is missing.
    """

    numbers: Mapping[tuple[str, str], int]
    weights: Weights = field(default_factory=dict)

    @classmethod
    def of(cls, records: Iterable[Masking]) -> TableVersions:
        """Collect the versions from the `Masking` records, which members write when they join a masked task."""
        return cls({(record.task, record.participant): record.number for record in records})

    @classmethod
    def by_weight(cls, tasks: Sequence[Task], weights: Weights) -> TableVersions:
        """Tell the versions of training data apart by the members' weights in these tasks.

        A weight that a task's `max_examples` has cut says nothing about the records, so no greater one is new.
        """
        used: dict[str, list[tuple[int, bool, str]]] = {}
        for task in tasks:
            for member in task.trainers:
                if weight := weights.get((task.id, member)):
                    used.setdefault(member, []).append((weight, weight >= task.max_examples, task.id))
        numbers = {}
        for member, uses in used.items():
            number, last, is_cut = 1, min(uses)[0], False
            for weight, is_limit, name in sorted(uses):
                number += not (is_cut or is_similar(weight, last))
                numbers[name, member], last, is_cut = number, weight, is_cut or is_limit
        return cls(numbers, weights)

    def remaining_exposures(self, cases: Iterable[ExposedUpdate], tasks: Sequence[Task]) -> tuple[ExposedUpdate, ...]:
        """Return those of the exposed updates in `cases` that can still be computed although the data have changed.

        An organisation may have added patients to its table between two tasks. Its contributions to the two aggregates
        then differ, and no longer cancel when an attacker subtracts one aggregate from the other. In each result, `to`
        is a member that could compute the update, or None if anyone could. The first of `tasks` is the one checked.
        """
        own, sums = self._tables_in_each_sum(tasks)
        # `several` lists the members with a table other than version 1. If there are none, all cases remain. Otherwise
        # a case remains if anyone (None), `case.to` or one of `several` (using its own tables) can compute the update.
        several = sorted({member for sum_ in sums for member, table in sum_ if table != "1"})
        if not several:
            return tuple(cases)
        sums, left = _cancellable(sums), []
        own = [sum_ for sum_ in own if sum_ in sums]
        for case in cases if own else ():
            for to in dict.fromkeys([None, case.to, *several]):
                if to != case.member and _can_isolate_member(sums, case.member, {to}, own):
                    left.append(replace(case, to=to))
                    break
        return tuple(left)

    def readable(self, three: Collection[str], tasks: Sequence[Task]) -> bool:
        """Return whether two of three organisations could collude to compute the third's data from the tasks' sums.

        The sums are those that secure aggregation publishes. If an organisation has added patients to its data table
        between tasks, the old and the new table count as separate unknowns.
        """
        _, sums = self._tables_in_each_sum(tasks)
        return any(_can_isolate_member(sums, member, set(three) - {member}) for member in three)

    def _tables_in_each_sum(self, tasks: Sequence[Task]) -> tuple[list[_Sum], list[_Sum]]:
        """Return the distinct sums that the first of these tasks publishes, and those that all of them publish.

        A plain update is a sum of one. Its version is unknown, so it stands for each of its sender's.
        """
        newest: dict[str, int] = {}
        names = {task.id for task in tasks}
        for (name, member), number in self.numbers.items():
            if name in names:
                newest[member] = max(number, newest.get(member, 1))

        def table(task: Task, member: str) -> str:
            number = self.numbers.get((task.id, member))
            if number is None and task.series is not None:
                return f"new for {task.id}"
            return str(number or newest.get(member, 1))

        def sums_of(task: Task) -> Iterable[_Sum]:
            for group in task.groups:
                if len(group) == 1:
                    yield from ({(group[0], str(number + 1)): 1} for number in range(newest.get(group[0], 1)))
                else:
                    yield {(each, table(task, each)): self.weights.get((task.id, each), 1) for each in group}

        distinct = {frozenset(sum_.items()): sum_ for task in tasks for sum_ in sums_of(task)}
        return list(sums_of(tasks[0])), list(distinct.values())


def _cancellable(sums: list[_Sum]) -> list[_Sum]:
    """Return the sums without those in which three members have a table that no other sum can cancel."""
    while True:
        uses = Counter(table for sum_ in sums for table in sum_)
        left = [sum_ for sum_ in sums if sum(uses[table] == 1 for table in sum_) < MIN_GROUP_SIZE]
        if len(left) == len(sums):
            return left
        sums = left


def _can_isolate_member(
    sums: Sequence[_Sum], member: str, known: Collection[str | None], using: Sequence[_Sum] = ()
) -> bool:
    """Return whether the members in `known`, colluding, can compute `member`'s data from secure aggregation sums.

    They can if a linear combination of the sums includes that member's data and no data other than their own. If
    `using` names some of the sums, one of these must be able to take part in such a combination.
    """
    tables = sorted({table for sum_ in sums for table in sum_})
    others = [table for table in tables if table[0] != member and table[0] not in known]
    own = [table for table in tables if table[0] == member]
    rank = _rank(sums, others)
    if _rank(sums, [*others, *own]) == rank:
        return False
    rest = [sum_ for sum_ in sums if sum_ not in using]
    return not using or len(sums) - rank > len(rest) - _rank(rest, others)


def _rank(sums: Sequence[_Sum], tables: Sequence[_Table]) -> int:
    """Return the rank, modulo a large prime, of the matrix with a row for each sum and a column for each table."""
    rows, rank = [[sum_.get(table, 0) for table in tables] for sum_ in sums], 0
    for place in range(len(tables)):
        pivot = next((row for row in rows if row[place]), None)
        if pivot is None:
            continue
        rows.remove(pivot)
        rank += 1
        inverse = pow(pivot[place], -1, _PRIME)
        for row in rows:
            if factor := row[place] * inverse % _PRIME:
                row[:] = [(value - factor * other) % _PRIME for value, other in zip(row, pivot, strict=True)]
    return rank
