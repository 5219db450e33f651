"""Market disputes: the consortium's majority vote on an order or offer whose buyer and seller disagree.

Each vote is a separate record, so votes never conflict, and a member may vote for more than one outcome. The first
outcome that has a majority and is carried out is final. `kind` is "order" or "offer", and `owner` is the organisation
whose tokens are locked: an order's buyer or an offer's seller.
"""

from fl_chaincode import access
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import Ballot
from fl_chaincode.state import KeyReader


def ballot(state: KeyReader, caller: Caller, kind: str, owner: str, request_id: str, outcome: str) -> Ballot:
    """Build, but do not store, a consortium member's vote on the outcome of a disputed order or offer."""
    access.check_member(access.consortium(state), caller.msp_id)
    return Ballot(kind, owner, request_id, outcome, caller.msp_id)


def was_cast(state: KeyReader, ballot: Ballot) -> bool:
    """Return whether the ledger already holds `ballot`, a member's vote for one outcome of a market dispute."""
    return (
        state.get(Ballot, ballot.kind, ballot.owner, ballot.request_id, ballot.outcome, ballot.organisation) is not None
    )


def check_majority(state: KeyReader, kind: str, owner: str, request_id: str, outcome: str) -> None:
    """Reject an outcome for which a majority of the current consortium has not voted."""
    members = access.consortium(state)
    keys = [(kind, owner, request_id, outcome, organisation) for organisation in members.organisations]
    votes = sum(1 for ballot in state.get_many(Ballot, keys) if ballot is not None)
    if votes < members.majority:
        raise FLError("FL-MARKET-VOTES", f"{votes} of {members.majority} votes to {outcome} the {kind} {request_id}")
