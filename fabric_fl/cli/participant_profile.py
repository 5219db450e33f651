"""`fabric-fl participant …`: change an organisation's profile, status, data declarations and privacy budgets."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from fabric_fl.cli.data import with_reading
from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.files import require_files
from fabric_fl.cli.support.membership_warnings import warn_of_lost_majority
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.printed_commands import runnable
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.ledger.display_names import joined
from fl_chaincode.member_records import SUSPEND

if TYPE_CHECKING:
    from fabric_fl.data import ReadingOptions
    from fabric_fl.workspace.actions import ActionResult
    from fl_chaincode.codec import Record


@click.command()
@click.option("--name", help="The new name; default: unchanged.")
@click.option("--description", help="A description in one sentence; default: unchanged.")
@click.option(
    "--contact",
    help='A contact person, with a phone number or an address; "" removes it. All members can read it.',
)
@with_profile
@with_output
def update(name: str | None, description: str | None, contact: str | None, profile: Path, out: Output) -> None:
    """Change your organisation's name, description or contact."""
    from fabric_fl.workspace import actions

    with open_session(profile) as session:
        done = actions.update_profile(session.ledger, name, description, contact)
    out.text(done.message, done.record.to_json())


@click.command()
@with_profile
@with_output
def suspend(profile: Path, out: Output) -> None:
    """Suspend your organisation. It cannot write to the ledger until it is reinstated."""
    from fabric_fl.workspace import actions

    with open_session(profile) as session:
        warn_of_lost_majority(session.ledger, SUSPEND, session.msp_id, ask=False)  # A stolen key leaves no time.
        done = actions.suspend(session.ledger)
    out.text(done.message, done.record.to_json())


@click.command()
@with_profile
@with_output
def reinstate(profile: Path, out: Output) -> None:
    """End a suspension that your organisation chose itself. A suspension by the consortium ends only by a motion."""
    from fabric_fl.workspace import actions

    with open_session(profile) as session:
        done = actions.reinstate(session.ledger)
    out.text(done.message, done.record.to_json())


@click.command()
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@with_profile
@with_output
def withdraw(yes: bool, profile: Path, out: Output) -> None:
    """End your organisation's participation permanently. What it owns and has contributed stays.

    The keys of its masks and its copies of tables are deleted from its private folder, and it votes for its own removal
    from the consortium. To be removed from the channel as well, run `consortium leave` instead.
    """
    from fabric_fl.reporting.majority import WITHDRAW
    from fabric_fl.workspace import actions
    from hlf.profile import ConnectionProfile

    settings = ConnectionProfile.load(profile).participant
    with open_session(profile) as session:
        warn_of_lost_majority(session.ledger, WITHDRAW, session.msp_id, ask=False)
        if not yes:
            terminal.confirm(f"{session.msp_id} will never take part again. Continue?", abort=True, err=True)
        done = actions.withdraw(session.ledger, session.msp_id, settings.private, settings.store)
    _print_outcome(done, out)


@click.command()
@click.argument("purpose")
@click.option(
    "--data",
    required=True,
    type=click.Path(path_type=Path),
    help="A table, a packed folder, or an .npz file with x and y.",
)
@click.option("--last-round", type=click.IntRange(1), help="Last round of a task that may use it. Default: no end.")
@with_reading
@with_profile
@with_output
def declare(
    purpose: str, data: Path, last_round: int | None, reading: ReadingOptions, profile: Path, out: Output
) -> None:
    """Declare the data that the organisation trains on for PURPOSE: a keyed digest and its size, never the data itself.

    You can pass the same table options as to `participant run`; those that only explain values are ignored.
    """
    from fabric_fl.workspace import actions
    from hlf.profile import ConnectionProfile

    require_files(data)
    private = ConnectionProfile.load(profile).participant.private
    with open_session(profile) as session:
        done = actions.declare(session, purpose, data, last_round, reading, private)
    _print_outcome(done, out)


