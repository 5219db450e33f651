"""Participant registry: register, update, suspend and withdraw an organisation, identified by the caller's MSP ID."""

from dataclasses import dataclass, replace

from fl_chaincode import access
from fl_chaincode.args import Fields, identifier, line
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import ACTIVE, ADMIT, SUSPENDED, WITHDRAWN, Motion, Participant
from fl_chaincode.state import KeyReader, Reader, Writer

ORGANISATION, CONSORTIUM = "organisation", "consortium"  # who has suspended a participant


@dataclass(frozen=True)
class Profile:
    """The argument of participants:Register: ``{"name","description"?,"contact"?,"admission"?}``.

    `admission` is the request_id of the motion, a vote of the consortium's members, that has admitted the organisation.
    """

    name: str
    description: str
    contact: str | None
    admission: str | None = None


def profile(what: str, text: str) -> Profile:
    """Decode the JSON argument with which an organisation registers: name, description, contact and admission."""
    with Fields.of(what, text) as fields:
        return Profile(
            name=fields.take("name", line(100, shortest=1)),
            description=fields.take("description", line(1000)) if "description" in fields else "",
            contact=fields.take("contact", line(200)) if "contact" in fields else None,
            admission=fields.take("admission", identifier) if "admission" in fields else None,
        )


@dataclass(frozen=True)
class ProfileChange:
    """The argument of participants:Update: ``{"name"?,"description"?,"contact"?}``; what is left out stays."""

    name: str | None
    description: str | None
    contact: str | None


def profile_change(what: str, text: str) -> ProfileChange:
    """Decode the JSON argument that changes an organisation's name, description or contact."""
    with Fields.of(what, text) as fields:
        return ProfileChange(
            name=fields.take("name", line(100, shortest=1)) if "name" in fields else None,
            description=fields.take("description", line(1000)) if "description" in fields else None,
            contact=fields.take("contact", line(200)) if "contact" in fields else None,
        )


def register(state: Writer, caller: Caller, profile: Profile) -> Participant:
    """Register the caller's organisation, or replace its profile without changing its status.

    An omitted contact is kept, because programs register at every start and know only the name. An organisation that
    registers for the first time becomes a member of the consortium if it names the motion that has admitted it.
    """
    stored = state.get(Participant, caller.msp_id)
    if stored is None and profile.admission is not None:
        _add_admitted_member(state, caller.msp_id, profile.admission)
    participant = Participant(
        msp_id=caller.msp_id,
        name=profile.name,
        description=profile.description,
        roles=caller.roles,
        status=stored.status if stored else ACTIVE,
        suspended_by=stored.suspended_by if stored else None,
        contact=_contact(profile.contact, stored),
    )
    return _put_if_changed(state, stored, participant)


def _add_admitted_member(state: Writer, organisation: str, request_id: str) -> None:
    """Make an admitted organisation a voting member, unless it has no peer and uses another's (`motion.operator`)."""
    motion = state.get(Motion, request_id)
    if motion is None or not motion.carried or (motion.kind, motion.subject) != (ADMIT, organisation):
        raise FLError("FL-MOTION-VOID", f"no majority has admitted {organisation} by the motion {request_id}")
    members = access.consortium(state)
    if organisation not in members.organisations and motion.operator is None:
        state.put(members.changed((*members.organisations, organisation)))


def update(state: Writer, caller: Caller, change: ProfileChange) -> Participant:
    """Change parts of the caller's profile, and record the roles of the certificate that does so."""
    stored = _read_unless_withdrawn(state, caller.msp_id)
    changed = replace(
        stored,
        name=stored.name if change.name is None else change.name,
        description=stored.description if change.description is None else change.description,
        roles=caller.roles,
        contact=_contact(change.contact, stored),
    )
    return _put_if_changed(state, stored, changed)


def _contact(contact: str | None, stored: Participant | None) -> str | None:
    """Return the contact details to store for a participant: None keeps the stored ones, and "" removes them."""
    if contact is None:
        return stored.contact if stored else None
    return contact or None


def suspend(state: Writer, caller: Caller) -> Participant:
    """Suspend the caller's own organisation, for example after it has lost a key. It can reinstate itself."""
    stored = _read_unless_withdrawn(state, caller.msp_id)
    if stored.status == SUSPENDED:
        return stored
    return _put_if_changed(state, stored, replace(stored, status=SUSPENDED, suspended_by=ORGANISATION))


def reinstate(state: Writer, caller: Caller) -> Participant:
    """Reactivate the caller's own organisation after it has suspended itself."""
    stored = _read_unless_withdrawn(state, caller.msp_id)
    if stored.suspended_by == CONSORTIUM:
        raise FLError("FL-PARTICIPANT-STATUS", f"{caller.msp_id} was suspended by the consortium, which reinstates it")
    return _put_if_changed(state, stored, replace(stored, status=ACTIVE, suspended_by=None))


def withdraw(state: Writer, caller: Caller) -> Participant:
    """Permanently withdraw the caller's own organisation; its past records and its tokens remain."""
    stored = read(state, caller.msp_id)
    return _put_if_changed(state, stored, replace(stored, status=WITHDRAWN, suspended_by=None))


def suspend_by_majority(state: Writer, organisation: str) -> None:
    """Suspend an organisation because the consortium's majority has voted for it."""
    stored = _read_unless_withdrawn(state, organisation)
    if stored.suspended_by == CONSORTIUM:
        raise FLError("FL-MOTION-VOID", f"{organisation} is suspended by the consortium already")
    state.put(replace(stored, status=SUSPENDED, suspended_by=CONSORTIUM))


def dismiss_by_majority(state: Writer, organisation: str) -> None:
    """Suspend an organisation that was voted out of the channel, unless it is unregistered or has withdrawn."""
    stored = state.get(Participant, organisation)
    if stored is not None and stored.status != WITHDRAWN and stored.suspended_by != CONSORTIUM:
        state.put(replace(stored, status=SUSPENDED, suspended_by=CONSORTIUM))


def reinstate_by_majority(state: Writer, organisation: str) -> None:
    """Make a suspended organisation active again because the consortium's majority has voted for it."""
    stored = _read_unless_withdrawn(state, organisation)
    if stored.status != SUSPENDED:
        raise FLError("FL-MOTION-VOID", f"{organisation} is not suspended")
    state.put(replace(stored, status=ACTIVE, suspended_by=None))


def _read_unless_withdrawn(state: KeyReader, organisation: str) -> Participant:
    stored = read(state, organisation)
    if stored.status == WITHDRAWN:
        raise FLError("FL-PARTICIPANT-STATUS", f"{organisation} has withdrawn, which is final")
    return stored


def _put_if_changed(state: Writer, stored: Participant | None, participant: Participant) -> Participant:
    if participant != stored:
        state.put(participant)
    return participant


def read(state: KeyReader, organisation: str) -> Participant:
    """Return an organisation's participant record, with its profile and status."""
    stored = state.get(Participant, organisation)
    if stored is None:
        raise FLError("FL-PARTICIPANT-UNKNOWN", f"{organisation} is not registered")
    return stored


def list_all(state: Reader) -> list[Participant]:
    """Return all participants, in the order of their ids."""
    return list(state.scan(Participant))
