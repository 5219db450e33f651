"""Motions: the consortium's majority votes on its members, on participants, and on cancelling a stuck task.

Each motion has a request_id, and is *carried*, once, by the vote that completes the majority. A vote counts while its
organisation is in the consortium, and can be retracted until the motion is carried. A vote against a motion only
removes it from the voter's to-do list, and cannot block it.

``add`` and ``remove`` change the consortium. ``admit``, ``dismiss`` and ``orderers`` concern Fabric's channel, which
the contract cannot change: they collect the administrators' signatures for the channel's configuration update.

``close`` ends the rights of organisations that registered while the consortium was open, as it was before level 5 until
this motion. A writing function cannot list them, so the motion names them.

A withdrawal is a vote to remove all members that have withdrawn, and for nothing else.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace

from fl_chaincode import access, args
from fl_chaincode.args import Fields
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.governance import consortium, participants, tallies
from fl_chaincode.member_records import usual_request_id
from fl_chaincode.records import (
    ADD,
    ADMIT,
    CANCEL,
    CLOSE_CONSORTIUM,
    CONSORTIUM,
    DISMISS,
    MOTIONS,
    ON_THE_CHANNEL,
    REINSTATE,
    REMOVE,
    SUSPEND,
    Closure,
    Consortium,
    Motion,
    Participant,
)
from fl_chaincode.state import Reader, Writer
from fl_chaincode.training import cancellation

MIN_MEMBERS = 2  # A single member would decide everything.
MAX_OWN_CHANGES = 10  # So often can a member change its vote on one motion against itself, or after it withdrew.
_AGAINST_SUBJECT = (SUSPEND, REMOVE, DISMISS)
_MAX_ATTACHMENT = 4096  # characters of an attachment, and of a signature with its certificate


@dataclass(frozen=True)
class MotionOrder:
    """The argument of consortium:Vote: the motion that the caller votes for.

    ``{"request_id","kind":"add|remove|suspend|reinstate|cancel|admit|dismiss|orderers|close","subject"}``

    `subject` is an organisation, or for ``cancel`` a task. A vote to admit an organisation to the channel, to dismiss
    it, or to change its orderers may have two more fields. ``"attachment"`` holds details such as the organisation's
    request to join, and must be the same in all votes. ``"signature"`` is the voter's administrator's signature on the
    channel configuration update. A guest has no peer, and gets no vote by its admission; ``"operator"`` names the
    member whose peer it uses.

    A vote to ``close`` has the subject ``consortium``. Its ``"attachment"``, if any, has the MSP IDs of the registered
    organisations that lose their rights, separated by spaces.
    """

    request_id: str
    kind: str
    subject: str
    attachment: str | None = None
    signature: str | None = None
    operator: str | None = None


def motion_order(what: str, text: str) -> MotionOrder:
    """Decode the JSON argument of a vote for a consortium motion, such as admitting or removing a member."""
    with Fields.of(what, text) as fields:
        kind = fields.take("kind", args.one_of(*MOTIONS))
        changes_channel = kind in ON_THE_CHANNEL
        order = MotionOrder(
            request_id=fields.take("request_id", args.identifier),
            kind=kind,
            subject=fields.take("subject", args.identifier if kind == CANCEL else args.msp_id),
            attachment=fields.take("attachment", args.text(_MAX_ATTACHMENT))
            if (changes_channel or kind == CLOSE_CONSORTIUM) and "attachment" in fields
            else None,
            signature=fields.take("signature", args.text(_MAX_ATTACHMENT))
            if changes_channel and "signature" in fields
            else None,
            operator=fields.take("operator", args.msp_id) if kind == ADMIT and "operator" in fields else None,
        )
    if kind == CLOSE_CONSORTIUM:
        args.one_of(CONSORTIUM)(f"{what}.subject", order.subject)
        for outsider in (order.attachment or "").split():
            args.msp_id(f"{what}.attachment", outsider)
    return order


def vote_keys(_caller: Caller, order: MotionOrder) -> list[str]:
    """Return the keys that every vote for a motion reads."""
    return [Consortium.key_of(), Motion.key_of(order.request_id)]


def vote(state: Writer, caller: Caller, order: MotionOrder) -> Motion:
    """Vote for a motion; the vote that completes the majority of the consortium carries it out.

    Signatures are still accepted afterwards, because the channel may require more of them than there were votes. A
    repeated vote counts the votes again, because they may have become a majority of a smaller consortium.

    A withdrawn member may only vote for its own removal or dismissal, sign an admission or a dismissal that is
    carried, and vote for a new member if the consortium is too small to remove it.
    """
    if order.kind == CLOSE_CONSORTIUM and not state.has_level(3):
        raise FLError("FL-ARGUMENT-INVALID", "these rules have no motion to close the consortium")
    members, stored = access.consortium(state), state.get(Motion, order.request_id)
    if not access.has_withdrawn(state, caller.msp_id):
        access.check_member(members, caller.msp_id)
    elif not _is_open_to_withdrawn(members, caller.msp_id, order, stored):
        raise FLError("FL-PARTICIPANT-INACTIVE", f"{caller.msp_id} is withdrawn")
    about = (order.kind, order.subject, order.attachment, order.operator)
    if stored is not None and (stored.kind, stored.subject, stored.attachment, stored.operator) != about:
        raise FLError("FL-CONFLICT", f"the motion {order.request_id} is about something else")
    if stored is None:
        _check_request_id(state, caller, order)
    votes = stored.votes if stored else ()
    signatures = _with_signature(stored, caller.msp_id, order.signature)
    is_carried = stored is not None and stored.carried
    withdrawn = () if is_carried else _withdrawn_to_remove(state, members, order)
    if stored is not None and (
        is_carried or not (withdrawn or consortium.is_counted(state, members, votes, caller.msp_id))
    ):
        return _put_if_changed(state, caller, stored, replace(stored, signatures=signatures))
    votes = tuple(sorted(frozenset((*votes, caller.msp_id))))
    is_removed = bool(withdrawn) and order.subject not in members.organisations
    carried = is_removed or members.is_majority(frozenset((*votes, *withdrawn)))
    against = _other_opponents(stored.against if stored else None, caller.msp_id)
    motion = Motion(order.request_id, *about[:2], votes, carried, against, order.attachment, signatures, order.operator)
    if carried and not is_removed:
        _carry_out(state, members, motion, withdrawn)
    return _put_if_changed(state, caller, stored, motion)


def _is_open_to_withdrawn(members: Consortium, voter: str, order: MotionOrder, stored: Motion | None) -> bool:
    """Return whether a withdrawn organisation may cast a vote. It may cast those without which the others are stuck."""
    if stored is not None and stored.carried and stored.kind in (ADMIT, DISMISS):
        return True  # The channel counts its administrator until it is dismissed, so its signature may be needed.
    is_own_exit = order.kind in (REMOVE, DISMISS) and order.subject == voter
    is_for_successor = order.kind in (ADD, ADMIT) and len(members.organisations) <= MIN_MEMBERS
    return voter in members.organisations and (is_own_exit or is_for_successor)


def _withdrawn_to_remove(state: Writer, members: Consortium, order: MotionOrder) -> tuple[str, ...]:
    """Return the subject of a motion to remove a withdrawn member, and then all other withdrawn members.

    They count as voting for it, and it removes them all. If it removed only its subject, a minority could choose whose
    earlier votes still count. For any other motion, the result is empty.
    """
    if order.kind != REMOVE or not state.has_level(2) or not access.has_withdrawn(state, order.subject):
        return ()
    others = _other_voters(members.organisations, order.subject)
    state.prefetch(Participant.key_of(member) for member in others)
    return (order.subject, *(member for member in others if access.has_withdrawn(state, member)))


def _check_request_id(state: Writer, caller: Caller, order: MotionOrder) -> None:
    """Reject a new motion that takes the ID under which the others would vote against its author.

    Their programs would go on to the next ID, which the author could take as well.
    """
    for kind in _AGAINST_SUBJECT:
        is_taken = re.fullmatch(f"{usual_request_id(kind, caller.msp_id)}(-[0-9]+)?", order.request_id)
        is_other = (order.kind, order.subject, order.attachment) != (kind, caller.msp_id, None)
        if is_taken and is_other and state.has_level(1):
            raise FLError("FL-CONFLICT", f"the id {order.request_id} is kept for a motion to {kind} {caller.msp_id}")


def oppose(state: Writer, caller: Caller, request_id: str) -> Motion:
    """Vote against a motion that is not yet carried; this replaces the caller's vote for it."""
    access.check_member(access.consortium(state), caller.msp_id)
    stored = _read_undecided_motion(state, request_id)
    against = tuple(sorted((*_other_voters(stored.against or (), caller.msp_id), caller.msp_id)))
    return _put_if_changed(state, caller, stored, _without_vote(stored, caller.msp_id, against))


