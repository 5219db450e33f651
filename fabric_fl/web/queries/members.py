"""Who takes part?"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from fabric_fl.ledger.display_names import distinct
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.web.queries.records import find_record, needed_record, records_under, under
from fl_chaincode.records import Consortium, Declaration, Motion, Participant, Task


@dataclass(frozen=True)
class Member:
    """An organisation.

    Attributes:
        member: Whether it votes in the consortium.
        declarations: Of the data that it trains on, as they stand on the ledger.
        tasks: Its part in each task it was selected for, the newest task first.
        contact: Whom to call; "" where it has not said so.
        suspended_by: organisation or consortium, while it is suspended.
    """

    msp_id: str
    name: str
    description: str
    status: str
    roles: tuple[str, ...]
    member: bool
    declarations: tuple[dict[str, Any], ...]
    tasks: tuple[dict[str, Any], ...] = ()
    contact: str = ""
    suspended_by: str | None = None


@dataclass(frozen=True)
class MemberList:
    """All that are registered, and what the consortium is voting on.

    Attributes:
        unregistered: Members of the consortium that have not registered yet.
        majority: So many votes carry a motion.
    """

    participants: tuple[Member, ...]
    unregistered: tuple[str, ...]
    majority: int
    motions: tuple[dict[str, Any], ...]


def names(reading: Snapshot) -> dict[str, str]:
    """Return what each organisation is called: its registered name, with its MSP id where two share one."""
    return distinct({record.msp_id: record.name for record in records_under(reading, Participant)})


def members(reading: Snapshot) -> MemberList:
    """Return who takes part."""
    voting = voters(reading)
    declared: dict[str, list[dict[str, Any]]] = {}
    for declaration in under(reading, Declaration):
        declared.setdefault(declaration["participant"], []).append(declaration)
    listed = tuple(
        _member(participant, voting, tuple(declared.get(participant.msp_id, ())))
        for participant in records_under(reading, Participant)
    )
    known = {participant.msp_id for participant in listed}
    return MemberList(
        participants=listed,
        unregistered=tuple(organisation for organisation in voting if organisation not in known),
        majority=len(voting) // 2 + 1,
        motions=tuple(motion for motion in under(reading, Motion) if not motion["carried"] and motion["votes"]),
    )


def member(reading: Snapshot, msp_id: str) -> Member:
    """Return all about one organisation.

    Raises:
        LedgerRefused: It is not registered.
    """
    record = needed_record(reading, Participant, msp_id)
    voting = voters(reading)
    ledger = mirrored_ledger(reading)
    trained = (task.id for task in records_under(reading, Task) if msp_id in task.trainers)
    parts = {task: ledger.scores(task).participants[msp_id] for task in trained}
    tasks = tuple({"task": task, **part.to_json()} for task, part in parts.items() if part.selected)
    return _member(record, voting, tuple(under(reading, Declaration, msp_id)), tasks)


def voters(reading: Snapshot) -> tuple[str, ...]:
    """Return who votes in the consortium."""
    consortium = find_record(reading, Consortium)
    return consortium.organisations if consortium else ()


def _member(
    record: Participant,
    voting: tuple[str, ...],
    declarations: tuple[dict[str, Any], ...],
    tasks: tuple[dict[str, Any], ...] = (),
) -> Member:
    return Member(
        msp_id=record.msp_id,
        name=record.name,
        description=record.description,
        status=record.status,
        roles=record.roles,
        member=record.msp_id in voting,
        declarations=declarations,
        tasks=tasks,
        contact=record.contact or "",
        suspended_by=record.suspended_by,
    )
