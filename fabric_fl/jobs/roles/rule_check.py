"""Tell a validator's user if the task's own rule fails or hangs here, or gives other factors than elsewhere."""

from __future__ import annotations

from contextlib import suppress
from contextvars import copy_context
from functools import partial

from fabric_fl._util.command_text import command_line
from fabric_fl.aggregation import AggregationResult, RoundInputs
from fabric_fl.aggregation.errors import RuleFailedError
from fabric_fl.aggregation.own_rule import InnerProducts, OwnRule
from fabric_fl.jobs.context import JobContext
from fabric_fl.ledger.rule_problems import COMPARE_COPIES
from fabric_fl.notices import Notice
from fl_chaincode.records import Model
from hlf.gateway import GatewayError
from hlf.osutil import scheduler

_MOST_FAILURES = 3
_SLOW_S, _LOOK_S = 150, 2


class RuleCheck:
    """Reports each round in which the task's own rule has failed or was outvoted in this job."""

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._failed: set[int] = set()
        self._outvoted = 0  # the last round that was reported

    def apply(self, rule: OwnRule, inputs: RoundInputs, measured: InnerProducts) -> RoundInputs:
        """Return a round's inputs with the rule's factors. A slow rule is named, and may finish while the task runs.

        Raises:
            RuleFailedError: The rule has failed, or is overdue when the task is cancelled or the job is stopped.
        """
        task, has_returned = self._context.task, scheduler.event()
        call = partial(copy_context().run, rule.applied_to, inputs, measured)
        _, outcome = scheduler.start_call(call, "own rule")
        outcome.add_done_callback(lambda _: has_returned.set())
        if not has_returned.wait(seconds := min(task.patience_s / 2, _SLOW_S)):
            overdue = f"the own rule {rule.name} has not returned after {seconds:g} s"
            cancel = command_line("task", "cancel", task.id)
            self._notify(f"model {inputs.j}: {overdue}. Your job waits for it. If it hangs, end the task: `{cancel}`.")
            while not has_returned.wait(_LOOK_S):
                if self._must_give_up():
                    raise RuleFailedError(overdue)
        return outcome.result()

    def _must_give_up(self) -> bool:
        context = self._context
        with suppress(GatewayError):
            status = context.ledger.status(context.task.id)
            if status.ending or status.finished:
                return True
        return context.options.is_stopped

    def note_failure(self, number: int, error: RuleFailedError) -> None:
        """Notify the user that the rule has failed in a round, unless that is known."""
        if number not in self._failed:
            self._failed.add(number)
            self._notify(f"round {number}: {error.message}.")

    def is_hopeless(self, number: int) -> bool:
        """Return whether the rule has failed in this round and those before, so that a repetition will not help."""
        return self._failed.issuperset(range(number - _MOST_FAILURES + 1, number + 1))

    def compare(self, committed: Model, own: AggregationResult) -> None:
        """Notify the user if a model was committed with other factors than this job's, for the same updates."""
        differs = own.included == committed.included and own.rule_output != committed.rule_output
        if differs and committed.round > self._outvoted:
            self._outvoted, name = committed.round, self._context.task.aggregation.name
            self._notify(
                f"round {committed.round}: your copy of the own rule {name} gives other factors than the quorum's. "
                + COMPARE_COPIES
            )

    def _notify(self, text: str) -> None:
        self._context.notify(Notice("FL-WARN-OWN-RULE", f"{self._context.task.id}, {text}"))
