"""Is everything all right?"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from fabric_fl.ledger.mirror import Following, Snapshot, mirrored_ledger
from fabric_fl.ledger.waiting import Wait, declined, waits_or_stop
from fabric_fl.web.queries.tasks import running
from fabric_fl.web.queries.todo import Duty, duties
from fl_chaincode.caller import Caller
from fl_chaincode.records import ACTIVE, DISPUTED

_TASKS = 20
"""Running tasks that the first page shows."""


@dataclass(frozen=True)
class Finding:
    """One thing that was looked at outside of the ledger: a process, a certificate, a gateway.

    Attributes:
        what: What was looked at.
        problem: "" where it is as it should be.
        remedy: What to do about the problem.
    """

    what: str
    problem: str = ""
    remedy: str = ""


@dataclass(frozen=True)
class RunningTask:
    """A task that goes on, what it waits for, and who has said that it does not take part."""

    id: str
    round: int
    status: str
    models: int
    rounds: int
    waits: tuple[Wait, ...]
    declined: tuple[str, ...] = ()


@dataclass(frozen=True)
class Overview:
    """Whether everything is all right.

    Attributes:
        right: Whether nothing below says otherwise.
        findings: What was found out about the network; empty where nobody looks after one here.
    """

    right: bool
    following: Following
    findings: tuple[Finding, ...]
    tasks: tuple[RunningTask, ...]
    participants: int
    suspended: tuple[str, ...]
    duties: tuple[Duty, ...]


def overview(reading: Snapshot, caller: Caller, following: Following, findings: Sequence[Finding] = ()) -> Overview:
    """Return what there is to know at a glance."""
    ledger = mirrored_ledger(reading, caller)
    tasks = []
    for task in running(reading, _TASKS):
        status = ledger.status(task)
        tasks.append(
            RunningTask(
                task,
                status.round.number,
                status.round.status,
                status.head.j,
                status.task.rounds,
                waits_or_stop(ledger, status),
                declined(ledger, status),
            )
        )
    participants = ledger.participants()
    wrong = bool(following.problem) or any(finding.problem for finding in findings)
    return Overview(
        right=not wrong and not any(task.status == DISPUTED for task in tasks),
        following=following,
        findings=tuple(findings),
        tasks=tuple(tasks),
        participants=sum(participant.status == ACTIVE for participant in participants),
        suspended=tuple(participant.msp_id for participant in participants if participant.status != ACTIVE),
        duties=duties(reading, caller),
    )