def retract(state: Writer, caller: Caller, request_id: str) -> Motion:
    """Retract the caller's vote for or against a motion that is not yet carried."""
    stored = _read_undecided_motion(state, request_id)
    against = _other_opponents(stored.against, caller.msp_id)
    return _put_if_changed(state, caller, stored, _without_vote(stored, caller.msp_id, against))


def _with_signature(stored: Motion | None, organisation: str, signature: str | None) -> Mapping[str, str] | None:
    """Return a motion's signatures of a channel update, with this organisation's added or replaced."""
    signatures = stored.signatures if stored else None
    return signatures if signature is None else {**(signatures or {}), organisation: signature}


def _without_vote(stored: Motion, organisation: str, against: tuple[str, ...] | None) -> Motion:
    """Return a motion without an organisation's vote and signature."""
    signatures = {who: text for who, text in (stored.signatures or {}).items() if who != organisation} or None
    return replace(stored, votes=_other_voters(stored.votes, organisation), against=against, signatures=signatures)


def _read_undecided_motion(state: Writer, request_id: str) -> Motion:
    stored = read(state, request_id)
    if stored.carried:
        raise FLError("FL-MOTION-VOID", f"the motion {request_id} has been carried")
    return stored


def _put_if_changed(state: Writer, caller: Caller, stored: Motion | None, motion: Motion) -> Motion:
    """Write a changed motion. Each change invalidates the votes on their way, so its subject has only a few.

    So has a withdrawn organisation, which a suspension would not stop.
    """
    if motion == stored:
        return motion
    is_subject = motion.kind in _AGAINST_SUBJECT and motion.subject == caller.msp_id and state.has_level(1)
    is_counted = is_subject or access.has_withdrawn(state, caller.msp_id)
    if is_counted and not tallies.count_change(state, caller.msp_id, motion.key, MAX_OWN_CHANGES):
        often = f"{caller.msp_id} has changed its vote {MAX_OWN_CHANGES} times"
        raise FLError("FL-MOTION-LIMIT", f"{often} on the motion {motion.request_id}")
    state.put(motion)
    return motion


