"""Query the consortium's organisations, the data sets that they have declared, and the proposals open for voting."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from fabric_fl.ledger.display_names import distinct
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.web.queries.records import find_record, json_under, records_under, require_record
from fl_chaincode.records import Consortium, Declaration, Motion, Participant, Task


@dataclass(frozen=True)
class Member:
    """An organisation.

    Attributes:
        member: Whether it votes in the consortium.
        declarations: The ledger's records of the data that it has declared.
        tasks: Its contribution to each task that it was selected for.
        contact: Its contact details; may be empty.
        suspended_by: Who suspended it: "organisation" or "consortium"; None unless it is suspended, or has withdrawn
            and its tokens are frozen.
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
    """The registered organisations, and the motions that the consortium is voting on.

    Attributes:
        unregistered: Members of the consortium that have not registered yet.
        majority: Number of votes that carry a motion.
    """

    participants: tuple[Member, ...]
    unregistered: tuple[str, ...]
    majority: int
    motions: tuple[dict[str, Any], ...]


def names(reading: Snapshot) -> dict[str, str]:
    """Return what each organisation is called: its registered name, with its MSP id where two share one."""
    return distinct({record.msp_id: record.name for record in records_under(reading, Participant)})


def members(reading: Snapshot) -> MemberList:
    """Return the registered organisations and the open motions."""
    voting = voters(reading)
    declared: dict[str, list[dict[str, Any]]] = {}
    for declaration in json_under(reading, Declaration):
        declared.setdefault(declaration["participant"], []).append(declaration)
    listed = tuple(
        _member_from_record(participant, voting, tuple(declared.get(participant.msp_id, ())))
        for participant in records_under(reading, Participant)
    )
    known = {participant.msp_id for participant in listed}
    return MemberList(
        participants=listed,
        unregistered=tuple(organisation for organisation in voting if organisation not in known),
        majority=len(voting) // 2 + 1,
        motions=tuple(
            motion.to_json() for motion in records_under(reading, Motion) if motion.is_open(Consortium(voting))
        ),
    )


def member(reading: Snapshot, msp_id: str) -> Member:
    """Return one organisation's profile, data declarations, and contributions to tasks.

    Raises:
        LedgerRefused: The organisation is not registered.
    """
    record = require_record(reading, Participant, msp_id)
    voting = voters(reading)
    ledger = mirrored_ledger(reading)
    trained = (task.id for task in records_under(reading, Task) if msp_id in task.trainers)
    parts = {task: ledger.scores(task).participants[msp_id] for task in trained}
    tasks = tuple({"task": task, **part.to_json()} for task, part in parts.items() if part.selected)
    return _member_from_record(record, voting, tuple(json_under(reading, Declaration, msp_id)), tasks)


def voters(reading: Snapshot) -> tuple[str, ...]:
    """Return the MSP IDs of the consortium's voting members."""
    consortium = find_record(reading, Consortium)
    return consortium.organisations if consortium else ()


def _member_from_record(
    record: Participant,
    voting: tuple[str, ...],
    declarations: tuple[dict[str, Any], ...],
    tasks: tuple[dict[str, Any], ...] = (),
) -> Member:
    """Build the `Member` that pages show from an organisation's ledger record, declarations and tasks."""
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
