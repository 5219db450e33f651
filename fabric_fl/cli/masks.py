"""`fabric-fl masks`: check, before a round, that a group's secure aggregation masks cancel."""

from __future__ import annotations

import sys
import time
from pathlib import Path

import click

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.group import CommandGroup
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.ledger.display_names import called, organisations


@click.group(cls=CommandGroup)
def masks() -> None:
    """Check the masks of a masked task."""


@masks.command()
@click.argument("task")
@click.option("--wait", default=60, show_default=True, type=click.IntRange(0), help="Seconds to wait for the others.")
@with_profile
@with_output
def rehearse(task: str, wait: int, profile: Path, out: Output) -> None:
    """Check that the masks of your group in TASK cancel. The exit code is 1 if a member masks incorrectly.

    Each member runs this at about the same time, on the computer that trains. It masks zeros with separate keys, so it
    reveals nothing about any update.
    """
    from fabric_fl.jobs.journal import Journal
    from fabric_fl.jobs.roles.mask_check import rehearse_masks as rehearsed
    from hlf.profile import ConnectionProfile

    deadline = time.monotonic() + wait
    reported: set[str] = set()

    def keep_waiting(missing: str) -> bool:
        if missing not in reported:
            terminal.echo(f"waiting for {missing}", err=True)
            reported.add(missing)
        time.sleep(0.5)
        return time.monotonic() < deadline

    private = ConnectionProfile.load(profile).participant.private
    with open_session(profile) as session:
        rehearsal = rehearsed(session.ledger, Journal(private, task), task, session.msp_id, keep_waiting)
    value = {
        "task": task,
        "rehearsal": rehearsal.number,
        "group": list(rehearsal.group),
        "wrong": dict(rehearsal.wrong),
    }
    if rehearsal.wrong:
        out.table(("WHO", "WHY"), [(called(msp_id), why) for msp_id, why in rehearsal.wrong.items()], value)
        sys.exit(1)
    out.text("The masks of " + organisations(rehearsal.group) + " cancel: all members mask correctly.", value)
