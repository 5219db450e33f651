"""Work out which organisations a task's current round is waiting for, and whether the task can still continue."""

from __future__ import annotations

import json
from collections.abc import Container
from dataclasses import dataclass

from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.display_names import Sentence, all_of, in_words, joined
from fabric_fl.ledger.records import RecordCalls
from fabric_fl.ledger.status import TaskStatus, Unsettled, agreeing
from fl_chaincode.records import (
    ACTIVE,
    CLOSE,
    DISMISS,
    OPEN,
    WAITING,
    WITHDRAWN,
    Decline,
    Motion,
    Participant,
    Round,
    Task,
    Vote,
)
from fl_chaincode.training.mask_groups import complete_group_members
from fl_chaincode.training.quorum import current_attestations
from fl_chaincode.training.repeated_analyses import MIN_RENEWED

_DEFAULT_MINIMUM_COUNT = 10
"""The smallest count that may be published, if a schema does not set `least`."""
_WORDS = {
    "join": "join",
    "update": "train",
    "exchange": "continue computing",
    "reveal": "publish the update",
    "result": "recompute the round",
    "commit": "commit the model",
    "decision": "vote on the round",
    "scores": "publish scores",
    "settlement": "settle the payments",
    "patients": "have new records",
}
_STILL_NEEDED = ("", "a third organisation is", "two more organisations are", "three organisations are")


@dataclass(frozen=True)
class Wait:
    """A step that a round is waiting for, and the organisations that have yet to do it.

    Attributes:
        what: The step: "join" (join the task), "patients" (add new patients for a repeated analysis), "selection"
            (become selectable as a trainer), "update" (submit an update), "exchange" (send a message in a linked
            analysis), "reveal" (open the commitment to an update), "result" (recompute the aggregate), "commit" (commit
            a result that has a quorum), "decision" (close, abort or repeat a round that has no such result), "scores"
            (reveal the scores of an ended task), "settlement" (have its rounds paid) or "consent" (agree to a
            revealed update).
        organisations: The MSP IDs of the awaited organisations.
    """

    what: str
    organisations: tuple[str, ...]

    def __str__(self) -> str:
        """Return what the task does, as the end of a sentence: "waits for Org2MSP to join"."""
        return "waits for " + all_of(self.organisations) + f" to {_WORDS[self.what]}"


@dataclass(frozen=True)
class Standstill(Wait):
    """The state of a task that cannot go on even if every organisation runs its job.

    This class itself means that too few trainers can be selected for a round. Subclasses stand for other causes.
    """

    def __str__(self) -> str:
        return self.sentence

    @property
    def sentence(self) -> Sentence:
        """The status text "waits, because too few of its trainers can be selected", shown after a task's name."""
        return Sentence("waits, because too few of its trainers can be selected")


@dataclass(frozen=True)
class Stopped(Standstill):
    """A task that can never continue, because `organisations` have left the consortium."""

    @property
    def sentence(self) -> Sentence:
        """The status text "has stopped: it cannot continue without X, which has left", shown after a task's name."""
        which = "which has" if len(self.organisations) == 1 else "which have"
        return "has stopped: it cannot continue without " + all_of(self.organisations) + f", {which} left"


@dataclass(frozen=True)
class WithoutUpdate(Standstill):
    """A masked round that needs `organisations`, whose jobs have reported that they cannot send an update."""

    @property
    def sentence(self) -> Sentence:
        """The status text "waits for X, whose job has reported …", shown after a task's name."""
        whose = "whose job has" if len(self.organisations) == 1 else "whose jobs have"
        causes = "a lost masking key, a restored ledger or a lack of examples"
        return "waits for " + all_of(self.organisations) + f", {whose} reported {causes}"


@dataclass(frozen=True)
class Away(Standstill):
    """A task that waits for `organisations`, which have declined it or, with `has_left`, have left the consortium."""

    has_left: bool = False

    @property
    def sentence(self) -> Sentence:
        """The status text "waits for X, which does not take part", shown after a task's name."""
        verb = "does" if len(self.organisations) == 1 else "do"
        why = "and an organisation that has left cannot return" if self.has_left else f"which {verb} not take part"
        return "waits for " + all_of(self.organisations) + f", {why}"


@dataclass(frozen=True)
class WithoutConsent(Standstill):
    """A task whose trainers send nothing, because it could reveal the updates of `organisations`."""

    @property
    def sentence(self) -> Sentence:
        """The status text "waits for the consent of X, …", shown after a task's name."""
        whose = "whose update" if len(self.organisations) == 1 else "whose updates"
        return "waits for the consent of " + all_of(self.organisations) + f", {whose} it could reveal"


