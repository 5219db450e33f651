"""Tell a validator's user if the task's own rule fails here, or gives other factors than at the other validators."""

from __future__ import annotations

from fabric_fl.aggregation import AggregationResult
from fabric_fl.aggregation.errors import RuleFailedError
from fabric_fl.jobs.context import JobContext
from fabric_fl.ledger.rule_problems import COMPARE_COPIES
from fabric_fl.notices import Notice
from fl_chaincode.records import Model

_MOST_FAILURES = 3


class RuleCheck:
    """Reports each round in which the task's own rule has failed or was outvoted in this job."""

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._failed: set[int] = set()
        self._outvoted = 0  # the last round that was reported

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
