"""Derive the contract calls that are due from an organisation in a task, for tasks:Status and tasks:Todo.

An action is ``{"task","round","function","when":"now|patience"}``, and a vote adds ``"kind"`` and ``"attempt"``. A
*now* action is due at once. A *patience* action is due after the caller has waited the task's `patience_s` seconds,
because the contract uses no clock. tasks:Todo adds optional *choice* actions; see open_votes.py.

A round is *open* while trainers submit commitments to their updates. Once it is *sealed*, they reveal the updates, and
validators *attest* the result. It is committed if a quorum `q` agrees, and *disputed* if no result can reach the
quorum. After the commit, validators *open* (reveal) their scores, and the round is *settled* (paid). Validators vote to
*close* or to *settle* in order to stop waiting for others, and to *abort* in order to repeat the round.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, cast

from fl_chaincode.records import (
    ABORT,
    CLOSE,
    DISPUTED,
    OPEN,
    RUNNING,
    SETTLE,
    WAITING,
    Attestation,
    Head,
    Round,
    Task,
)
from fl_chaincode.responses import Action, Unsettled
from fl_chaincode.training.quorum import DISPUTE, FIX, current_attestations, decide

NOW, PATIENCE = "now", "patience"


@dataclass(frozen=True)
class TaskSnapshot:
    """The state of a task and its current round, read in one query, from which each organisation's due calls follow.

    Attributes:
        votes: the validators that have voted in the round, by kind of vote and then attempt.
        agreeing: for each unpaid round, the validators that attested its committed result, proved that they knew the
            digest of the summed updates, and committed to scores.
        ending: whether the task ends with the current round, because it was cancelled or stops early.
        absent: the trainers that have not joined, if the task requires joining.
        barred: the selected trainers whose offer of data for this purpose is revoked, or whose privacy budget is spent.
        behind: in a multi-party computation, the parties that have not posted the digests of this step's messages.
    """

    task: Task
    head: Head
    round: Round
    submitted: tuple[str, ...]
    revealed: tuple[str, ...]
    votes: Mapping[str, Mapping[int, Sequence[str]]]
    attestations: Mapping[str, Attestation]
    unsettled: tuple[Unsettled, ...]
    agreeing: Mapping[int, tuple[str, ...]]
    ending: bool
    absent: tuple[str, ...]
    barred: tuple[str, ...]
    behind: tuple[str, ...] = ()

    def voted(self, kind: str) -> Sequence[str]:
        """Return the validators that have cast this kind of vote in the round's current attempt."""
        return self.votes.get(kind, {}).get(self.round.attempt, ())


def actions(snapshot: TaskSnapshot, organisation: str) -> list[Action]:
    """Return the contract calls that are due from an organisation in a task, those for earlier rounds first."""
    due = [*_settlement_actions(snapshot, organisation)]
    if snapshot.head.status == RUNNING:
        if organisation in snapshot.absent and not snapshot.ending:
            due.append(_build_action(snapshot.round, "tasks:Join" if snapshot.task.masking is None else "masks:Join"))
        due += [*_trainer_actions(snapshot, organisation), *_validator_actions(snapshot, organisation)]
    return due


def _trainer_actions(snapshot: TaskSnapshot, me: str) -> Iterator[Action]:
    round_ = snapshot.round
    if me not in round_.selected or round_.final or me in snapshot.barred:
        return
    # No update is due if the round has too few trainers, or if the task is ending and no trainer has submitted.
    enough = len(round_.selected) >= round_.min_updates and not (snapshot.ending and not snapshot.submitted)
    if round_.status == OPEN and snapshot.behind:
        if me in snapshot.behind:
            yield _build_action(round_, "exchanges:Post")
    elif round_.status == OPEN:
        if me not in snapshot.submitted and enough:
            yield _build_action(round_, "updates:Publish" if round_.publishes else "updates:Submit")
    # `set` lists the trainers that submitted in time. Once a retry has set `included`, a reveal is too late.
    elif me in (round_.set or ()) and me not in snapshot.revealed and round_.included is None:
        yield _build_action(round_, "updates:Reveal")


def _validator_actions(snapshot: TaskSnapshot, me: str) -> Iterator[Action]:
    round_ = snapshot.round
    if me not in round_.validators or round_.final:
        return
    aborted = len(snapshot.voted(ABORT)) >= round_.q and round_.status != WAITING
    if aborted or (snapshot.ending and not snapshot.submitted):
        yield _build_action(round_, "rounds:Abort")
        return
    if round_.status == WAITING:
        return
    yield from (_validator_actions_in_open_round if round_.status == OPEN else _validator_actions_in_sealed_round)(
        snapshot, me
    )


