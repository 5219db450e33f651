"""Apply the newest guard to a plain task that has none, so that a validator can report its findings."""

from __future__ import annotations

from dataclasses import replace

from fabric_fl.aggregation import AggregationResult, RoundInputs
from fabric_fl.jobs.context import JobContext
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.task_config import steps_in
from fl_chaincode.records import Lengths, Round
from fl_chaincode.specification import GUARD_RULE, GuardSpec


class LengthCheck:
    """Reports overlong updates in a plain task without a guard, by adding a guard that only measures.

    Without a guard, the ledger has no usual length, so this job remembers its own from the round in which it started.
    """

    def __init__(self, context: JobContext) -> None:
        self._context = context
        task = context.task
        self._is_advisory = task.guard is None and task.masking is None and kind_of(task.model.kind).is_trained
        self._found: dict[int, Lengths] = {}  # by the model's number

    def with_advisory_guard(self, inputs: RoundInputs, round_: Round) -> RoundInputs:
        """Return a round's inputs with a guard that only measures; unchanged unless the task needs one."""
        if not self._is_advisory:
            return inputs
        context = self._context
        statistics = context.statistics_in(context.models.layout(round_.j - 1).names)
        earlier = [j for j in self._found if j < round_.j]
        before = self._found[max(earlier)] if earlier else None
        guard = GuardSpec(GUARD_RULE, first=(0, 0), statistics=tuple(statistics), steps=steps_in(context.task.config))
        return replace(inputs, guard=guard, lengths=before, is_advisory=True)

    def note(self, round_: Round, result: AggregationResult) -> None:
        """Remember a round's lengths, and add what the newest guard finds to the problems that this job reports."""
        member, task = self._context.organisation, self._context.task
        if not self._is_advisory or result.lengths is None:
            return
        self._found = {j: self._found[j] for j in sorted(self._found)[-2:]} | {round_.j: result.lengths}
        if result.lengths.overlong:
            member.problems.of(member.ledger, task).note_overlong(round_.number, result.lengths.overlong)
