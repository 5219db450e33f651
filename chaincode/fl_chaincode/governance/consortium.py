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
    wanted = _founders(configured)
    access.check_member(wanted, caller.msp_id)
    stored = state.get(Consortium)
    if stored is None:
        state.put(wanted)
        return wanted
    if stored.changes == 0 and stored != wanted:  # after a change, the configured lists no longer apply
        raise FLError("FL-CONFLICT", "the consortium was written from another list")
    return stored


def _founders(configured: Sequence[str]) -> Consortium:
    distinct = len(frozenset(configured)) == len(configured)
    if not configured or not distinct or not all(MSP_ID.fullmatch(name) for name in configured):
        raise FLError("FL-CONSORTIUM-UNCONFIGURED", "this chaincode process has no valid list of organisations")
    return Consortium(tuple(sorted(configured)))


def is_counted(state: Writer, members: Consortium, votes: Sequence[str], voter: str) -> bool:
    """Return whether a member's vote has an effect: it is new, or the earlier `votes` have become a majority."""
    return voter not in votes or (members.is_majority(votes) and state.has_level(1))


def is_closed(state: Writer) -> bool:
    """Return whether only a majority gives an organisation rights. Before level 5, that needed a vote."""
    return has_voted_to_close(state) or state.has_level(5)


def has_voted_to_close(state: Writer) -> bool:
    """Return whether a motion to close the consortium has been carried."""
    return state.has_level(3) and state.get(Closure) is not None


def members_or_founders(state: Writer, configured: Sequence[str]) -> Sequence[str]:
    """Return the consortium's members; before consortium:Init, those that it is configured to write."""
    stored = state.get(Consortium)
    return _founders(configured).organisations if stored is None else stored.organisations


def read(state: Reader) -> Consortium:
    """Return the members of the consortium."""
    return access.consortium(state)
