"""Validator elections: a quorum of a task's validators can replace the validators and the quorum from the next round.

A round keeps the validators and the quorum that it was opened with. Each vote names the term, the number of changes so
far, so that an old vote cannot count after a change. A validator that leaves the consortium stays in running tasks
until their validators vote it out.
"""

from dataclasses import dataclass

from fl_chaincode import access, args, lookup, responses
from fl_chaincode.args import Fields
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import ACTIVE, RUNNING, Consortium, Election, Participant, Round
from fl_chaincode.state import KeyReader, Reader, Writer


@dataclass(frozen=True)
class Electorate:
    """A round's validators, their quorum `q`, and how often either has changed in the task (`term`)."""

    validators: tuple[str, ...]
    q: int
    term: int


@dataclass(frozen=True)
class ElectionClaim:
    """The second argument of validators:Vote, the proposed validators and quorum: ``{"term","validators":[msp],"q"}``.

    `term` is how often they have changed so far. A vote with another number is rejected as out of date.
    """

    term: int
    validators: tuple[str, ...]
    q: int


def election_claim(what: str, text: str) -> ElectionClaim:
    """Decode the JSON argument of a vote for a task's next validators and quorum."""
    with Fields.of(what, text) as fields:
        return ElectionClaim(
            term=fields.integer("term", 0, args.MAX_NUMBER),
            validators=fields.sorted_unique("validators", args.msp_id, low=1),
            q=fields.integer("q", 1),
        )


def vote(state: Writer, caller: Caller, task_id: str, claim: ElectionClaim) -> Election:
    """Vote for the next rounds' validators, replacing an earlier vote. Naming the current ones retracts it."""
    round_ = _current_round(state, task_id)
    if caller.msp_id not in round_.validators:
        raise FLError("FL-VALIDATOR-OUTSIDE", f"{caller.msp_id} is not a validator of round {round_.number}")
    if claim.term != round_.term:
        raise FLError("FL-ELECTION-TERM", f"the validators of task {task_id} are in term {round_.term}")
    check_quorum(claim.validators, claim.q)
    members = access.consortium(state)
    for validator in claim.validators:
        access.check_member(members, validator)
        access.check_active(state, validator)
    election = Election(task_id, claim.term, caller.msp_id, claim.validators, claim.q)
    if state.get(Election, task_id, claim.term, caller.msp_id) != election:
        state.put(election)
    return election


def check_quorum(validators: tuple[str, ...], q: int) -> None:
    """Reject a quorum `q` that is not a majority of the validators, or that exceeds their number."""
    if not len(validators) // 2 < q <= len(validators):
        raise FLError("FL-TASK-QUORUM", f"q = {q} is not a majority of {len(validators)} validators")


def next_electorate(state: KeyReader, ended: Round) -> Electorate:
    """Return the next round's validators and quorum: those that a quorum has voted for, or else the current ones.

    An elected set does not take over while one of its organisations is inactive or no longer in the consortium, so that
    an election cannot stall the task.
    """
    present = Electorate(ended.validators, ended.q, ended.term)
    votes = _read_election_votes(state, ended)
    for leader in votes:  # Try each vote as the proposal. A quorum is a majority, so at most one proposal has one.
        same = [vote for vote in votes if (vote.validators, vote.q) == (leader.validators, leader.q)]
        if len(same) >= ended.q and (leader.validators, leader.q) != (present.validators, present.q):
            return (
                Electorate(leader.validators, leader.q, ended.term + 1) if _are_all_eligible(state, leader) else present
            )
    return present


def proposed_changes(state: KeyReader, round_: Round) -> list[Election]:
    """Return the election votes that propose to change a round's validators or quorum."""
    present = (round_.validators, round_.q)
    return [vote for vote in _read_election_votes(state, round_) if (vote.validators, vote.q) != present]


def _are_all_eligible(state: KeyReader, election: Election) -> bool:
    """Return whether all proposed validators are active participants and members of the consortium."""
    members = state.get(Consortium)
    participants = state.get_many(Participant, [(validator,) for validator in election.validators])
    return members is not None and all(
        participant is not None and participant.status == ACTIVE and participant.msp_id in members.organisations
        for participant in participants
    )


def _read_election_votes(state: KeyReader, round_: Round) -> list[Election]:
    """Return the votes of a round's validators on who validates next; votes from before the last change are omitted."""
    keys = [(round_.task, round_.term, validator) for validator in round_.validators]
    return [election for election in state.get_many(Election, keys) if election is not None]


def _current_round(state: KeyReader, task_id: str) -> Round:
    head = lookup.head(state, task_id)
    if head.status != RUNNING:
        raise FLError("FL-TASK-ENDED", f"task {task_id} is {head.status}")
    return lookup.round_record(state, task_id, head.round)


def read(state: Reader, task_id: str) -> responses.Electorate:
    """Return a task's current validators and quorum, and each validator's latest vote on who validates next."""
    round_ = lookup.round_record(state, task_id, lookup.head(state, task_id).round)
    return responses.Electorate(
        task_id, round_.term, round_.validators, round_.q, tuple(_read_election_votes(state, round_))
    )
