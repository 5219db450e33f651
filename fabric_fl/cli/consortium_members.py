"""`fabric-fl consortium agree, decline, dismiss, leave, follow`: admit and remove members.

A change of members is a motion on the ledger, and also a channel update that the members' administrators sign. Each
member must then update its own part of the network. Before a member votes, it and the newcomer compare a six-word
fingerprint of the request to join by telephone, to detect a file that was changed in transit.
"""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.following import PAUSE_S, follow_until_done, print_progress, with_no_wait
from fabric_fl.cli.support.membership_warnings import warn_of_lost_majority, warn_of_tokens
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.session import open_session, with_profile
from fl_chaincode.member_records import DISMISS

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger
    from fabric_fl.network.membership.members import Members, MembershipProposal
    from fl_chaincode.records import Motion


@click.command()
@click.argument("who")
@click.option("--words", help="The six words that the newcomer has read to you on the telephone.")
@click.option(
    "--inside", is_flag=True, help="Accept addresses in your own network, after the newcomer has confirmed them."
)
@with_no_wait
@with_profile
@with_output
def agree(who: str, words: str | None, inside: bool, no_wait: bool, profile: Path, out: Output) -> None:
    """Vote to admit WHO: an organisation's name, or the file that it has sent (request.fl).

    This computes the change of the channel, and signs it as your administrator. It then waits until enough
    members have agreed, and adds the newcomer to your part of the network.
    """
    with open_session(profile) as session:
        members = _membership_manager(profile, session.ledger)
        path = Path(who)
        question = members.receive_request(path.read_bytes()) if path.is_file() else members.question(who)
        if question.request is None:
            _warn_of_dismissal(session.ledger, question.subject)
        if not members.has_agreed(question):
            _confirm_words(question, words)
        motion = members.agree(question, inside=inside)
        _follow_motion(members, motion, question.name, no_wait=no_wait, out=out)


@click.command()
@click.argument("who")
@with_profile
@with_output
def decline(who: str, profile: Path, out: Output) -> None:
    """Vote against admitting or dismissing WHO. You are not asked again."""
    with open_session(profile) as session:
        members = _membership_manager(profile, session.ledger)
        question = members.question(who)
        motion = members.refuse(question)
    out.text(
        f"You have voted against it. The other members can see your vote: {', '.join(motion.against or ())}.",
        motion.to_json(),
    )


@click.command()
@click.argument("who")
@with_no_wait
@with_profile
@with_output
def dismiss(who: str, no_wait: bool, profile: Path, out: Output) -> None:
    """Vote to dismiss WHO, a member's name or MSP ID. Its records stay, and can be verified as before."""
    with open_session(profile) as session:
        members = _membership_manager(profile, session.ledger)
        subject = session.msp_id_of(who)
        _warn_of_dismissal(session.ledger, subject)
        _follow_motion(members, members.dismiss(subject), who, no_wait=no_wait, out=out)


@click.command()
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@with_profile
@with_output
def leave(yes: bool, profile: Path, out: Output) -> None:
    """Leave the network permanently. What your organisation owns and has contributed stays on the ledger."""
    from fabric_fl.reporting.majority import WITHDRAW
    from fabric_fl.workspace import actions
    from hlf.profile import ConnectionProfile

    settings = ConnectionProfile.load(profile).participant
    with open_session(profile) as session:
        members = _membership_manager(profile, session.ledger)
        members.check_leaving()
        warn_of_tokens(session.ledger, session.msp_id)
        warn_of_lost_majority(session.ledger, WITHDRAW, session.msp_id, ask=False)
        if not yes:
            terminal.confirm(f"{session.msp_id} will never take part again. Continue?", abort=True, err=True)
        members.leave()
        done = actions.withdraw(session.ledger, session.msp_id, settings.private, settings.store)
    text = done.message + (
        " It is removed from the channel when a majority has run `fabric-fl consortium dismiss "
        f"{session.msp_id}`. Then `fabric-fl network down` ends your part."
    )
    out.text(text, done.record.to_json())


@click.command()
@with_no_wait
@with_profile
@with_output
def follow(no_wait: bool, profile: Path, out: Output) -> None:
    """Update your part of the network after members or orderers have joined or left.

    `agree` and `dismiss` do this for the member concerned, and the service or `web serve --sign` for all.
    """
    waits = follow_until_done(profile, no_wait=no_wait)
    out.text("" if waits else "Your part of the network is up to date.", {"waits": waits})


def _warn_of_dismissal(ledger: FLLedger, subject: str) -> None:
    warn_of_tokens(ledger, subject)
    warn_of_lost_majority(ledger, DISMISS, subject)


def _membership_manager(profile: Path, ledger: FLLedger) -> Members:
    from fabric_fl.network.membership.members import Members

    return Members(profile, ledger, notify=print_progress)


def _confirm_words(question: MembershipProposal, heard: str | None) -> None:
    """Show the newcomer's addresses, and have the user confirm the six verification words of its request.

    Raises:
        InvitationError: The words differ.
    """
    from fabric_fl.network.errors import InvitationError

    if question.request is None:
        return
    request, role = question.request, " as a guest, without a vote" if question.is_guest else ""
    terminal.echo(
        f"{request.name} ({request.entry.msp_id}) asks to join{role}. Your programs will connect to:", err=True
    )
    for address in question.addresses:
        inside = ", in your own network" if address.inside else ", not found from here" if address.is_unknown else ""
        terminal.echo(f"  {address.what}  {address.address}{inside}", err=True)
    if heard is None:
        terminal.echo(
            f"Call {request.name}, at a number that you already know. They should read out these words:", err=True
        )
        terminal.echo(f"  {' '.join(question.words)}", err=True)
        same = terminal.confirm("Are these the same six words?", err=True)
    else:
        same = tuple(heard.lower().replace(",", " ").split()) == question.words
    if not same:
        raise InvitationError(
            "the six words differ: a file was changed in transit",
            remedy=f"Do not agree. Call {request.name}, and have the files sent again.",
        )


def _follow_motion(members: Members, motion: Motion, name: str, *, no_wait: bool, out: Output) -> None:
    """Advance a motion to admit or dismiss a member until it is complete, and print what it is waiting for.

    With `no_wait`, stop as soon as it has to wait for others.
    """
    from fabric_fl.network.membership.members import outcome_sentence

    if deputy := members.deputy(motion):
        with open_session(deputy) as session:
            _follow_motion(_membership_manager(deputy, session.ledger), motion, name, no_wait=no_wait, out=out)
        return
    last_printed = ""
    while waits := members.apply_motion(motion) or members.follow_first_orderer(motion):
        if waits != last_printed:
            terminal.echo(waits, err=True)
            last_printed = waits
        if no_wait:
            out.text(f"Your vote on {name} is recorded. The same command continues later.", motion.to_json())
            return
        time.sleep(PAUSE_S)
        motion = members.reload_motion(motion)
    out.text(outcome_sentence(motion, name), motion.to_json())


COMMANDS = (agree, decline, dismiss, leave, follow)
