"""Abort a round (rounds:Abort), so that the next round tries again to compute the same model.

A trainer *misses* a round if its update never arrives or cannot be fetched, and is *refused* if its update is invalid.
Both kinds come last when the next round selects its trainers (`moved`). `Round.q` is the validators' quorum, and
`Round.attempt` numbers their tries to agree on a result. `Round.set` lists the trainers that submitted a commitment in
time; each must then *reveal* its update's digest. An *attestation* is a validator's result of recomputing the round.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType

from fl_chaincode import access, lookup
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.incentives import settlement
from fl_chaincode.records import ABORT, ABORTED, COMMITTED, OPEN, RUNNING, WAITING, Cancellation, Reveal, Round, Vote
from fl_chaincode.state import KeyReader, Reader, Writer
from fl_chaincode.training import cancellation, next_round, selection
from fl_chaincode.training.quorum import current_attestations, fetched_by_quorum

NOW = "now"


def abort(state: Writer, caller: Caller, task_id: str, number: int, when: str | None = None) -> Round:
    """Abort a round if a quorum of its validators has voted to abort its current attempt.

    No votes are needed if the task is about to end and nobody has submitted to the round: nothing is lost then. With
    `when` set to "now", the creator of a task that it has cancelled needs none either, while the round still takes
    updates: no file has left its trainer yet, so the creator gets nothing unpaid.
    """
    stored = lookup.round_record(state, task_id, number)
    if stored.status == ABORTED:
        return stored
    if stored.status == COMMITTED:
        raise FLError("FL-ROUND-FINAL", f"round {number} is committed")
    round_ = lookup.effective_round(state, stored)
    votes = lookup.votes(state, round_, ABORT, round_.attempt)
    if len(votes) >= round_.q and round_.status != WAITING:
        return rerun(state, round_, missed(state, round_), blamed_by_quorum(round_, votes))
    if when == NOW and round_.status == OPEN and _may_end_now(state, caller, task_id):
        return rerun(state, round_, ())
    if lookup.submitters(state, stored) or not _is_task_ending(state, round_):
        lookup.started_round(state, task_id, number)  # It raises the clearer error if the task has not started.
        raise FLError("FL-ROUND-VOTES", f"{len(votes)} of {round_.q} votes to abort attempt {round_.attempt}")
    return rerun(state, round_, ())


def _may_end_now(state: Writer, caller: Caller, task_id: str) -> bool:
    """Return whether the caller has created the task, and has cancelled it."""
    if caller.msp_id != lookup.task(state, task_id).sponsor:
        return False
    access.check_role(caller, "coordinator")
    return state.get(Cancellation, task_id, caller.msp_id) is not None and state.has_level(5)


def awaited(state: Reader, task_id: str, number: int) -> list[str]:
    """Return the trainers without which an open round cannot go on, because aborting and repeating it would not help.

    The list is empty if enough trainers have submitted, or if the repeated round would have other validators,
    trainers or `declarations` (trainers' statements of what data they have). Votes to close and abort can help then.
    """
    stored = lookup.round_record(state, task_id, number)
    head, submitted = lookup.head(state, task_id), lookup.submitters(state, stored)
    if stored.status != OPEN or head.status != RUNNING or len(stored.usable(submitted)) >= stored.min_updates:
        return []
    task = lookup.task(state, task_id)
    absent = missed(state, stored)
    # Simulate the abort, without writing anything, to see which round would follow.
    ended = replace(stored, status=ABORTED, missed=absent)
    next_record = next_round.next_round_or_head(state, task, head, ended, selection.move_to_end(stored.moved, absent))
    if not isinstance(next_record, Round) or _participants_key(next_record) != _participants_key(stored):
        return []
    if len(stored.selected) < stored.min_updates:  # The round needs trainers that it could not select.
        return [trainer for trainer in task.trainers if trainer not in stored.selected]
    return sorted(absent)


def _participants_key(round_: Round) -> tuple[int, frozenset[str], dict[str, int]]:
    """Return what a repeated round can change: the validators (numbered by `term`), trainers and data declarations."""
    return round_.term, frozenset(round_.selected), dict(round_.declarations)


def rerun(
    state: Writer, round_: Round, missed: tuple[str, ...], refused: Mapping[str, str] = MappingProxyType({})
) -> Round:
    """Record a round as aborted, then end the task or repeat the round with the failed trainers selected last."""
    invalid = {participant: code for participant, code in refused.items() if participant not in missed}
    aborted = replace(round_, status=ABORTED, missed=missed, refused=invalid)
    state.put(aborted)
    task = lookup.task(state, round_.task)
    moved = selection.move_to_end(round_.moved, (*missed, *selection.invalid_senders(invalid)))
    head = next_round.open_next_or_end(state, task, lookup.head(state, task.id), aborted, moved)
    state.put(head)
    if head.status != RUNNING:
        settlement.pay(state, task, head)
    return aborted


def blamed_by_quorum(round_: Round, votes: Sequence[Vote]) -> dict[str, str]:
    """Return the trainers whose updates a quorum of abort votes calls invalid, each with the agreed error code.

    A round with too few valid updates cannot be attested, so only the votes can say which updates were invalid.
    """
    accusations = [(participant, code) for vote in votes for participant, code in vote.refused.items()]
    revealed_by = round_.set or ()  # Only a trainer that has submitted can be blamed.
    return {
        participant: code
        for participant, code in sorted(frozenset(accusations))
        if participant in revealed_by and accusations.count((participant, code)) >= round_.q
    }


def _is_task_ending(state: KeyReader, round_: Round) -> bool:
    """Return whether a round's task is to end with it, because of early stopping or a cancellation."""
    if lookup.head(state, round_.task).stopped is not None:
        return True
    return cancellation.is_in_force(state, lookup.task(state, round_.task), round_)


def missed(state: KeyReader, round_: Round) -> tuple[str, ...]:
    """Return a round's trainers that did not submit or reveal an update, or whose update could not be fetched.

    As in rounds:Commit, an update counts as fetched if a quorum of the current attempt's attestations lists it. If
    fewer validators than the quorum have attested, no trainer is blamed for an update that was not fetched.
    """
    if round_.status == OPEN:
        submitted = lookup.submitters(state, round_)
        return tuple(participant for participant in round_.selected if participant not in submitted)
    digests = revealed_digests(state, round_)
    # `included` is set here only if a second attempt has limited the round to the updates that a quorum could fetch.
    arrived = tuple(digests) if round_.included is None else round_.included
    attestations = current_attestations(round_, lookup.attestations(state, round_))
    if len(attestations) >= round_.q:
        fetched = fetched_by_quorum(round_, digests, attestations)
        arrived = tuple(participant for participant in arrived if participant in fetched)
    return tuple(participant for participant in round_.selected if participant not in arrived)


def revealed_digests(state: KeyReader, round_: Round) -> dict[str, str]:
    """Return the digests that the round's participants have revealed."""
    reveals = state.get_many(Reveal, [(round_.task, round_.number, participant) for participant in round_.set or ()])
    return {reveal.participant: reveal.digest for reveal in reveals if reveal is not None}
