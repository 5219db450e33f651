"""Look up further ledger records for a round's audit: trainers' eligibility, validators' votes and replaced results.

They are needed only if the round's own records do not explain its outcome. A trainer's status and declarations are
separate records. A peer's history has all their versions, but does not show whether one was written before or after a
round was opened. So an answer is True, False or None (unknown).
"""

from __future__ import annotations

from collections.abc import Iterator

from fabric_fl.ledger import FLLedger, LedgerRefused
from fl_chaincode.records import (
    ABORT,
    ACTIVE,
    CANCEL,
    SETTLE,
    Attestation,
    Declaration,
    Join,
    Masking,
    Motion,
    Participant,
    Round,
    Task,
    Vote,
)
from hlf.gateway.errors import EvaluateError


class RoundContext:
    """Looks up what an audit needs beyond a round's own records, such as trainers' eligibility and validators' votes.

    Args:
        ledger: The ledger, which is only read.
        task: The task that is audited.
        is_executed: Whether the audit has executed every transaction again. If so, the contract's rules are known to
            have been followed even where the stored records do not show it.
    """

    def __init__(self, ledger: FLLedger, task: Task, *, is_executed: bool = False) -> None:
        self.is_executed = is_executed
        self._ledger = ledger
        self._task = task
        self._active: dict[str, bool | None] = {}
        self._declared: dict[str, tuple[Declaration, ...]] = {}
        self._present: frozenset[str] | None = None

    def eligible(self, trainer: str, number: int) -> bool | None:
        """Return whether a trainer could be selected for round `number`, or None if the ledger does not show it.

        The trainer must have joined the task if that is required, have permitted the use of its data, and be active.
        """
        joined, declared = self._joined(trainer), self.declared(trainer, number)
        if False in (joined, declared):
            return False
        return _true_if_both_else_none(_true_if_both_else_none(joined, declared), self._always_active(trainer))

    def _joined(self, trainer: str) -> bool | None:
        """Return whether a trainer met the task's requirement to join before being selected; None if that is unknown.

        The result is True if the task has no such requirement, and False if the trainer never joined. If it did join,
        the records do not show in which round, so the result is None.
        """
        if not self._task.joined:
            return True
        if self._present is None:
            kind: type[Join | Masking] = Join if self._task.masking is None else Masking
            self._present = frozenset(
                record.participant for record in self._ledger.records(kind, {"task": self._task.id})
            )
        return None if trainer in self._present else False

    def declared(self, trainer: str, number: int) -> bool | None:
        """Return whether a trainer had permitted the use of its data for the task's purpose in round `number`.

        The permission is a `Declaration` on the ledger, which can expire or be revoked. Return None if the records do
        not show whether it was valid at that time, and True if the task names no purpose.
        """
        if self._task.purpose is None:
            return True
        if trainer not in self._declared:
            where = {"participant": trainer, "purpose": self._task.purpose}
            self._declared[trainer] = tuple(self._ledger.records(Declaration, where))
        # Revocation is final, so a declaration that is not revoked now never was.
        reaching = [
            declaration.last_round is None or number <= declaration.last_round
            for declaration in self._declared[trainer]
        ]
        if not any(reaching):
            return False
        revoked = any(declaration.revoked for declaration in self._declared[trainer])
        return True if all(reaching) and not revoked else None

    def could_settle_early(self, round_: Round) -> bool:
        """Return whether a round's rewards could be paid before all its validators had published their scores.

        That is allowed if a quorum of the validators voted to pay without waiting, or if the task was cancelled.
        """
        voters = {vote.organisation for vote in self._votes(round_, SETTLE)}
        if len(voters & {*round_.validators}) >= round_.q:
            return True
        return any(motion.carried for motion in self._ledger.records(Motion, {"kind": CANCEL, "subject": round_.task}))

    def abort_votes(self, round_: Round) -> tuple[Vote, ...]:
        """Return the validators' votes to abort a round, from the last attempt at aggregating it."""
        return tuple(vote for vote in self._votes(round_, ABORT) if vote.organisation in round_.validators)

    def earlier_versions(self, newest: Attestation) -> tuple[Attestation, ...] | None:
        """Return the attestations that a validator made for the same round before it replaced them with `newest`.

        The most recent comes first. Return None if the peer keeps no key history.
        """
        if newest.version == 1:
            return ()
        versions = self._record_versions(newest.key)
        if versions is None:
            return None
        return tuple(
            attestation for attestation in map(Attestation.from_json, versions) if attestation.version < newest.version
        )

    def _votes(self, round_: Round, kind: str) -> Iterator[Vote]:
        """Return the validators' votes of one kind in a round, such as to abort it or to pay its rewards.

        If the round's aggregation was attempted more than once, only votes in the last attempt are returned.
        """
        of: dict[str, str | int] = {
            "task": round_.task,
            "round": round_.number,
            "kind": kind,
            "attempt": round_.attempt,
        }
        return self._ledger.records(Vote, of)

    def _always_active(self, trainer: str) -> bool | None:
        """Return True if the ledger's history shows that a trainer was never suspended or withdrawn, otherwise None.

        None means that the audit cannot determine whether the trainer was active in a particular round.
        """
        if trainer not in self._active:
            states = self._record_versions(Participant.key_of(trainer))
            always = bool(states) and all(state.get("status") == ACTIVE for state in states or ())
            self._active[trainer] = True if always else None
        return self._active[trainer]

    def _record_versions(self, key: str) -> list[dict[str, object]] | None:
        """Return all stored versions of a ledger record; None if the peer does not provide key history."""
        try:
            return [dict(version.record) for version in self._ledger.history(key) if version.record is not None]
        except (LedgerRefused, EvaluateError):  # a peer may keep no history
            return None


def _true_if_both_else_none(first: bool | None, other: bool | None) -> bool | None:
    """Return True if both values are True, and otherwise None, which stands for "unknown"."""
    return True if first and other else None