def _validator_actions_in_open_round(snapshot: TaskSnapshot, me: str) -> Iterator[Action]:
    """Yield a validator's next call while a round takes updates: vote to close it, seal it, or vote to abort it."""
    round_ = snapshot.round
    if len(snapshot.voted(CLOSE)) < round_.q:
        yield from _vote_action_unless_cast(snapshot, me, CLOSE)
    elif len(round_.usable(snapshot.submitted)) >= round_.min_updates:
        yield _build_action(round_, "rounds:Seal")
    else:
        yield from _vote_action_unless_cast(snapshot, me, ABORT)


def _validator_actions_in_sealed_round(snapshot: TaskSnapshot, me: str) -> Iterator[Action]:
    """Yield the contract calls that are due from a validator once a round is closed to further updates."""
    round_ = snapshot.round
    current = {
        attestation.organisation: attestation for attestation in current_attestations(round_, snapshot.attestations)
    }
    results = [attestation.result for attestation in current.values()]
    # After a quorum has voted to close, validators that have not attested are no longer awaited. The round is `stuck`
    # if no result can reach the quorum; rounds:Commit then retries it, aborts it or marks it as disputed.
    silence_counts = len(snapshot.voted(CLOSE)) >= round_.q
    stuck = decide(round_, snapshot.attestations, silence_counts, aggregate=None).kind in (FIX, DISPUTE)
    # Attesting is due at once if all submitters have revealed or, in a retry, all trainers in `included`.
    awaited = round_.set or () if round_.included is None else round_.included
    complete = all(participant in snapshot.revealed for participant in awaited)
    if any(results.count(result) >= round_.q for result in results) or (stuck and round_.status != DISPUTED):
        yield _build_action(round_, "rounds:Commit")
    elif me not in current:
        yield _build_action(round_, "attestations:Submit", NOW if complete else PATIENCE)
    elif round_.status == DISPUTED:
        yield _build_action(round_, "attestations:Submit")  # Recompute the round, and correct the attestation if wrong.
    else:
        yield from _vote_action_unless_cast(snapshot, me, CLOSE)
    # The round may be beyond repair if it is disputed, or if this validator still cannot attest after waiting.
    if round_.status == DISPUTED or me not in current:
        yield from _vote_action_unless_cast(snapshot, me, ABORT)


def _settlement_actions(snapshot: TaskSnapshot, me: str) -> Iterator[Action]:
    """Yield the contract calls that are due from a validator so that committed rounds can be settled and paid."""
    # While a task runs, later attestations reveal scores and later commits settle rounds, so separate calls can wait.
    idle = NOW if snapshot.head.status != RUNNING else PATIENCE
    for unsettled in snapshot.unsettled:
        round_, mine = unsettled.round, unsettled.attestations.get(me)
        if me not in round_.validators:
            continue
        unopened = [
            organisation
            for organisation in snapshot.agreeing[round_.number]
            if unsettled.attestations[organisation].score_commitment is not None
            and organisation not in unsettled.openings
        ]
        if mine is None or mine.attempt != round_.attempt:
            yield _build_action(round_, "attestations:Submit")
        elif mine.score_commitment is not None and me not in unsettled.openings:
            yield _build_action(round_, "scores:Open", idle)
        elif not unopened or len(unsettled.settle_votes) >= round_.q:
            # If scores add up over the task, only the oldest unpaid round can be settled.
            if unsettled is snapshot.unsettled[0] or not snapshot.task.scoring.is_cumulative:
                yield _build_action(round_, "rounds:Settle", idle)
        elif me not in unsettled.settle_votes:
            yield _build_action(round_, "rounds:Vote", PATIENCE, kind=SETTLE, attempt=round_.attempt)


def _vote_action_unless_cast(snapshot: TaskSnapshot, me: str, kind: str) -> Iterator[Action]:
    if me not in snapshot.voted(kind):
        yield _build_action(snapshot.round, "rounds:Vote", PATIENCE, kind=kind, attempt=snapshot.round.attempt)


def _build_action(round_: Round, function: str, when: str = NOW, **vote: Any) -> Action:
    return cast(Action, {"task": round_.task, "round": round_.number, "function": function, "when": when, **vote})
