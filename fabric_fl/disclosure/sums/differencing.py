"""Detect differencing attacks, which recover one member's update by subtracting secure aggregation tasks' results.

If one task sums the updates of A, B, C and D, and another those of A, B and C on the same data, the difference is D's
update. In general, each masked task reveals the weighted sum of each of its groups. A linear combination of such sums
may leave one member's update, or those of two members, each of which can then read the other's. So this check runs
before a task is created, and before its first update. `masked_weights.py` decides which tasks can be combined.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from operator import add

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.display_names import all_of, called, listed
from fabric_fl.ledger.taskgroup import EVALUATION
from fl_chaincode.records import CANCELLED, MASKING, Declaration, Head, Task

Weights = Mapping[tuple[str, str], int]
"""Members' weights by (task, member). A member that has not joined yet is assumed to have its most frequent weight."""
_Group = tuple[tuple[str, int], ...]
"""The terms of one sum, as (member, weight)."""
MASKED_HINT = '"masking":{'
"""A text that the stored record of each masked task contains."""
_THREE = 3
_MERSENNE = (521, 1279, 4423, 11213, 44497, 110503, 216091)  # Exponents n for which 2^n - 1 is a prime.


@dataclass(frozen=True)
class ExposedUpdate:
    """A member whose update can be computed by subtracting the aggregates of several secure aggregation tasks.

    Attributes:
        member: The member whose update is exposed.
        to: The only member that can compute the update, by also subtracting its own; None if anyone can.
        tasks: The IDs of the tasks whose aggregates expose the update, starting with the task being checked.
        is_approximate: Whether the update can only be estimated, because these tasks train from different models.
    """

    member: str
    to: str | None
    tasks: tuple[str, ...]
    is_approximate: bool = False

    def __str__(self) -> str:
        return "".join(self.sentence)

    @property
    def sentence(self) -> str:
        """Who could work out whose update, without a full stop. `display_names.named` adds the names."""
        who = "everybody" if self.to is None else called(self.to)
        about = "an approximation of the update of " if self.is_approximate else "the update of "
        return who + f" could work out {about}" + called(self.member) + f" from the sums of {listed(self.tasks)}"


class ExposureError(FabricFLError):
    """Subtracting the aggregates of several secure aggregation tasks would reveal a single member's update."""

    code = "FL-MASK-SHOWN"
    remedy = "Train from a new initial model or with other trainers, or ask that member for its consent."


def masked_tasks(ledger: FLLedger) -> list[Task]:
    """Return the ledger's secure aggregation tasks that may publish sums of updates, for differencing checks.

    This omits tasks that were cancelled before any file left a trainer, and those that publish no such sums.
    """
    cancelled = ledger.records(Head, {"status": CANCELLED}, hint=CANCELLED)
    silent = {head.task for head in cancelled if not has_published(ledger, head)}
    masked = ledger.tasks(hint=MASKED_HINT)
    return [task for task in masked if task.masking is not None and has_sums(task) and task.id not in silent]


def has_sums(task: Task) -> bool:
    """Return whether a task sums updates from records. A linked analysis does not, and an evaluation sums zeros."""
    return task.crossing is None and task.model.kind != EVALUATION


def has_published(ledger: FLLedger, head: Head) -> bool:
    """Return whether a round of a task has stopped taking updates. Only then do trainers hand over their files."""
    return bool(head.j) or any(round_.set for round_ in ledger.rounds(head.task))


def unopened_tasks(ledger: FLLedger) -> frozenset[str]:
    """Return the IDs of the running tasks that have not selected a trainer yet, and so published no sum."""
    first = [head.task for head in ledger.running_heads() if (head.round, head.j) == (1, 0)]
    return frozenset(task for task in first if not ledger.round(task, 1).selected)


def same_data(ledger: FLLedger) -> Mapping[str, str]:
    """Return a mapping that shows which data-use purposes share a data set: such purposes map to the same value.

    Organisations declare a digest of their training data for each purpose. Two purposes share a data set if some
    organisation has declared the same digest for both. The common value is the name of one of these purposes.
    """
    first: dict[str, str] = {}
    known: dict[tuple[str, str], str] = {}

    def root(purpose: str) -> str:
        while first.setdefault(purpose, purpose) != purpose:
            purpose = first[purpose]
        return purpose

    for declaration in ledger.records(Declaration):
        other = known.setdefault((declaration.participant, declaration.digest), declaration.purpose)
        first[root(declaration.purpose)] = root(other)
    return {purpose: root(purpose) for purpose in first}


