"""Vote on, seal and read rounds. Their other transitions are in commit.py, abort.py and settlement.py.

A round is *sealed* when it takes no more updates: once all selected trainers have submitted, or by rounds:Seal after a
quorum `q` has voted to close it. A vote is for one *attempt*: 0 while the round is open, 1 once it is sealed, and 2 if
validators retry because they fetched different updates. A vote to settle ends the wait for scores before payment.
"""

from collections.abc import Mapping
from types import MappingProxyType

from fl_chaincode import args, lookup
from fl_chaincode.args import Fields
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import ABORT, ABORTED, CLOSE, OPEN, Round, Vote
from fl_chaincode.state import Reader, Writer


def vote_reason(what: str, text: str) -> dict[str, str]:
    """Decode the invalid updates that a vote to abort names, with their error codes: ``{"refused":{msp:code}}``."""
    with Fields.of(what, text) as fields:
        return fields.mapping("refused", args.msp_id, args.code)


def vote(
    state: Writer,
    caller: Caller,
    task_id: str,
    number: int,
    kind: str,
    attempt: int,
    refused: Mapping[str, str] = MappingProxyType({}),
) -> Vote:
    """Vote, as a validator, to close, abort or settle a round; a vote to abort can name invalid updates.

    It reads nothing that other validators' votes write, so these never conflict. A vote for a round or an attempt that
    does not exist yet counts as soon as it does. Votes of those that no longer validate the round are not counted.
    """
    if refused and kind != ABORT:
        raise FLError("FL-ARGUMENT-INVALID", "only a vote to abort names refused updates")
    if caller.msp_id not in lookup.task(state, task_id).validators:
        round_ = state.get(Round, task_id, number)  # The caller may have been elected since the task was created.
        if round_ is None or caller.msp_id not in round_.validators:
            raise FLError("FL-VALIDATOR-OUTSIDE", f"{caller.msp_id} is not a validator of round {number}")
    ballot = Vote(task_id, number, kind, attempt, caller.msp_id, dict(refused))
    if not state.has_level(1) or state.get(Vote, task_id, number, kind, attempt, caller.msp_id) != ballot:
        state.put(ballot)
    return ballot


def seal(state: Writer, _caller: Caller, task_id: str, number: int) -> Round:
    """Close a round to further updates after a quorum of its validators has voted to close it."""
    stored = lookup.started_round(state, task_id, number)
    if stored.status == ABORTED:
        raise FLError("FL-ROUND-FINAL", f"round {number} is aborted")
    submitted = lookup.submitters(state, stored)
    round_ = stored.effective(submitted)
    if round_.status != OPEN:
        return round_
    votes = len(lookup.voters(state, round_, CLOSE, round_.attempt))
    if votes < round_.q:
        raise FLError("FL-ROUND-VOTES", f"{votes} of {round_.q} votes to close round {number}")
    usable = round_.usable(submitted)
    if len(usable) < round_.min_updates:
        raise FLError("FL-ROUND-MIN-UPDATES", f"{len(usable)} of {round_.min_updates} updates are in")
    sealed = round_.sealed(submitted)
    state.put(sealed)
    return sealed


def read(state: Reader, task_id: str, number: int) -> Round:
    """Return a round; its status counts as sealed as soon as every selected participant has submitted."""
    return lookup.effective_round(state, lookup.round_record(state, task_id, number))


def list_task(state: Reader, task_id: str) -> list[Round]:
    """Return all rounds of a task; a round counts as sealed once every selected participant has submitted."""
    lookup.task(state, task_id)
    return [lookup.effective_round(state, round_) for round_ in state.scan(Round, task_id)]
