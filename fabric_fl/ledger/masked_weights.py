"""The masked tasks on a ledger: how much everybody weighs in them, and whose sums can be put together.

An organisation keeps the weight of its first masked task with the same data for good. Then the same trainers always
show the same sum, and who trains with the same partners again shows nobody anything new. With other weights each task
would be another equation, and as many tasks as members would show each member's update.

Sums can be subtracted where they are of the same thing. Analyses and counts add up people's records themselves, so
those of the same population can (`populations.py`).

Updates of a network are the same only from the same model. From the next one, where `task next` begins, they are nearly
the same: the last sum of a regression of twenty rounds, less the first sum of the next task, pointed where the update
of the member did who had left (cosine 1.000). So tasks whose models follow from each other are one family, and what
they show together is refused. Of tasks that train the same network from other models people are warned.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Self

from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.differencing import (
    ExposedUpdate,
    Weights,
    masked_tasks,
    passing,
    readable_by_two,
    same_data,
    shown_beside,
)
from fabric_fl.ledger.display_names import called
from fabric_fl.ledger.newer_tasks import require_understood
from fabric_fl.ledger.populations import may_share_people
from fabric_fl.ledger.table_versions import Tables
from fl_chaincode.records import Masking, Model, Task


class MaskedTasks:
    """The masked tasks on a ledger.

    Args:
        ledger: Read, never written.
        tasks: Those that count; all that `masked_tasks` returns unless given.
        same_populations: IDs of other populations that have patients of the task that is asked about.
    """

    def __init__(
        self, ledger: FLLedger, tasks: Iterable[Task] | None = None, same_populations: Collection[str] = ()
    ) -> None:
        self._ledger = ledger
        self._same_populations = same_populations
        self.tasks = tuple(masked_tasks(ledger) if tasks is None else tasks)
        self.same = same_data(ledger)
        joined = ledger.records(Masking)
        self.weights: Weights = {(record.task, record.participant): record.num_examples for record in joined}
        self.tables = Tables.of(joined)
        self._models: dict[str, frozenset[str]] = {}

    def but(self, ended: str) -> Self:
        """Return the others: a task that ends before its first round shows nothing."""
        return type(self)(self._ledger, (task for task in self.tasks if task.id != ended))

    def shown(self, task: Task, *, weighed: bool = True) -> tuple[ExposedUpdate, ...]:
        """Return whose update a task would show together with those of its family.

        Args:
            task: One of these, or another.
            weighed: Whether it counts with which weights and tables members have joined it. Otherwise it is only judged
                who takes part.

        Raises:
            LedgerFormatError: A task whose sums could be combined with this one's needs a newer version.
        """
        family = self._family(task)
        for other in _connected(task, [other for other in family if self._same_data(task, other)]):
            require_understood(other, f"it cannot be checked whether {task.id} reveals an organisation's update")
        shown = shown_beside(task, family, self.same, self.weights if weighed else None)
        if not shown or not _adds_up(task):
            return shown
        return (self.tables if weighed else self.tables.without(task.id)).still(shown, [task, *family])

    def nearly(self, task: Task) -> tuple[ExposedUpdate, ...]:
        """Return of whose update a task would show something similar, with others that train the same network."""
        family = self._family(task)
        alike = [
            other
            for other in self.tasks
            if other not in family and not _adds_up(task) and other.model.architecture == task.model.architecture
        ]
        if not alike:
            return ()
        exact = {case.member for case in self.shown(task)}
        cases = shown_beside(task, [*family, *alike], self.same, self.weights)
        return tuple(replace(case, nearly=True) for case in cases if case.member not in exact)

    def readable_by_two(self, task: Task) -> tuple[tuple[str, ...], ...]:
        """Return each three of whom any two who act together read the third one's update from several tasks."""
        family = [other for other in self._family(task) if self._same_data(task, other)]
        readable = readable_by_two(task, family, self.weights) if family else ()
        return tuple(three for three in readable if not _adds_up(task) or self.tables.readable(three, [task, *family]))

    def passing(self, task: Task, shown: tuple[ExposedUpdate, ...]) -> str:
        """Return in a sentence which trainers would show nobody, where a task shows somebody."""
        return passing(task, self._family(task), shown, self.same, self.weights)

    def kept(self, task: Task, member: str) -> int | None:
        """Return how much a member weighs in a task, because it has joined others with the same data; None if in none.

        Programs of earlier versions took another weight where the data had grown: then it is the usual one.
        """
        joined = [
            other
            for other in self.tasks
            if other.id != task.id and (other.id, member) in self.weights and self._same_data(task, other)
        ]
        family = self._family(task)
        counted = Counter(
            self.weights[other.id, member]
            for other in [other for other in joined if other in family]
            or [other for other in joined if not _adds_up(other)]
        )
        return max(counted, key=lambda weight: (counted[weight], weight), default=None)

    def too_few(self, task: Task) -> Iterator[tuple[str, int]]:
        """Yield the trainers that already weigh more than a task allows, and how much, in a sentence's words."""
        for member in task.trainers:
            kept = None if _adds_up(task) else self.kept(task, member)
            if kept is not None and kept > task.max_examples:
                yield called(member), kept

    def _same_data(self, task: Task, other: Task) -> bool:
        purposes = {self.same.get(each.purpose, each.purpose) for each in (task, other) if each.purpose is not None}
        return len(purposes) < 2

    def _family(self, task: Task) -> list[Task]:
        """Return the other tasks of whose sums and those of this one nothing but members and weights differ."""
        family = {task.id}
        left = [other for other in self.tasks if other.id != task.id and other.model.size == task.model.size]
        if _adds_up(task):
            analyses = filter(_adds_up, self.tasks)
            family |= {other.id for other in analyses if may_share_people(task, other, self._same_populations)}
            left = [other for other in left if not _adds_up(other)]  # All analyses start from zeros.
        known = self._models_of(task) if left else frozenset()
        while more := [other for other in left if known & self._models_of(other)]:
            left = [other for other in left if other not in more]
            family |= {other.id for other in more}
            known = known.union(*map(self._models_of, more))
        return [other for other in self.tasks if other.id in family - {task.id}]

    def _models_of(self, task: Task) -> frozenset[str]:
        """Return the digests of a task's models, the one that it starts from among them."""
        if task not in self.tasks:
            return frozenset([task.model.initial])
        if task.id not in self._models:
            models = self._ledger.records(Model, {"task": task.id})
            self._models[task.id] = frozenset([task.model.initial, *(model.digest for model in models)])
        return self._models[task.id]


def _connected(task: Task, others: list[Task]) -> Iterator[Task]:
    """Yield the tasks that share a trainer with this one, or with another that is yielded."""
    trainers = set(task.trainers)
    while more := [other for other in others if not trainers.isdisjoint(other.trainers)]:
        others = [other for other in others if trainers.isdisjoint(other.trainers)]
        trainers.update(*(other.trainers for other in more))
        yield from more


def _adds_up(task: Task) -> bool:
    """Return whether a task's rounds only add up, as studies and counts do: nobody weighs more than one example."""
    return task.max_examples == 1