def exposed_updates(
    task: Task, others: Iterable[Task], same: Mapping[str, str] | None = None, weights: Weights | None = None
) -> tuple[ExposedUpdate, ...]:
    """Return the members' updates that a differencing attack on secure aggregation would reveal, sorted by member.

    The attack subtracts the aggregates of other secure aggregation tasks from those of `task`. Tasks that state
    different purposes for their use of data are assumed to use different data, unless `same` says otherwise.

    Args:
        task: The task to check.
        others: The other secure aggregation tasks.
        same: A mapping that gives one value to all purposes that use the same data, as `same_data` returns it.
        weights: Aggregation weights by (task ID, member). If None, each member has the same weight in all tasks.
    """
    if not has_sums(task):
        return ()
    known = same or {}
    task, *masked = (
        replace(each, purpose=known.get(each.purpose or "", each.purpose))
        for each in (task, *(other for other in others if other.id != task.id and other.masking is not None))
    )
    # A task without a purpose may use any data, so it is combined with the tasks of every purpose. If `task` has none,
    # it is checked once for each purpose that the others name.
    purposes: set[str | None] = {other.purpose for other in masked} - {None}
    if task.purpose is not None or not purposes:
        purposes = {task.purpose}
    cases: dict[str, ExposedUpdate] = {}
    for purpose in sorted(purposes, key=str):
        together = [other for other in masked if other.purpose in (None, purpose)]
        for case in _exposures_from_sums(task, together, weights or {}):
            if case.member not in cases or case.to is None:
                cases[case.member] = case
    return tuple(cases[member] for member in sorted(cases))


def safe_trainers_hint(
    task: Task,
    others: Sequence[Task],
    exposures: Sequence[ExposedUpdate],
    same: Mapping[str, str] | None = None,
    weights: Weights | None = None,
) -> str:
    """Return advice on which trainers to choose so that a secure aggregation task allows no differencing attack.

    `others` are the other secure aggregation tasks, and `exposures` the attacks that they allow together with `task`.
    The advice is to reuse the trainers of a task involved in those attacks if that is safe, or else a general hint.
    """
    involved = {name for case in exposures for name in case.tasks}
    for other in reversed(others):
        if other.id not in involved or other.masking is None or len(other.groups[0]) < _THREE:
            continue
        again = replace(task, trainers=other.trainers, masking=replace(other.masking, v=MASKING))
        if not exposed_updates(again, others, same, weights):
            others_again = f"the trainers of {other.id} (" + all_of(other.trainers) + ") again"
            # Adding or removing three trainers at once makes the difference a sum of three updates, not one or two.
            at_once = "three more or three fewer of them at once, in one group"
            return "This would reveal no update: " + others_again + f", or {at_once}."
    return "Choose other trainers, or name a separate `purpose` if the data are different."


def _exposures_from_sums(task: Task, others: Sequence[Task], weights: Weights) -> Iterator[ExposedUpdate]:
    """Yield the members' updates that can be solved for from the sums published by `task` and the tasks in `others`.

    Each task publishes weighted sums of updates. An update is yielded only if a sum of `task` can take part in the
    solution. Elimination finds just one solution, but a sum can replace another with the same `joined` ID in some
    solution, so it is enough to compare these IDs.
    """
    tasks = (task, *others)
    sums = dict(zip((task.id for task in tasks), _reduced_sums(tasks, weights), strict=True))
    named: dict[_Group, str] = {}
    for name, groups in sums.items():
        for group in groups:
            named.setdefault(group, name)
    known = _Elimination(sorted({member for group in named for member, _ in group}), named)
    own = {known.joined(group) for group in sums[task.id]}
    for member, to, needed in known.single():
        if own & {known.joined(group) for group in needed}:
            yield ExposedUpdate(member, to, tuple(dict.fromkeys([task.id, *(named[group] for group in needed)])))


