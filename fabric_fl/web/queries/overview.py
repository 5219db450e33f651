"""Query the network's overall status for the web interface: health checks, running tasks and pending actions."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from fabric_fl.ledger.mirror import MirrorProgress, Snapshot, mirrored_ledger
from fabric_fl.ledger.taskgroup import has_expired
from fabric_fl.ledger.waiting import Wait, declined
from fabric_fl.reporting.ways_on import current_waits
from fabric_fl.web.queries.tasks import running
from fabric_fl.web.queries.todo import Duty, duties
from fl_chaincode.caller import Caller
from fl_chaincode.records import ACTIVE, DISPUTED

_TASKS = 20
"""Running tasks that the first page shows."""


@dataclass(frozen=True)
class Finding:
    """The result of one health check outside the ledger, such as of a process, a certificate or a gateway.

    Attributes:
        what: Name of the check.
        problem: The problem found; "" if there is none.
        remedy: What to do about the problem.
    """

    what: str
    problem: str = ""
    remedy: str = ""


@dataclass(frozen=True)
class RunningTask:
    """A running task, what it waits for, and which organisations have declined it."""

    id: str
    round: int
    status: str
    models: int
    rounds: int
    waits: tuple[Wait, ...]
    declined: tuple[str, ...] = ()


@dataclass(frozen=True)
class Overview:
    """The overall status of the ledger, the network and the running tasks.

    Attributes:
        right: Whether the ledger is reachable, all checks pass, and no round is disputed.
        findings: Results of the network's health checks; empty if this server runs none.
    """

    right: bool
    following: MirrorProgress
    findings: tuple[Finding, ...]
    tasks: tuple[RunningTask, ...]
    participants: int
    suspended: tuple[str, ...]
    duties: tuple[Duty, ...]


def overview(
    reading: Snapshot, caller: Caller, following: MirrorProgress, findings: Sequence[Finding] = ()
) -> Overview:
    """Return the network's status: health checks, running tasks, members, and what this organisation has to do."""
    ledger = mirrored_ledger(reading, caller)
    tasks = []
    for task in running(reading, _TASKS):
        if has_expired(status := ledger.status(task)):
            continue
        tasks.append(
            RunningTask(
                task,
                status.round.number,
                status.round.status,
                status.head.j,
                status.task.rounds,
                current_waits(ledger, status),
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
