"""Guard against differencing attacks on secure aggregation: find related tasks, and keep members' weights fixed.

A masked task reveals weighted sums of updates. With changing weights, each task would add an independent equation, and
as many tasks as members would expose every update. So an organisation keeps its weight among tasks with the same
arrays, while its number of examples stays within a factor of two. The same trainers then give the same sum. Beyond that
factor, it has other records, and its update is a new unknown (`table_versions.py`).

Sums can be subtracted if they are sums of the same quantities. Analyses and counts add up people's records directly, so
those of the same population can be subtracted (`populations.py`).

A neural network's updates are identical only if training starts from the same model, but are nearly so from the next
model, where `task next` starts. Subtracting two such sums gives almost exactly the update of a member that has left. So
tasks that continue each other's models are checked together, also plain ones, whose updates are sums of one. An exposed
update needs its member's consent (`consent.py`). With unrelated models, that member only gets a warning.

Checks that stop a task count the others from their first round on (`begun`), so that one which nobody joins blocks
none. Each trainer checks before its first update: of two tasks that waited side by side, the one that begins later thus
finds the other. Warnings count all tasks.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Self

from fabric_fl.disclosure.sums.consent import is_covered, plain_senders
from fabric_fl.disclosure.sums.differencing import (
    MASKED_HINT,
    ExposedUpdate,
    Weights,
    exposed_updates,
    has_published,
    has_sums,
    masked_tasks,
    readable_by_two,
    safe_trainers_hint,
    same_data,
    unopened_tasks,
)
from fabric_fl.disclosure.sums.populations import may_share_people
from fabric_fl.disclosure.sums.table_versions import TableVersions, is_similar
from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.group_plans import intact_groups, next_groups
from fabric_fl.ledger.newer_tasks import require_understood
from fl_chaincode.records import MASKING, Masking, MaskingSpec, Model, Task
from fl_chaincode.training.mask_groups import MIN_GROUP_SIZE


class MaskedTasks:
    """A ledger's secure aggregation tasks, with checks for whether subtracting their aggregates reveals an update.

    Args:
        ledger: The ledger client, which is only read.
        tasks: The tasks to consider; by default, all those on the ledger that may publish sums of updates.
        same_populations: IDs of other study populations that share patients with the task being checked.
        compares_plain: Whether plain training tasks count, too.
    """

    def __init__(
        self,
        ledger: FLLedger,
        tasks: Iterable[Task] | None = None,
        same_populations: Collection[str] = (),
        *,
        compares_plain: bool = True,
    ) -> None:
        self._ledger = ledger
        self._compares_plain = compares_plain
        self._plain: dict[int, list[Task]] = {}  # by the size of their models
        self._same_populations = same_populations
        self.tasks = tuple(masked_tasks(ledger) if tasks is None else tasks)
        self.same = same_data(ledger)
        joined = tuple(ledger.records(Masking))
        self.weights: Weights = {(record.task, record.participant): record.num_examples for record in joined}
        self.tables = TableVersions.of(joined)
        self._models: dict[str, frozenset[str]] = {}  # digests by task
        self._holders: dict[str, frozenset[str]] = {}  # tasks by digest

    @classmethod
    def begun(cls, ledger: FLLedger, same_populations: Collection[str] = (), *, ending: str = "") -> Self:
        """Return the tasks that have opened their first round, and so may have published sums.

        `ending` is the ID of a task that is about to be ended at once. It counts only if it has published a sum.
        """
        silent = unopened_tasks(ledger) | (
            {ending} if ending and not has_published(ledger, ledger.head(ending)) else set()
        )
        tasks = (task for task in masked_tasks(ledger) if task.id not in silent)
        return cls(ledger, tasks, same_populations)

    def exposed(self, task: Task, senders: Collection[str] | None = None) -> tuple[ExposedUpdate, ...]:
        """Return the members' updates that subtracting related tasks' sums from those of `task` would reveal.

        A member that shows its update anyway, in one of these tasks that is plain, is omitted.

        Args:
            task: The task to check, which need not be on the ledger yet.
            senders: For a plain task, the trainers that send updates; by default, all.

        Raises:
            LedgerFormatError: A related task cannot be checked, because a newer fabric-fl created it.
        """
        if task.masking is None and not self.follows_masked_task(task):
            return ()
        family = self._subtractable_tasks(task)
        for other in _tasks_linked_by_trainers(
            task, [other for other in family if other.masking is not None and self._may_use_same_data(task, other)]
        ):
            require_understood(other, f"it cannot be checked whether {task.id} reveals an organisation's update")
        return self._exposed_among(task, family, task.trainers if senders is None else senders)

    def _exposed_among(self, task: Task, others: list[Task], senders: Collection[str]) -> tuple[ExposedUpdate, ...]:
        weights = self._expected_weights(task, others)
        masked = [each for each in (task, *others) if each.masking is not None]
        plain = {other.id: plain_senders(self._ledger, other) for other in others if other.masking is None}
        plain |= {task.id: frozenset(senders)} if task.masking is None else {}
        tasks = [_as_sums_of_one(each, plain[each.id]) if each.id in plain else each for each in (task, *others)]
        if not tasks[0].trainers:
            return ()
        tasks = [each for each in tasks if each.trainers]
        showing = frozenset[str]().union(*plain.values())
        shown = [
            case for case in exposed_updates(tasks[0], tasks[1:], self.same, weights) if case.member not in showing
        ]
        versions = self.tables if is_analysis(task) else TableVersions.by_weight(masked, weights)
        return versions.remaining_exposures(shown, tasks) if shown else ()

    def without_consent(self, task: Task, senders: Collection[str] | None = None) -> tuple[ExposedUpdate, ...]:
        """Return those `exposed` updates whose members have not agreed."""
        if not (shown := self.exposed(task, senders)):
            return ()
        family = self._subtractable_tasks(task)
        weights, compared = self._expected_weights(task, family), [other.id for other in family]
        with_same_sums = [
            other.id
            for other in (family if task.masking is not None and not is_analysis(task) else ())
            if other.groups == task.groups
            and all(weights.get((other.id, each)) == weights.get((task.id, each)) for each in task.trainers)
        ]
        return tuple(
            case for case in shown if not is_covered(self._ledger, task, case.member, compared, with_same_sums)
        )

    def follows_masked_task(self, task: Task) -> bool:
        """Return whether the updates of a plain task could be subtracted from the sums of a masked one."""
        if not self._compares_plain or is_analysis(task) or not has_sums(task):
            return False
        is_possible = any(other.model.size == task.model.size for other in self.tasks)
        return is_possible and any(other.masking is not None for other in self._subtractable_tasks(task))

    def exposed_by_next(self, task: Task, name: str, trainers: Collection[str]) -> tuple[ExposedUpdate, ...]:
        """Return the updates that would be revealed without consent if these trainers continued a task as `name`.

        It is masked if `task` is, unless the trainers are too few for that.
        """
        masking = None
        if task.masking is not None and len(trainers) >= MIN_GROUP_SIZE:
            groups = next_groups(task, trainers)
            masking = MaskingSpec(len(groups), MASKING, groups)
        model = replace(task.model, initial=self._ledger.head(task.id).model)
        return self.without_consent(
            replace(task, id=name, trainers=tuple(sorted(trainers)), masking=masking, model=model)
        )

    def partners_to_sit_out(
        self, task: Task, name: str, without: Collection[str], including: Collection[str] = ()
    ) -> tuple[str, ...]:
        """Return the partners of departing trainers, if the next task `name` would reveal an update with them.

        The task can continue without them only if its intact groups are enough for its aggregation rule. A partner that
        `including` names trains anyway.
        """
        trainers = {*task.trainers, *including} - set(without)
        intact = intact_groups(task, trainers)
        partners = tuple(sorted(trainers.difference(including, *intact)))
        can_sit_out = partners and len(intact) >= task.aggregation.groups
        return partners if can_sit_out and self.exposed_by_next(task, name, trainers) else ()

    def approximately_exposed(self, task: Task) -> tuple[ExposedUpdate, ...]:
        """Return the members' updates that a differencing attack could estimate, but not compute exactly.

        The attack subtracts from this secure aggregation task's aggregates those of tasks that train the same
        architecture from other initial weights, where a member's update may be similar but is not identical.
        """
        family, network = self._subtractable_tasks(task), _network_of(task)
        alike = [
            other
            for other in self.tasks
            if other not in family and other.id != task.id and not is_analysis(task) and _network_of(other) == network
        ]
        if not alike or task.masking is None:
            return ()
        exact = {case.member for case in self.exposed(task)}
        cases = self._exposed_among(task, [*family, *alike], task.trainers)
        return tuple(replace(case, is_approximate=True) for case in cases if case.member not in exact)

    def readable_by_two(self, task: Task) -> tuple[tuple[str, ...], ...]:
        """Return the trios of members in which two could collude to compute the third's update.

        They would combine their own updates with the sums that `task` and related secure aggregation tasks publish.
        """
        related = (other for other in self._subtractable_tasks(task) if other.masking is not None)
        family = [other for other in related if self._may_use_same_data(task, other)]
        weights = self._expected_weights(task, family)
        versions = self.tables if is_analysis(task) else TableVersions.by_weight([task, *family], weights)
        readable = readable_by_two(task, family, weights) if family else ()
        return tuple(three for three in readable if versions.readable(three, [task, *family]))

    def safe_trainers_hint(self, task: Task, exposures: tuple[ExposedUpdate, ...]) -> str:
        """Return advice on which trainers to choose so that a secure aggregation task allows no differencing attack."""
        return safe_trainers_hint(task, self._subtractable_tasks(task), exposures, self.same, self.weights)

    def kept_weight(self, task: Task, member: str, examples: int) -> int | None:
        """Return the weight that a member with so many examples keeps from other tasks; None if it has none to keep.

        It keeps one from a task with the same arrays and data, if that weight is within a factor of two.
        """
        family, arrays = self._subtractable_tasks(task), (task.model.size, _network_of(task))
        alike = [
            other for other in self.tasks if other not in family and (other.model.size, _network_of(other)) == arrays
        ]
        for other in (*self._nearest_first(task, family), *self._nearest_first(task, alike)):
            weight = self.weights.get((other.id, member))
            if weight and other.id != task.id and self._may_use_same_data(task, other) and is_similar(weight, examples):
                return weight
        return None

    def _expected_weights(self, task: Task, others: list[Task]) -> Weights:
        """Return the members' weights in these tasks. One that has not joined is expected to keep its weight."""
        usual: dict[str, int] = {}
        for other in (*self._nearest_first(task, others), task):
            for member in other.trainers:
                if (other.id, member) in self.weights:
                    usual.setdefault(member, self.weights[other.id, member])
        return {
            (each.id, member): self.weights.get((each.id, member)) or min(usual.get(member, 1), each.max_examples)
            for each in (task, *others)
            for member in each.trainers
        }

    def _nearest_first(self, task: Task, others: list[Task]) -> list[Task]:
        """Return these tasks, first one that has trained the initial model of `task`, and then the heaviest."""
        holders = self._tasks_with_model(task.model.initial) if len(others) > 1 else frozenset()

        def nearness(other: Task) -> tuple[bool, int]:
            has_trained = other.id in holders and other.model.initial != task.model.initial
            return has_trained, sum(self.weights.get((other.id, member), 0) for member in task.trainers)

        return sorted(others, key=nearness, reverse=True)

    def _may_use_same_data(self, task: Task, other: Task) -> bool:
        """Return whether two tasks may use the same data: one names no purpose, or their purposes share a data set."""
        purposes = {self.same.get(each.purpose, each.purpose) for each in (task, other) if each.purpose is not None}
        return len(purposes) < 2

    def _subtractable_tasks(self, task: Task) -> list[Task]:
        """Return the other tasks whose sums or plain updates an attacker could subtract from those of `task`.

        For a statistical analysis, these are the analyses that may cover the same people. Also included are tasks that
        have a global model in common with `task`, directly or through other tasks, as when one continues another.
        """
        family = {task.id}
        is_shared = not is_analysis(task) and bool(self._tasks_with_model(task.model.initial) - {task.id})
        candidates = [*self.tasks, *(self._plain_tasks(task.model.size) if is_shared else ())]
        left = [other for other in candidates if other.id != task.id and other.model.size == task.model.size]
        if is_analysis(task):
            analyses = filter(is_analysis, self.tasks)
            family |= {other.id for other in analyses if may_share_people(task, other, self._same_populations)}
            left = [other for other in left if not is_analysis(other)]  # All share an all-zero initial model.
        known = self._model_digests(task) if left else frozenset()
        if len(known) == 1 and self._tasks_with_model(*known).isdisjoint(other.id for other in left):
            left = []  # The task starts from new weights, so no other task's models need to be read.
        while more := [other for other in left if known & self._model_digests(other)]:
            left = [other for other in left if other not in more]
            family |= {other.id for other in more}
            known = known.union(*map(self._model_digests, more))
        return [other for other in candidates if other.id in family - {task.id}]

    def _plain_tasks(self, size: int) -> list[Task]:
        """Return the plain training tasks whose models have this size."""
        if size not in self._plain:
            tasks = self._ledger.tasks(hint=f'"size":{size}') if self._compares_plain else ()
            training = (task for task in tasks if has_sums(task) and not is_analysis(task))
            self._plain[size] = [task for task in training if task.masking is None and task.model.size == size]
        return self._plain[size]

    def _tasks_with_model(self, digest: str) -> frozenset[str]:
        """Return the IDs of the tasks that have a model with this digest, also if they are not on the ledger yet."""
        if digest not in self._holders:
            starting = (task.id for task in self.tasks if task.model.initial == digest)
            stored = (model.task for model in self._ledger.tolerant().models_with_digest(digest))
            self._holders[digest] = frozenset((*starting, *stored))
        return self._holders[digest]

    def _model_digests(self, task: Task) -> frozenset[str]:
        if task not in self.tasks and task not in self._plain.get(task.model.size, ()):
            return frozenset([task.model.initial])
        if task.id not in self._models:
            models = self._ledger.records(Model, {"task": task.id})
            self._models[task.id] = frozenset([task.model.initial, *(model.digest for model in models)])
        return self._models[task.id]


