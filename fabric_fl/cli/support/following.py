"""Wait on the command line until changes of members and orderers are complete."""

from __future__ import annotations

from pathlib import Path

import click

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.session import open_session

PAUSE_S = 2.0
with_no_wait = click.option(
    "--no-wait", is_flag=True, help="Do not wait for the others; the same command continues later."
)


def print_progress(line: str) -> None:
    """Print a progress message to stderr."""
    terminal.echo(line, err=True)


def follow_until_done(profile: Path, *, no_wait: bool) -> list[str]:
    """Apply the members' decisions until none is pending, or with `no_wait` once; return what is still waited for."""
    from fabric_fl.network.membership.members import Members

    with open_session(profile) as session:
        following = Members(profile, session.ledger, notify=print_progress).keep_following(print_progress, PAUSE_S)
        return next(waits for waits in following if no_wait or not waits)