@click.command()
@click.argument("purpose", required=False)
@click.option(
    "--epsilon", help="Set the privacy budget: how much all training for PURPOSE may reveal about one record."
)
@click.option("--delta", help="The chance that it reveals more. Default: the present value, or 0.00001.")
@click.option("--of", "participant", help="Another organisation's name or MSP ID. Default: yours.")
@click.option(
    "--spent",
    type=click.FloatRange(0, 1000),
    help="State what was spent, if your organisation's file is lost and the ledger may have been restored.",
)
@with_profile
@with_output
def privacy(
    purpose: str | None,
    epsilon: str | None,
    delta: str | None,
    participant: str | None,
    spent: float | None,
    profile: Path,
    out: Output,
) -> None:
    """Show the organisation's privacy budgets, or set the one for PURPOSE.

    An organisation with a privacy budget joins only training that adds noise, and the ledger rejects training that
    would exceed it. If the ledger was restored from a backup, this command reports to it what was spent since.
    """
    from fabric_fl.ledger.budgets import spent_of
    from fabric_fl.workspace import actions

    if purpose is None and (epsilon, spent) != (None, None):
        raise click.UsageError("you can only set your own organisation's privacy budget, and must name a PURPOSE")
    with open_session(profile) as session:
        participant = participant and session.msp_id_of(participant)
        if spent is not None:
            known = session.ledger.budget(session.msp_id, purpose or "")
            session.spending.set_stated_epsilon(known, spent)
        if participant in (None, session.msp_id):
            # Correct the ledger if it shows less spent than the organisation's own file, as after a backup is restored.
            session.spending.restore_ledger()
        if epsilon is None:
            budgets = session.ledger.budgets(participant or session.msp_id)
            shown = [budget for budget in budgets if purpose in (None, budget.purpose)]
            rows = [(budget.purpose, f"{spent_of(budget)} of {budget.epsilon} spent", budget.delta) for budget in shown]
            value = [{**budget.to_json(), "used": budget.used} for budget in shown]
            out.table(("PURPOSE", "BUDGET", "DELTA"), rows, value)
            return
        if purpose is None or participant is not None:
            raise click.UsageError("you can only set your own organisation's privacy budget, and must name a PURPOSE")
        done = actions.set_budget(session, purpose, epsilon, delta)
    out.text(done.message, {**done.record.to_json(), "used": done.record.used})


@click.command()
@click.argument("purpose")
@click.argument("number", type=click.IntRange(1))
@with_profile
@with_output
def revoke(purpose: str, number: int, profile: Path, out: Output) -> None:
    """Permanently revoke declaration NUMBER for PURPOSE. Its models are marked.

    Jobs that began with its data stop, and new ones reject the same file. A job cannot recognise the records in another
    file, or in your own code.
    """
    from fabric_fl.workspace import actions

    with open_session(profile) as session:
        done = actions.revoke(session.ledger, purpose, number)
    _print_outcome(done, out)


def _print_outcome(done: ActionResult[Record], out: Output) -> None:
    lines = [done.message]
    for sentence, command in done.notices:
        lines += [sentence] if sentence else []
        lines += [f"  {runnable(command)}"] if command else []
    out.text(joined("\n", lines), done.record.to_json())


@click.command()
@click.option("--of", "participant", help="Another organisation's name or MSP ID. Default: yours.")
@with_profile
@with_output
def declarations(participant: str | None, profile: Path, out: Output) -> None:
    """List the data that an organisation has declared."""
    with open_session(profile, is_tolerant=True) as session:
        listed = session.ledger.declarations(session.msp_id_of(participant) if participant else session.msp_id)
    rows = [
        (
            declaration.purpose,
            declaration.number,
            declaration.num_examples,
            declaration.last_round,
            "revoked" if declaration.revoked else "valid",
            declaration.digest,
        )
        for declaration in listed
    ]
    columns = ("PURPOSE", "NUMBER", "EXAMPLES", "LAST ROUND", "STATUS", "DIGEST")
    out.table(columns, rows, [declaration.to_json() for declaration in listed])


COMMANDS = (update, suspend, reinstate, withdraw, declare, revoke, declarations, privacy)
