"""Access control: check the caller's certificate and roles, and its organisation's status on the ledger.

A revoked certificate is accepted until every peer has the revocation list, so the organisation's status on the ledger
is checked as well.
"""

from fl_chaincode.args import MSP_ID, quote_safely
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import ACTIVE, CONSORTIUM, SUSPENDED, WITHDRAWN, Consortium, Dismissal, Outsider, Participant
from fl_chaincode.state import KeyReader, Writer


def check_certificate(caller: Caller) -> None:
    """Reject a caller that may never write: it is neither client nor admin, or its MSP ID cannot be part of a key."""
    if not MSP_ID.fullmatch(caller.msp_id):
        raise FLError("FL-CALLER-INVALID", f"the MSP id {quote_safely(caller.msp_id)} cannot be part of a key")
    if caller.role not in ("client", "admin"):
        raise FLError("FL-CALLER-INVALID", "only client and admin certificates write")


def check_role(caller: Caller, role: str) -> None:
    """Reject a caller whose certificate lacks this role in its attribute fl.roles."""
    if role not in caller.roles:
        raise FLError("FL-CALLER-ROLE", f"this needs a certificate with {role} in its attribute fl.roles")


def check_active(state: KeyReader, organisation: str) -> None:
    """Read an organisation's participant record, and reject it if it is unregistered, suspended or withdrawn."""
    require_active(state, organisation, state.get(Participant, organisation))


def require_active(state: KeyReader, organisation: str, participant: Participant | None) -> None:
    """Reject an organisation whose participant record, already read, is missing or not active."""
    if participant is None:
        raise FLError("FL-PARTICIPANT-UNKNOWN", f"{organisation} is not registered")
    if participant.status != ACTIVE:
        is_outside = state.get(Outsider, organisation) is not None
        cause = ", because the consortium is closed and no majority has added it" if is_outside else ""
        raise FLError("FL-PARTICIPANT-INACTIVE", f"{organisation} is {participant.status}{cause}")


def has_withdrawn(state: Writer, organisation: str) -> bool:
    """Return whether an organisation has withdrawn, under rules by which that is a vote for its removal."""
    participant = state.get(Participant, organisation)
    return participant is not None and participant.status == WITHDRAWN and state.has_level(2)


def check_owner(state: Writer, organisation: str) -> None:
    """Reject an organisation that may not spend its tokens, because it is unregistered or suspended.

    One that has withdrawn, was dismissed or is outside a closed consortium may, unless a majority has suspended it too:
    it keeps what it earned, and rounds in which it took part may still pay it.
    """
    participant = state.get(Participant, organisation)
    if participant is None or (participant.status == SUSPENDED and not _keeps_tokens(state, participant)):
        require_active(state, organisation, participant)
    elif is_frozen(state, participant):
        raise FLError("FL-TOKEN-FROZEN", f"{organisation} has withdrawn, but the consortium has frozen its tokens")


def is_frozen(state: Writer, participant: Participant) -> bool:
    """Return whether a majority has frozen an organisation's tokens, by suspending it."""
    return participant.suspended_by == CONSORTIUM and not _keeps_tokens(state, participant)


def is_outsider(state: Writer, participant: Participant) -> bool:
    """Return whether an organisation is suspended only because the consortium is closed."""
    can_be = participant.suspended_by == CONSORTIUM and state.has_level(3)
    return can_be and state.get(Outsider, participant.msp_id) is not None


def _keeps_tokens(state: Writer, participant: Participant) -> bool:
    return _is_only_dismissed(state, participant) or is_outsider(state, participant)


def _is_only_dismissed(state: Writer, participant: Participant) -> bool:
    can_be = participant.suspended_by == CONSORTIUM and state.has_level(1)
    return can_be and state.get(Dismissal, participant.msp_id) is not None


def consortium(state: KeyReader) -> Consortium:
    """Return the ledger's record of the consortium's members; raise `FLError` if it is not written yet."""
    stored = state.get(Consortium)
    if stored is None:
        raise FLError("FL-CONSORTIUM-UNKNOWN", "the consortium is not written yet")
    return stored


def check_member(members: Consortium, organisation: str) -> None:
    """Reject an organisation that is not a member of the consortium."""
    if organisation not in members.organisations:
        raise FLError("FL-CONSORTIUM-OUTSIDE", f"{organisation} is not in the consortium")
