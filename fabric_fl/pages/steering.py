"""What an organisation may change about a task: its end, who goes on with it, who checks it."""

from __future__ import annotations

from dataclasses import dataclass

from fabric_fl.explain.duties import Button, cancel_button
from fabric_fl.explain.following import next_name
from fabric_fl.learning.kinds import kind_of
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.mirror import Reading, mirrored_ledger
from fabric_fl.ledger.status import TaskStatus
from fl_chaincode.caller import Caller
from fl_chaincode.records import ACTIVE


@dataclass(frozen=True)
class Steering:
    """The choices that a task's page offers.

    Attributes:
        end: Asks for its end; None where this organisation has no say in it, or has asked already.
        following: How the task would be called that goes on from its newest model; "" where none can.
        repeats: Whether that one is the same study again, for new patients.
        others: Who can take part in it, by MSP id.
        checking: Who can check the next rounds, by MSP id; empty where this organisation does not elect them.
        checks: Who does at present.
        q: How many of them must agree.
    """

    end: Button | None
    following: str
    repeats: bool
    others: tuple[str, ...]
    checking: tuple[str, ...]
    checks: tuple[str, ...]
    q: int


def steering(reading: Reading, caller: Caller, task: str) -> Steering:
    """Return what the page's organisation may change about a task."""
    ledger, me = mirrored_ledger(reading, caller), caller.msp_id
    status = ledger.status(task)
    says = not status.finished and me in (status.task.sponsor, *status.round.validators)
    active = tuple(participant.msp_id for participant in ledger.participants() if participant.status == ACTIVE)
    elects = not status.finished and me in status.round.validators
    return Steering(
        end=cancel_button(task) if says and me not in status.cancel_wanted_by and not status.cancelled else None,
        following=next_name(ledger, task) if _goes_on(status) else "",
        repeats=not kind_of(status.task.model.kind).continues,
        others=active,
        checking=tuple(who for who in _members(ledger) if who in active) if elects else (),
        checks=status.round.validators,
        q=status.round.q,
    )


def _goes_on(status: TaskStatus) -> bool:
    """Return whether another task can begin where this one stands, or do the same again."""
    task, kind = status.task, kind_of(status.task.model.kind)
    return kind.continues or bool(status.head.j and kind.results and task.adds_up and task.crossing is None)


def _members(ledger: FLLedger) -> tuple[str, ...]:
    try:
        return ledger.consortium().organisations
    except LedgerRefused:  # nobody has written it yet
        return ()
