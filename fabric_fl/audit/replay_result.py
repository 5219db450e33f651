"""Data classes for the results of recomputing a task in an audit: for each round, and for the whole task."""

from __future__ import annotations

from dataclasses import dataclass

from fabric_fl.audit.finding import Finding

IDENTICAL, DIFFERS, NOT_RECOMPUTED = "identical", "differs", "not recomputed"
"""Outcomes of a replay: everything matches; a record is wrong; or no error was found, but something went unchecked."""


@dataclass(frozen=True)
class RoundReplay:
    """One committed round and what recomputing it gave.

    Attributes:
        committed: digest of the model on the ledger.
        recomputed: digest of the recomputed model; None if there is none, or a blob is unavailable.
        findings: failed checks, and reasons why the round could not be recomputed.
        dissents: outvoted attestations, whose result differs from the committed one.
        undecided: questions that the ledger's records cannot decide.
        past: whether the round was not recomputed because it is older than the rounds whose updates the task keeps, and
            its blobs have been deleted.
    """

    number: int
    j: int
    committed: str
    recomputed: str | None
    findings: tuple[Finding, ...]
    dissents: tuple[Finding, ...] = ()
    undecided: tuple[Finding, ...] = ()
    past: bool = False

    @property
    def identical(self) -> bool:
        """Whether recomputing the round gave the committed model, with no findings."""
        return self.outcome == IDENTICAL

    @property
    def outcome(self) -> str:
        """The round's audit verdict: `IDENTICAL`, `DIFFERS`, or `NOT_RECOMPUTED` if a blob was unavailable."""
        if any(finding.what != "blob" for finding in self.findings):
            return DIFFERS
        if self.findings:
            return NOT_RECOMPUTED
        return IDENTICAL if self.recomputed == self.committed else DIFFERS

    @property
    def summary(self) -> str:
        """The findings as one line of text, or the outcome if there are none."""
        return "; ".join(map(str, self.findings)) or self.outcome

    @property
    def remarks(self) -> tuple[Finding, ...]:
        """The findings that do not affect the verdict: outvoted attestations, and checks that could not be decided."""
        return (*self.dissents, *self.undecided)

    told, beside = summary, remarks  # the earlier names, which released programs use


@dataclass(frozen=True)
class UncommittedRound:
    """A round that has committed nothing: aborted, disputed, or still running.

    Attributes:
        findings: errors in its selection, or in the trainers that it records as missed.
        dissents: attestations that do not follow from the updates.
        undecided: questions that cannot be decided from the records and the remaining blobs.
    """

    number: int
    j: int
    status: str
    findings: tuple[Finding, ...]
    dissents: tuple[Finding, ...] = ()
    undecided: tuple[Finding, ...] = ()

    @property
    def summary(self) -> str:
        """The round's status, followed by any findings, as one line of text."""
        wrong = "; ".join(map(str, self.findings))
        return f"{self.status}: {wrong}" if wrong else str(self.status)

    @property
    def remarks(self) -> tuple[Finding, ...]:
        """The findings that do not affect the verdict: outvoted attestations, and checks that could not be decided."""
        return (*self.dissents, *self.undecided)

    told, beside = summary, remarks  # the earlier names, which released programs use


@dataclass(frozen=True)
class TaskReplay:
    """The result of replaying a whole task.

    Attributes:
        rounds: Results of the committed rounds.
        uncommitted: Results of all other rounds.
        findings: Errors in escrow, contributions or privacy budgets that no committed round reports.
    """

    task: str
    rounds: tuple[RoundReplay, ...]
    uncommitted: tuple[UncommittedRound, ...]
    findings: tuple[Finding, ...]

    @property
    def outcome(self) -> str:
        """Return `IDENTICAL`, `DIFFERS` or `NOT_RECOMPUTED`. A task without a committed round is never identical."""
        outcomes = [round_.outcome for round_ in self.rounds]
        if self.findings or DIFFERS in outcomes or any(round_.findings for round_ in self.uncommitted):
            return DIFFERS
        return NOT_RECOMPUTED if NOT_RECOMPUTED in outcomes or not outcomes else IDENTICAL

    @property
    def identical(self) -> bool | None:
        """Whether every committed round is identical; None if nothing was committed and nothing is wrong."""
        if not self.rounds and self.outcome != DIFFERS:
            return None
        return self.outcome == IDENTICAL
