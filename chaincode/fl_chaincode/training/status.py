"""The queries tasks:Status and tasks:Todo: a task's current state, and the calls that are due from the caller.

This module reads the ledger, and pending_actions.py derives the calls. A task's `Head` names its current round and its
*unsettled* rounds, which are committed but not paid yet. *Openings* are the scores that validators have revealed, and
an *exchange* is one step of the multi-party computation in a linked analysis (vertical federated learning).
"""

from collections.abc import Iterator
from typing import NamedTuple

from fl_chaincode import lookup
from fl_chaincode.caller import Caller
from fl_chaincode.governance import declarations, privacy_budgets
from fl_chaincode.incentives import settlement
from fl_chaincode.records import (
    ABORT,
    ACTIVE,
    CLOSE,
    COMMITTED,
    RUNNING,
    SETTLE,
    WAITING,
    Declaration,
    Head,
    Model,
    Participant,
    Reveal,
    Round,
    Task,
)
from fl_chaincode.responses import Action, Exchanging, Revealed, TaskStatus, Unsettled
from fl_chaincode.state import Reader
from fl_chaincode.training import cancellation, mpc_messages, open_votes, pending_actions, repeated_analyses
from fl_chaincode.training.pending_actions import TaskSnapshot

CREATED = "created"
UNMARKED = "unmarked"


class CommonStatus(NamedTuple):
    """The part of a task's status that is the same for every caller, and the snapshot from which `actions` follow."""

    answer: TaskStatus
    snapshot: TaskSnapshot


def status(state: Reader, caller: Caller, task_id: str, form: str | None = None) -> TaskStatus:
    """Return a task's current state, and the calls that are due from the caller's organisation.

    In the form `unmarked`, the model's `revoked` stays empty, so that the query does not read the earlier models.
    """
    state.prefetch([Task.key_of(task_id), Head.key_of(task_id), Participant.key_of(caller.msp_id)])
    answer = with_actions(state, caller, common_status(state, task_id))
    if form == UNMARKED:
        return answer
    return {**answer, "model": declarations.with_revocations(state, answer["task"], answer["model"])}


def with_actions(state: Reader, caller: Caller, common: CommonStatus) -> TaskStatus:
    """Return a task's status with the calls that are due from the caller's organisation."""
    due = pending_actions.actions(common.snapshot, caller.msp_id) if _is_active(state, caller) else []
    return {**common.answer, "actions": due}


def common_status(state: Reader, task_id: str) -> CommonStatus:
    """Return the part of a task's status that does not depend on the caller, with its model as it is stored."""
    task = lookup.task(state, task_id)
    head = lookup.head(state, task_id)
    rounds = (Round.key_of(task_id, number) for number in (head.round, *head.unsettled))
    state.prefetch([Model.key_of(task_id, head.j), *rounds])
    stored = lookup.round_record(state, task_id, head.round)
    state.prefetch(_status_keys(state, task, head, stored))
    reveals = _read_revealed_updates(state, stored)
    wanted = cancellation.wanted_by(state, task, stored)
    cancelled = cancellation.is_decided(task, stored, wanted)
    exchange = mpc_messages.exchange_progress(state, task, lookup.effective_round(state, stored))
    snapshot = _read_task_snapshot(state, task, head, stored, tuple(reveals), cancelled, exchange)
    answer: TaskStatus = {
        "task": task,
        "state": _state(snapshot),
        "head": head,
        "model": lookup.model(state, task_id, head.j),
        "round": snapshot.round,
        "absent": list(snapshot.absent),
        "submitted": sorted(snapshot.submitted),
        "reveals": reveals,
        "votes": {
            kind: {str(attempt): list(voters) for attempt, voters in attempts.items()}
            for kind, attempts in snapshot.votes.items()
        },
        "attestations": dict(snapshot.attestations),
        "unsettled": list(snapshot.unsettled),
        "cancel": {"wanted_by": sorted(wanted), "decided": cancelled},
        "actions": [],
    }
    if exchange is not None:
        answer["exchange"] = exchange
    if task.series is not None and stored.status == WAITING:
        answer["renewal"] = repeated_analyses.renewal_status(state, task, lookup.maskings(state, task))
    return CommonStatus(answer, snapshot)


def _status_keys(state: Reader, task: Task, head: Head, round_: Round) -> Iterator[str]:
    """Yield the keys of the updates, attestations, cancellations and scores that tasks:Status prefetches."""
    yield from (Reveal.key_of(task.id, round_.number, participant) for participant in round_.selected)
    yield from (*lookup.update_keys(round_), *lookup.attestation_keys(round_), *cancellation.keys(task, round_))
    for number in head.unsettled:
        unsettled = lookup.round_record(state, task.id, number)
        yield from lookup.settlement_keys(unsettled)
        yield from lookup.voting_keys(unsettled, SETTLE, unsettled.attempt)