@dataclass(frozen=True)
class Restored(Standstill):
    """A masked task that was running in a backup to which the ledger has gone back."""

    @property
    def sentence(self) -> Sentence:
        """The status text "has stopped: …", shown after a task's name."""
        return Sentence("has stopped: the ledger was restored, and a repeated round could reveal changed records")


@dataclass(frozen=True)
class NewPatients(Standstill):
    """The state of a repeated analysis that cannot start until three organisations have enough new patients.

    With fewer, subtracting two runs' totals could reveal one organisation's new patients. Only organisations that took
    part in an earlier run count.

    Attributes:
        renewed: The organisations that already have enough new patients.
        last: The task ID of the analysis's most recent run.
        least: The number of new patients that each organisation needs.
    """

    renewed: tuple[str, ...] = ()
    last: str = ""
    least: int = 0

    @property
    def sentence(self) -> Sentence:
        """The status text after the task's name: which organisations have new patients, and how many more must."""
        records = f"records of at least {in_words(self.least)} new people"
        have = "has" if len(self.renewed) == 1 else "have"
        known = all_of(self.renewed) + f" {have} {records}" if self.renewed else f"nobody has {records} yet"
        left = _STILL_NEEDED[MIN_RENEWED - len(self.renewed)]
        return joined("", ("waits: ", known, f", and {left} needed. Until then {self.last} is the newest table"))


def waits(status: TaskStatus) -> tuple[Wait, ...]:
    """Return the step that a task waits for, as a tuple with one `Wait`; () if it has ended and is settled."""
    if status.finished:
        return tuple(map(_settlement_wait, status.unsettled[:1]))
    return _round_waits(status) or (Wait("decision", tuple(sorted(status.round.validators))),)


def _settlement_wait(unsettled: Unsettled) -> Wait:
    scorers = awaited_scorers(unsettled)
    return Wait("scores", scorers) if scorers else Wait("settlement", tuple(sorted(unsettled.round.validators)))


def awaited_scorers(unsettled: Unsettled) -> tuple[str, ...]:
    """Return the validators that may still attest a committed round, or reveal scores that count for its payments.

    One that has voted to settle the round sends nothing more.
    """
    done = set(unsettled.attestations).difference(unrevealed(unsettled)).union(unsettled.settle_votes)
    return tuple(sorted(set(unsettled.round.validators) - done))


def unrevealed(unsettled: Unsettled) -> list[str]:
    """Return the validators that have attested a round's committed result, and have yet to reveal their scores."""
    return [
        attestation.organisation
        for attestation in agreeing(unsettled.round, unsettled.attestations)
        if attestation.score_commitment is not None and attestation.organisation not in unsettled.openings
    ]


def pays_for_checking(task: Task) -> bool:
    """Return whether a task's validators earn tokens."""
    return bool(task.budget and task.scoring.checking_percent)


def commit_wait(status: TaskStatus) -> Wait | None:
    """Return the wait for the validators whose result has a quorum to commit it; None if no result has one."""
    attesters = sorted(attestation.organisation for attestation in agreeing(status.round, status.attestations))
    return Wait("commit", tuple(attesters)) if attesters and not status.round.final else None


def _round_waits(status: TaskStatus) -> tuple[Wait, ...]:
    """Return what the current round waits for; () if only the validators' votes and transactions are missing."""
    round_ = status.round
    if round_.final or (status.ending and not status.submitted):
        return ()
    if round_.status == WAITING:
        if status.renewal is not None and not status.absent:
            least = json.loads(status.task.data or "{}").get("least", _DEFAULT_MINIMUM_COUNT)
            renewal = status.renewal
            return (NewPatients("patients", renewal.awaited, renewal.renewed, renewal.last, least),)
        return (Wait("join", tuple(status.absent)),) if status.absent else ()
    if len(round_.selected) < round_.min_updates and not status.ending:
        return (Standstill("selection", tuple(each for each in status.task.trainers if each not in round_.selected)),)
    if status.exchange is not None and status.exchange.missing:
        return (Wait("exchange", status.exchange.missing),)
    if (out := sitting_out(status)) and not has_enough_without(round_, out) and not status.ending:
        return (WithoutUpdate("update", out),)
    if round_.status == OPEN:
        return _wait_for_missing("update", round_.selected, status.submitted)
    attested = {attestation.organisation for attestation in current_attestations(round_, status.attestations)}
    # The commit waits for validators that are still at work, if they are paid for checking.
    awaits_checkers = pays_for_checking(status.task) and attested < set(round_.validators)
    if (commit := commit_wait(status)) and not awaits_checkers:
        return (commit,)
    # Once a validator has attested, the round no longer waits for updates.
    revealing = () if attested else _wait_for_missing("reveal", round_.included or round_.set or (), status.reveals)
    return revealing or _wait_for_missing("result", round_.validators, attested)


