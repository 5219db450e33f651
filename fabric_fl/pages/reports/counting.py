"""Counting and training are one task to people, and two on the ledger."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any

from fabric_fl.countingtask import KIND, counted_task, counting_ids, is_beside
from fabric_fl.ledger.mirror import Reading, mirrored_ledger
from fabric_fl.ledger.waiting import declined, missing
from fabric_fl.pages.reports.records import find, find_record, needed_record
from fabric_fl.pages.reports.tasks import TaskLine, has_ended
from fl_chaincode.caller import Caller
from fl_chaincode.records import CANCELLED, Task


@dataclass(frozen=True)
class BeingCounted:
    """A task that is not on the ledger yet, because its data is counted first.

    Attributes:
        task: The counting task, as it stands on the ledger.
        missing: Whose participant is not there yet.
        counted: Whether the totals are there.
        declined: Who of them has said that it does not take part.
        has_ended: Whether it was ended before the totals were there.
    """

    task: dict[str, Any]
    missing: tuple[str, ...]
    counted: bool
    declined: tuple[str, ...] = ()
    has_ended: bool = False


def counts_for(reading: Reading, task: str) -> str | None:
    """Return the task for which this one counts; None where it is a task of its own."""
    main = counted_task(task)
    record = None if main == task else find_record(reading, Task, task)
    return main if record and record.model.kind == KIND else None


def as_people_see(reading: Reading, lines: Iterable[TaskLine]) -> tuple[TaskLine, ...]:
    """Return tasks without those that follow another one, or count its data unless it is still missing."""
    seen = []
    for line in lines:
        if is_beside(needed_record(reading, Task, line.id)):
            continue
        main = counts_for(reading, line.id)
        if main is None:
            seen.append(line)
        elif find(reading, Task, main) is None:
            seen.append(replace(line, id=main, state=CANCELLED if has_ended(reading, main) else "counting"))
    return tuple(seen)


def being_counted(reading: Reading, caller: Caller, task: str) -> BeingCounted | None:
    """Return how far the counting for a task is; None where the task itself is there, or nobody counts for it."""
    name = next((name for name in counting_ids(task) if counts_for(reading, name) is not None), None)
    if name is None or find(reading, Task, task) is not None:
        return None
    ledger = mirrored_ledger(reading, caller)
    status = ledger.status(name)
    if has_ended(reading, task):
        return BeingCounted(status.task.to_json(), (), counted=False, has_ended=True)
    return BeingCounted(status.task.to_json(), missing(status), status.head.j > 0, declined(ledger, status))