def todo(state: Reader, caller: Caller) -> list[Action]:
    """Return the contract calls that are due from the caller's organisation in all tasks, and votes it may cast."""
    if not _is_active(state, caller):
        return []
    actions: list[Action] = []
    for head in state.scan(Head):
        if head.status == RUNNING or head.unsettled:
            task = lookup.task(state, head.task)
            stored = lookup.round_record(state, task.id, head.round)
            cancelled = cancellation.is_in_force(state, task, stored)
            exchange = mpc_messages.exchange_progress(state, task, lookup.effective_round(state, stored))
            snapshot = _read_task_snapshot(
                state, task, head, stored, tuple(_read_revealed_updates(state, stored)), cancelled, exchange
            )
            actions += pending_actions.actions(snapshot, caller.msp_id)
            actions += open_votes.in_task(state, task, head, stored, caller.msp_id)
    return [*actions, *open_votes.in_consortium(state, caller.msp_id)]


def _is_active(state: Reader, caller: Caller) -> bool:
    participant = state.get(Participant, caller.msp_id)
    return participant is not None and participant.status == ACTIVE


def _state(snapshot: TaskSnapshot) -> str:
    """Return the task's status, or ``created`` instead of ``running`` while its first round has no update."""
    head = snapshot.head
    fresh = head.status == RUNNING and head.round == 1 and not snapshot.submitted
    return CREATED if fresh else head.status


def _read_task_snapshot(
    state: Reader,
    task: Task,
    head: Head,
    stored: Round,
    revealed: tuple[str, ...],
    cancelled: bool,
    exchange: Exchanging | None,
) -> TaskSnapshot:
    submitted = lookup.submitters(state, stored)
    round_ = stored.effective(submitted)
    # No trainer is absent if the task does not require joining (`task.joined` is false), or has ended.
    present = task.trainers if not task.joined or head.status != RUNNING else lookup.joined_trainers(state, task)
    absent = tuple(trainer for trainer in task.trainers if trainer not in present)
    unpaid = [lookup.round_record(state, task.id, number) for number in head.unsettled]
    return TaskSnapshot(
        task=task,
        head=head,
        round=round_,
        submitted=submitted,
        revealed=revealed,
        votes=_voters_by_kind_and_attempt(state, round_),
        attestations=lookup.attestations(state, round_),
        unsettled=tuple(_read_unsettled_round(state, committed) for committed in unpaid),
        agreeing={committed.number: _agreeing_scorers(state, committed) for committed in unpaid},
        ending=cancelled or head.stopped is not None,
        absent=absent,
        barred=_barred_trainers(state, task, round_),
        behind=() if exchange is None else exchange.missing,
    )


def _barred_trainers(state: Reader, task: Task, round_: Round) -> tuple[str, ...]:
    """Return the selected trainers that cannot submit, as their data is revoked or their privacy budget spent."""
    keys = [(participant, task.purpose or "", number) for participant, number in sorted(round_.declarations.items())]
    revoked = [
        declaration.participant
        for declaration in state.get_many(Declaration, keys)
        if declaration is not None and declaration.revoked
    ]
    payers = privacy_budgets.payers(state, task, round_.selected, round_.j)
    return (*revoked, *(trainer for trainer in round_.selected if trainer not in payers))


def _read_revealed_updates(state: Reader, round_: Round) -> dict[str, Revealed]:
    reveals = state.get_many(Reveal, [(round_.task, round_.number, participant) for participant in round_.selected])
    return {
        reveal.participant: Revealed(reveal.digest, reveal.size, reveal.num_examples)
        for reveal in reveals
        if reveal is not None
    }


def _voters_by_kind_and_attempt(state: Reader, round_: Round) -> dict[str, dict[int, list[str]]]:
    """Return the voters of a round's current attempt. A validator can vote in any attempt, so a scan has no bound."""
    kinds = (ABORT, CLOSE, SETTLE) if round_.status == COMMITTED else (ABORT, CLOSE)
    state.prefetch(key for kind in kinds for key in lookup.voting_keys(round_, kind, round_.attempt))
    voters = {kind: lookup.voters(state, round_, kind, round_.attempt) for kind in kinds}
    return {kind: {round_.attempt: list(names)} for kind, names in voters.items() if names}


def _read_unsettled_round(state: Reader, round_: Round) -> Unsettled:
    return Unsettled(
        round=round_,
        attestations=lookup.attestations(state, round_),
        openings=lookup.openings(state, round_),
        settle_votes=lookup.voters(state, round_, SETTLE, round_.attempt),
    )


def _agreeing_scorers(state: Reader, round_: Round) -> tuple[str, ...]:
    """Return the validators that attested a round's committed result and committed to scores, sorted."""
    evidence = settlement.gather_evidence(state, round_)
    return tuple(sorted((*evidence.openings, *evidence.unopened)))
