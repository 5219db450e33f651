"""`fabric-fl consortium`: set up and show the consortium, and vote on motions such as adding a member."""

from __future__ import annotations

from pathlib import Path

import click

from fabric_fl.cli import consortium_members
from fabric_fl.cli.support.group import CommandGroup
from fabric_fl.cli.support.membership_warnings import warn_of_lost_majority
from fabric_fl.cli.support.names import with_names
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.ledger.display_names import called, organisations
from fl_chaincode.member_records import ADD, CANCEL, CLOSE_CONSORTIUM, CONSORTIUM, MOTIONS, ON_THE_CHANNEL, Motion

_BY_VOTES = tuple(kind for kind in MOTIONS if kind not in ON_THE_CHANNEL)
"""Motions that need only votes. The others also need signatures, which `agree` and `dismiss` provide."""


@click.group(
    cls=CommandGroup,
    headings={
        "Members": ("show", "agree", "dismiss", "decline", "leave", "follow"),
        "Motions": ("motions", "vote", "retract"),
    },
)
def consortium() -> None:
    """Set up and show the consortium, vote on motions."""


@consortium.command()
@with_profile
@with_output
def init(profile: Path, out: Output) -> None:
    """Record the consortium's members on a channel that you operate yourself; repeating it changes nothing.

    The members are those in FL_CONSORTIUM of the contract's processes. You need the role admin. `network up` does this
    automatically.
    """
    with open_session(profile) as session:
        record = session.ledger.init_consortium()
    out.text("The consortium's members are " + organisations(record.organisations) + ".", record.to_json())


@consortium.command()
@with_profile
@with_output
def show(profile: Path, out: Output) -> None:
    """Show the members and their majority."""
    with open_session(profile, is_tolerant=True) as session:
        record = session.ledger.consortium()
    rows = [(with_names(called(msp_id)),) for msp_id in record.organisations]
    out.table((f"MEMBERS ({record.majority} are a majority)",), rows, record.to_json())


@consortium.command()
@click.argument("kind", type=click.Choice(_BY_VOTES))
@click.argument("subject", required=False)
@click.option("--request-id", help="ID of the motion; default: the open motion on the same subject, or a new one.")
@click.option("--no", is_flag=True, help="Vote against an open motion. You are not asked about it again.")
@with_profile
@with_output
def vote(kind: str, subject: str | None, request_id: str | None, no: bool, profile: Path, out: Output) -> None:
    """Vote to add, remove, suspend or reinstate an organisation, to cancel a task, or to end outsiders' rights.

    SUBJECT is an organisation's name or MSP ID, or a task's ID; a new member needs its MSP ID. The motion takes effect
    as soon as a majority has voted for it.

    `close` needs no SUBJECT. It ends the rights of all organisations that are no members, such as those that registered
    before 0.11.0 closed every consortium. Only a majority can then add or reinstate them.
    """
    from fabric_fl.workspace import actions

    if kind == CLOSE_CONSORTIUM and subject not in (None, CONSORTIUM):
        raise click.UsageError("`close` takes no SUBJECT. To end a task, vote to `cancel` it.")
    if subject is None and kind != CLOSE_CONSORTIUM:
        raise click.UsageError("Missing argument 'SUBJECT'.")
    subject = CONSORTIUM if subject is None else subject
    with open_session(profile) as session:
        # ADD takes only an MSP ID, because a member could register the newcomer's MSP ID as its own name.
        if kind not in (ADD, CANCEL, CLOSE_CONSORTIUM):
            subject = session.msp_id_of(subject)
        if not no:
            warn_of_lost_majority(session.ledger, kind, subject)
        done = actions.vote(session.ledger, kind, subject, request_id, against=no)
    out.text(done.message, done.record.to_json())


@consortium.command()
@click.argument("request_id")
@with_profile
@with_output
def retract(request_id: str, profile: Path, out: Output) -> None:
    """Withdraw your vote on a motion, or on new tokens, before a majority has decided."""
    from fabric_fl.workspace import actions

    with open_session(profile) as session:
        done = actions.retract(session.ledger, session.msp_id, request_id)
    out.text(done.message, done.record.to_json())


@consortium.command()
@with_profile
@with_output
def motions(profile: Path, out: Output) -> None:
    """List all motions."""
    with open_session(profile, is_tolerant=True) as session:
        listed = session.ledger.motions()
    rows = [
        (
            *(motion.request_id, motion.kind, _subject_of(motion)),
            *(organisations(motion.votes), "carried" if motion.carried else "open"),
            organisations(motion.against or ()),
        )
        for motion in listed
    ]
    out.table(
        ("REQUEST", "KIND", "SUBJECT", "VOTES", "STATUS", "AGAINST"), rows, [motion.to_json() for motion in listed]
    )


def _subject_of(motion: Motion) -> str:
    if motion.kind == CLOSE_CONSORTIUM:
        return motion.subject + (", without " + organisations(motion.outsiders) if motion.outsiders else "")
    return motion.subject if motion.kind == CANCEL else called(motion.subject)


for _command in consortium_members.COMMANDS:
    consortium.add_command(_command)