def _other_voters(voters: tuple[str, ...], organisation: str) -> tuple[str, ...]:
    return tuple(voter for voter in voters if voter != organisation)


def _other_opponents(against: tuple[str, ...] | None, organisation: str) -> tuple[str, ...] | None:
    """Return a motion's opponents without `organisation`; None if none are left, so that the record omits the field."""
    return _other_voters(against or (), organisation) or None


def _carry_out(state: Writer, members: Consortium, motion: Motion, withdrawn: tuple[str, ...]) -> None:
    """Apply a carried motion. An admitted organisation becomes a member later, in `participants.register`."""
    if motion.kind == ADD:
        if motion.subject in members.organisations:
            raise FLError("FL-MOTION-VOID", f"{motion.subject} is in the consortium already")
        participants.activate_new_member(state, motion.subject)  # A misspelt one would count in every majority.
        _set_members(state, members, (*members.organisations, motion.subject))
    elif motion.kind == REMOVE:
        access.check_member(members, motion.subject)
        _remove_members(state, members, withdrawn or (motion.subject,))
        if consortium.is_closed(state):
            participants.shut_out(state, motion.subject)
    elif motion.kind == SUSPEND:
        participants.suspend_by_majority(state, motion.subject)
    elif motion.kind == REINSTATE:
        participants.reinstate_by_majority(state, motion.subject)
    elif motion.kind == ADMIT:
        participants.admit_by_majority(state, motion.subject)
    elif motion.kind == DISMISS:
        participants.dismiss_by_majority(state, motion.subject)
        if motion.subject in members.organisations:
            _remove_members(state, members, (motion.subject,))
    elif motion.kind == CANCEL:
        cancellation.force(state, motion.subject)
    elif motion.kind == CLOSE_CONSORTIUM:
        _close(state, members, motion)


def _close(state: Writer, members: Consortium, motion: Motion) -> None:
    """Close the consortium, and end the rights of the motion's outsiders, except those that are members by now."""
    if not consortium.has_voted_to_close(state):
        state.put(Closure(motion.request_id))
    for outsider in dict.fromkeys(motion.outsiders):
        if outsider not in members.organisations:
            participants.shut_out(state, outsider)


def _remove_members(state: Writer, members: Consortium, leaving: tuple[str, ...]) -> None:
    """Remove the first of these members, and as many of the others as the consortium can lose."""
    spare = len(members.organisations) - MIN_MEMBERS
    if spare <= 0:
        raise FLError("FL-CONSORTIUM-SMALL", f"a consortium has at least {MIN_MEMBERS} members")
    _set_members(state, members, tuple(member for member in members.organisations if member not in leaving[:spare]))


def _set_members(state: Writer, members: Consortium, organisations: tuple[str, ...]) -> None:
    """Write the consortium's new members. Running tasks keep their validators, which change by their own votes."""
    state.put(members.changed(organisations))


def read(state: Reader | Writer, request_id: str) -> Motion:
    """Return a motion with its votes."""
    stored = state.get(Motion, request_id)
    if stored is None:
        raise FLError("FL-MOTION-UNKNOWN", f"there is no motion {request_id}")
    return stored


def list_all(state: Reader) -> list[Motion]:
    """Return all motions, carried or not."""
    return list(state.scan(Motion))