def is_compared(ledger: FLLedger, task: Task, *, compares_training: bool) -> bool:
    """Return whether a task's sums or updates must be compared with other tasks'. A simulation compares no training."""
    if not (compares_training or is_analysis(task)):
        return False
    return task.masking is not None or has_masked_relative(ledger, task)


def has_masked_relative(ledger: FLLedger, task: Task) -> bool:
    """Return whether a masked task has a model of the same size. If none has, a plain task needs no further check."""
    masked = () if is_analysis(task) else ledger.tasks(hint=MASKED_HINT)
    return any(other.masking is not None and other.model.size == task.model.size for other in masked)


def _as_sums_of_one(task: Task, senders: Collection[str]) -> Task:
    """Return a plain task as if it were masked, with a group for each of these trainers."""
    trainers = tuple(sorted(senders))
    return replace(task, trainers=trainers, masking=MaskingSpec(len(trainers), MASKING, tuple(zip(trainers))))


def _tasks_linked_by_trainers(task: Task, others: list[Task]) -> Iterator[Task]:
    """Yield those of `others` that share a trainer with `task`, directly or through a chain of other tasks."""
    trainers = set(task.trainers)
    while more := [other for other in others if not trainers.isdisjoint(other.trainers)]:
        others = [other for other in others if trainers.isdisjoint(other.trainers)]
        trainers.update(*(other.trainers for other in more))
        yield from more


def is_analysis(task: Task) -> bool:
    """Return whether a task computes statistics or counts instead of training a model.

    Such tasks are recognised by `max_examples == 1`, which gives every member the same aggregation weight.
    """
    return task.max_examples == 1


def _network_of(task: Task) -> object:
    """Return a task's architecture without the names of its arrays, which Keras changes and older tasks lack."""
    with suppress(ValueError, AttributeError, RecursionError):
        return {name: value for name, value in json.loads(task.model.architecture).items() if name != "listing"}
    return task.model.architecture
