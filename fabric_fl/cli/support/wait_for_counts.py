"""`fabric-fl task create --wait`: says for whom the counting waits, and what each of them runs."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from fabric_fl.coordinator import TaskDraft
    from fabric_fl.ledger import FLLedger
    from fl_chaincode.records import Task

_LOOK_S = 0.5


def await_counts(
    counted: Callable[[], TaskDraft | None], ledger: FLLedger, msp_id: str, name: str, profile: Path, again: str
) -> TaskDraft:
    """Return the draft once everybody's data is counted. On stderr stands who is still missing.

    Args:
        counted: Returns the draft with everybody's counts, or None; the first call begins the counting.
        ledger: The contract.
        msp_id: The sponsor.
        name: The counting task.
        profile: The sponsor's folder.
        again: The command that goes on where this one was interrupted.
    """
    from fabric_fl.jobs.retry import LedgerOutage

    told: str | None = None
    outage = LedgerOutage(ledger, lambda text: click.echo(text, err=True))
    try:
        while (ready := outage.call_with_retry(counted)) is None:
            now = outage.call_with_retry(lambda: "\n".join(missing_lines(ledger, msp_id, name, profile)))
            if now != told:
                click.echo(now, err=True)
                told = now
            time.sleep(_LOOK_S)
    except KeyboardInterrupt:
        click.echo(
            "\nThe initial counts continue without this command. "
            f"To create the task when they are complete:\n  {again}",
            err=True,
        )
        sys.exit(130)
    return ready


def missing_lines(ledger: FLLedger, msp_id: str, name: str, profile: Path) -> Iterator[str]:
    """Yield for whom a counting task waits, with the command that each of them runs."""
    from fabric_fl.ledger.waiting import missing

    status = ledger.status(name)
    absent = missing(status)
    if absent:
        names = {participant.msp_id: participant.name for participant in ledger.participants()}
        yield from commands(status.task, absent, msp_id, profile, names)
    else:
        yield "All organisations have joined, and are counting."


def commands(
    counting: Task, missing: Collection[str], msp_id: str, profile: Path | None, names: Mapping[str, str]
) -> Iterator[str]:
    """Yield what the participants of a task run who are still missing: the sponsor's own in full."""
    from fabric_fl.ledger.display_names import named
    from fabric_fl.reporting.actions import run_command
    from fabric_fl.tasks.taskgroup import name_of

    command = run_command(counting.to_json())
    others = [named(member, names) for member in missing if member != msp_id]
    yield f"Before {name_of(counting)} starts, each organisation counts its records. These are still missing:"
    if msp_id in missing:
        yield f"- Your own organisation. In another window: {command} --profile {profile or 'FOLDER'}"
    if others:
        yield f"- {', '.join(others)}. Each with its own file and folder: {command} --profile FOLDER"