def sitting_out(status: TaskStatus) -> tuple[str, ...]:
    """Return the trainers that have said that they send no update in an open masked round.

    A trainer says so by voting to close the round without its own update, which only a validator can do.
    """
    round_ = status.round
    if round_.groups is None or round_.status != OPEN:
        return ()
    voters = status.votes.get(CLOSE, {}).get(round_.attempt, ())
    return tuple(sorted(set(voters).intersection(round_.selected).difference(status.submitted)))


def kept_sitting_out(ledger: FLLedger, status: TaskStatus) -> tuple[str, ...]:
    """Return the trainers that sat out both of the last two rounds that have ended, and have sent nothing since."""
    task, number = status.task, status.round.number
    members = set(task.trainers).difference(status.submitted, status.model.included) if number > 2 else set()
    for earlier in (number - 1, number - 2) if members else ():
        votes = ledger.records(Vote, {"task": task.id, "round": earlier, "kind": CLOSE, "attempt": 0})
        members &= {vote.organisation for vote in votes}.intersection(ledger.round(task.id, earlier).missed)
    return tuple(sorted(members))


def has_enough_without(round_: Round, absent: Container[str]) -> bool:
    """Return whether a round's other selected trainers are enough for a model."""
    return len(round_.usable([each for each in round_.selected if each not in absent])) >= round_.min_updates


def stopped(ledger: FLLedger, status: TaskStatus) -> Stopped | None:
    """Return a `Stopped` if a task can never continue because validators or trainers that it needs have left.

    The `Stopped` names these organisations. The result is None if the task can continue, or is ending anyway.
    """
    if status.finished or status.ending:
        return None
    task, round_, left = status.task, status.round, who_left(ledger)
    if len(set(round_.validators) - left) < round_.q:
        return Stopped("result", tuple(each for each in round_.validators if each in left))
    remaining = [each for each in task.trainers if each not in left]
    usable = complete_group_members(task.groups, remaining) if task.groups else remaining
    expected = [each for each in round_.selected if each in status.submitted or each in remaining]
    can_finish_round = len(round_.usable(expected)) >= round_.min_updates
    if len(remaining) < len(task.trainers) and len(usable) < task.min_updates and not can_finish_round:
        return Stopped("selection", tuple(each for each in task.trainers if each in left))
    return None


def who_left(ledger: FLLedger) -> frozenset[str]:
    """Return the MSP IDs of the organisations that have withdrawn permanently or been dismissed by a majority."""
    dismissed = _dismissed(ledger)
    return frozenset(
        participant.msp_id
        for participant in ledger.participants()
        if participant.status == WITHDRAWN or (participant.status != ACTIVE and participant.msp_id in dismissed)
    )


def available_participants(ledger: FLLedger) -> tuple[Participant, ...]:
    """Return the organisations that a new task names by default: those that are active, and have not been dismissed.

    The vote that releases a dismissed member's tokens makes it active again, but does not bring it back to the channel.
    """
    dismissed = _dismissed(ledger)
    gone = dismissed - set(ledger.consortium().organisations) if dismissed else dismissed
    return tuple(each for each in ledger.participants() if each.status == ACTIVE and each.msp_id not in gone)


def _dismissed(ledger: FLLedger) -> set[str]:
    return {motion.subject for motion in ledger.records(Motion, {"kind": DISMISS}) if motion.carried}


def missing(status: TaskStatus) -> tuple[str, ...]:
    """Return the trainers that have not joined a task or, if it needs no joining, have not submitted this round.

    Only the trainers that were selected for the current round are expected to submit an update. For a finished task,
    the result is always the trainers that never joined.
    """
    if status.finished or status.task.joined:
        return status.absent
    return tuple(trainer for trainer in status.round.selected if trainer not in status.submitted)


def declined(ledger: RecordCalls, status: TaskStatus) -> tuple[str, ...]:
    """Return the trainers that a task is still waiting for, but that have declined to take part."""
    absent = missing(status)
    if not absent:
        return ()
    said = {record.participant for record in ledger.records(Decline, {"task": status.task.id})}
    return tuple(participant for participant in absent if participant in said)


def _wait_for_missing(what: str, wanted: tuple[str, ...], done: Container[str]) -> tuple[Wait, ...]:
    """Return a `Wait` for the step `what` with the organisations in `wanted` but not in `done`; () if none."""
    missing = tuple(sorted(organisation for organisation in wanted if organisation not in done))
    return (Wait(what, missing),) if missing else ()