def readable_by_two(task: Task, others: Sequence[Task], weights: Weights) -> Iterator[tuple[str, ...]]:
    """Yield the trios of members in which two could collude to compute the third's update.

    They would combine their own updates with the sums that these secure aggregation tasks publish. A trio is omitted if
    a task already publishes the sum of exactly these three members' updates.
    """
    groups = [group for each in _reduced_sums((task, *others), weights) for group in each]
    members = sorted({member for group in groups for member, _ in group})
    seen = {tuple(sorted(member for member, _ in group)) for group in groups}
    for helper in members:
        for member, to, _ in _Elimination(members, [*groups, ((helper, 1),)]).single():
            three = tuple(sorted({member, helper, to or helper}))
            if len(three) == _THREE and three not in seen:
                seen.add(three)
                yield three


def _reduced_sums(tasks: Sequence[Task], weights: Weights) -> Iterator[list[_Group]]:
    """Yield, for each secure aggregation task, its weighted sums of updates as tuples of (member, integer weight).

    A task has one sum for each group of members that are aggregated together. To keep the integers small, common
    factors are removed from each member's weights across all tasks, and then from the weights within each sum. Neither
    step changes which updates can be solved for.
    """
    joined: dict[str, Counter[int]] = {}
    for task in tasks:
        for member in task.trainers:
            if (task.id, member) in weights:
                joined.setdefault(member, Counter())[weights[task.id, member]] += 1
    usual = {member: counts.most_common(1)[0][0] for member, counts in joined.items()}
    each = [
        {
            member: weights.get((task.id, member), min(usual.get(member, 1), task.max_examples))
            for member in task.trainers
        }
        for task in tasks
    ]
    members = {member for task in tasks for member in task.trainers}
    shared = {member: math.gcd(*(weight.get(member, 0) for weight in each)) for member in members}
    for task, weight in zip(tasks, each, strict=True):
        whole = [[(member, weight[member] // shared[member]) for member in group] for group in task.groups]
        common = [math.gcd(*(times for _, times in group)) for group in whole]
        yield [tuple((member, times // by) for member, times in group) for group, by in zip(whole, common, strict=True)]


@dataclass
class _Row:
    """A row of the Gaussian elimination: a linear combination of the sums that secure aggregation publishes.

    Attributes:
        members: The coefficient of each member's update in the combination.
        groups: The multiple of each linearly independent sum from which the combination is made.
    """

    members: list[int]
    groups: list[int]


class _Elimination:
    """Exact Gaussian elimination that finds which members' updates can be solved for from secure aggregation's output.

    Secure aggregation publishes one weighted sum of updates for each group of members, and each sum is one equation.
    The arithmetic is modulo a prime above every possible determinant (Hadamard's bound), so a value is zero here
    exactly if it is zero over the rationals.
    """

    def __init__(self, members: Sequence[str], groups: Iterable[_Group]) -> None:
        self.members = members
        self.places = {member: place for place, member in enumerate(members)}
        groups = tuple(groups)
        size, most = len(members) + 1, max((times for group in groups for _, times in group), default=1)
        self.prime = next(2**n - 1 for n in _MERSENNE if 2**n > size ** (size // 2 + 1) * most**size)
        self.rows: dict[int, _Row] = {}  # by pivot index
        self.basis: list[_Group] = []  # linearly independent groups
        self.parts: dict[_Group, tuple[int, ...]] = {}  # by group, the basis indices that it depends on
        self.linked: list[int] = []  # by basis index, its union-find parent; `joined` describes the sets
        for group in groups:
            self._add_equation(group)

    def _add_equation(self, group: _Group) -> None:
        """Add the equation for one sum of (member, weight) terms, keeping the system in reduced row echelon form."""
        prime, size = self.prime, len(self.members)
        mine = {self.places[member]: times for member, times in group}
        known = [(self.rows[place], times) for place, times in mine.items() if place in self.rows]
        left = _weighted_sum([(row.members, times) for row, times in known], size)
        made = _weighted_sum([(row.groups, times) for row, times in known], size)
        left = [-value % prime for value in left]
        for place, times in mine.items():
            left[place] = (left[place] + times) % prime
        first = next((place for place, value in enumerate(left) if value), None)
        if first is None:
            self.parts[group] = tuple(place for place, value in enumerate(made) if value % prime)
            self._union_find_merge(self.parts[group])
            return
        made = [-value % prime for value in made]
        made[len(self.basis)] = 1
        inverse = pow(left[first], -1, prime)
        new = _Row([value * inverse % prime for value in left], [value * inverse % prime for value in made])
        for row in self.rows.values():
            self._subtract_row_multiple(row, row.members[first], new)
        self.rows[first] = new
        self.parts[group] = (len(self.basis),)
        self.linked.append(len(self.basis))
        self.basis.append(group)

    def joined(self, group: _Group) -> int:
        """Return an ID for the set of published sums to which one group's sum of updates is tied by linear dependence.

        If a sum is a combination of basis sums (`self.basis`), it and those that it needs get one ID: an attacker could
        compute any one of them from the rest. Sets that share a sum are merged, by union-find.
        """
        return self._union_find_root(self.parts[group][0])

    def single(self) -> Iterator[tuple[str, str | None, list[_Group]]]:
        """Yield (member, reader, groups) for each member whose update can be solved for from the published sums.

        Secure aggregation publishes one weighted sum of updates for each group of members. `groups` are the groups
        whose sums the solution needs. `reader` is None if anyone can solve for the update. Otherwise it is another
        member that can do so because it knows its own update.
        """
        # A pivot row without free variables gives an update to anyone. If two rows are proportional in their free
        # variables, these cancel, which leaves an equation in two updates. `alike` collects such rows; a free variable
        # counts as a row in which only it occurs.
        free = [place for place in range(len(self.members)) if place not in self.rows]
        alike: dict[tuple[int, ...], list[tuple[int, int]]] = {
            tuple(int(place == other) for other in free): [(place, 0)] for place in free
        }
        for place, row in self.rows.items():
            rest = [row.members[other] for other in free]
            lead = next((value for value in rest if value), None)
            if lead is None:
                yield self.members[place], None, self._groups_with_nonzero_coefficient(row.groups)
                continue
            inverse = pow(lead, -1, self.prime)
            alike.setdefault(tuple(value * inverse % self.prime for value in rest), []).append((place, lead))
        for rows in alike.values():
            for place, lead in rows:
                for other, factor in rows:
                    if other != place:
                        yield (
                            self.members[place],
                            self.members[other],
                            self._groups_isolating_pair(place, lead, other, factor),
                        )

    def _groups_isolating_pair(self, place: int, lead: int, other: int, factor: int) -> list[_Group]:
        """Return the groups whose published sums can be combined into an equation in only two members' updates.

        `place` and `other` are the two members' indices. `lead` and `factor` are the first non-zero coefficients of a
        free variable in their pivot rows, or 0 for a member that has no pivot row.
        """
        if not lead or not factor:  # one of them has no pivot row, so the other's row holds just these two
            return self._groups_with_nonzero_coefficient(self.rows[place if lead else other].groups)
        row = _Row(list(self.rows[place].members), list(self.rows[place].groups))
        self._subtract_row_multiple(row, lead * pow(factor, -1, self.prime), self.rows[other])
        return self._groups_with_nonzero_coefficient(row.groups)

    def _groups_with_nonzero_coefficient(self, amounts: Sequence[int]) -> list[_Group]:
        """Return the groups in `self.basis` whose coefficient in the linear combination `amounts` is not zero."""
        return [group for group, amount in zip(self.basis, amounts, strict=False) if amount]

    def _subtract_row_multiple(self, row: _Row, factor: int, other: _Row) -> None:
        """Subtract `factor` times the row `other` from `row`, in place and modulo the prime."""
        if factor:
            row.members = [(a - factor * b) % self.prime for a, b in zip(row.members, other.members, strict=True)]
            row.groups = [(a - factor * b) % self.prime for a, b in zip(row.groups, other.groups, strict=True)]

    def _union_find_merge(self, places: Sequence[int]) -> None:
        for place in places[1:]:
            self.linked[self._union_find_root(place)] = self._union_find_root(places[0])

    def _union_find_root(self, place: int) -> int:
        while self.linked[place] != place:
            self.linked[place] = place = self.linked[self.linked[place]]
        return place


def _weighted_sum(rows: Sequence[tuple[Sequence[int], int]], size: int) -> list[int]:
    total = [0] * size
    for row, times in rows:
        total = list(map(add, total, row if times == 1 else [times * value for value in row]))
    return total
