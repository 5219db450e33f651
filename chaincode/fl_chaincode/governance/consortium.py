"""The consortium: initialise and read the list of organisations that vote on joint decisions."""

from collections.abc import Sequence

from fl_chaincode import access
from fl_chaincode.args import MSP_ID
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import Closure, Consortium
from fl_chaincode.state import Reader, Writer


def init(state: Writer, caller: Caller, configured: Sequence[str]) -> Consortium:
    """Write the consortium once, from the list that each operator configured at its own chaincode process.

    Peers with different lists endorse different writes, so as many as the endorsement policy requires must agree.
    """
    wanted = Consortium(tuple(sorted(configured)))
    distinct = len(frozenset(configured)) == len(configured)
    if not configured or not distinct or not all(MSP_ID.fullmatch(name) for name in configured):
        raise FLError("FL-CONSORTIUM-UNCONFIGURED", "this chaincode process has no valid list of organisations")
    access.check_member(wanted, caller.msp_id)
    stored = state.get(Consortium)
    if stored is None:
        state.put(wanted)
        return wanted
    if stored.changes == 0 and stored != wanted:  # after a change, the configured lists no longer apply
        raise FLError("FL-CONFLICT", "the consortium was written from another list")
    return stored


def is_counted(state: Writer, members: Consortium, votes: Sequence[str], voter: str) -> bool:
    """Return whether a member's vote has an effect: it is new, or the earlier `votes` have become a majority."""
    return voter not in votes or (members.is_majority(votes) and state.has_level(1))


def is_closed(state: Writer) -> bool:
    """Return whether the consortium has voted to be closed, so that only a majority gives an organisation rights."""
    return state.has_level(3) and state.get(Closure) is not None


def read(state: Reader) -> Consortium:
    """Return the members of the consortium."""
    return access.consortium(state)
