"""`fabric-fl balances` and `fabric-fl tokens`: show balances, and issue and transfer tokens."""

from __future__ import annotations

from pathlib import Path

import click

from fabric_fl.cli.support.group import CommandGroup
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.payment import wallet_of, with_request_id
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.ledger.display_names import called


@click.command()
@with_profile
@with_output
def balances(profile: Path, out: Output) -> None:
    """Show each organisation's token balance, and the supply."""
    with open_session(profile, is_tolerant=True) as session:
        held = {
            participant.msp_id: session.ledger.balance(participant.msp_id)
            for participant in session.ledger.participants()
        }
        supply = session.ledger.supply()
        locked = sum(session.ledger.volumes()["locked"].values())  # held for open offers and orders
    escrow = supply - sum(held.values()) - locked  # the rest: tasks' reward budgets that are not paid out yet
    rows = [
        *((called(msp_id), tokens) for msp_id, tokens in held.items()),
        ("in escrow", escrow),
        ("locked", locked),
        ("supply", supply),
    ]
    out.table(
        ("ORGANISATION", "TOKENS"), rows, {"balances": held, "escrow": escrow, "locked": locked, "supply": supply}
    )


@click.group(cls=CommandGroup)
def tokens() -> None:
    """Issue and transfer tokens, and allow others to spend them.

    Name an organisation by its registered name or its MSP ID.
    """


@tokens.command()
@click.argument("organisation", required=False)
@with_profile
@with_output
def balance(organisation: str | None, profile: Path, out: Output) -> None:
    """Show how many tokens ORGANISATION has; by default, yours."""
    with open_session(profile, is_tolerant=True) as session:
        owner = session.msp_id_of(organisation) if organisation else session.msp_id
        if organisation:
            session.ledger.participant(owner)  # A misspelt name is an error, and not an empty account.
        held = session.ledger.balance(owner)
    out.text(called(owner) + f" has {held} tokens.", {"organisation": owner, "balance": held})


@tokens.command()
@click.argument("to")
@click.argument("amount", type=click.IntRange(1))
@click.option(
    "--request-id", required=True, help="ID of this issue. All organisations that agree to it must pass the same one."
)
@click.option("--no", is_flag=True, help="Vote against an open request. You are not asked about it again.")
@with_profile
@with_output
def issue(to: str, amount: int, request_id: str, no: bool, profile: Path, out: Output) -> None:
    """Agree to issue AMOUNT tokens to TO; a majority of the consortium must agree.

    Until then, `consortium retract` withdraws your vote.
    """
    from fabric_fl.workspace import actions

    with open_session(profile) as session:
        done = actions.issue(session.ledger, session.msp_id_of(to), amount, request_id, against=no)
    out.text(done.message, done.record.to_json())


@tokens.command()
@click.argument("to")
@click.argument("amount", type=click.IntRange(1))
@with_request_id
@with_profile
@with_output
def transfer(to: str, amount: int, request_id: str, profile: Path, out: Output) -> None:
    """Pay AMOUNT of your organisation's tokens to TO."""
    from fabric_fl.workspace import trading

    with open_session(profile) as session:
        done = trading.transfer(wallet_of(session), session.msp_id_of(to), amount, request_id)
    out.text(done.message, done.record.to_json())


@tokens.command()
@click.argument("spender")
@click.argument("amount", type=click.IntRange(0))
@click.option(
    "--expected",
    type=click.IntRange(0),
    required=True,
    help="The current allowance, which AMOUNT replaces. The command fails if it has changed.",
)
@with_request_id
@with_profile
@with_output
def approve(spender: str, amount: int, expected: int, request_id: str, profile: Path, out: Output) -> None:
    """Allow SPENDER to spend AMOUNT of your organisation's tokens; 0 ends the allowance."""
    with open_session(profile) as session:
        spender = session.msp_id_of(spender)
        record = session.ledger.approve(request_id, spender, amount, expected=expected)
    out.text(called(spender) + f" may spend {amount} tokens (request {request_id}).", record.to_json())


@tokens.command()
@click.argument("owner")
@click.argument("spender")
@with_profile
@with_output
def allowance(owner: str, spender: str, profile: Path, out: Output) -> None:
    """Show how much of OWNER's tokens SPENDER may spend."""
    with open_session(profile) as session:
        owner, spender = session.msp_id_of(owner), session.msp_id_of(spender)
        amount = session.ledger.allowance(owner, spender)
    text = called(spender) + f" may spend {amount} tokens of " + called(owner) + "."
    out.text(text, {"owner": owner, "spender": spender, "amount": amount})


@tokens.command(name="transfer-from")
@click.argument("owner")
@click.argument("to")
@click.argument("amount", type=click.IntRange(1))
@with_request_id
@with_profile
@with_output
def transfer_from(owner: str, to: str, amount: int, request_id: str, profile: Path, out: Output) -> None:
    """Pay AMOUNT of OWNER's tokens to TO, from the allowance that OWNER gave you."""
    with open_session(profile) as session:
        owner, to = session.msp_id_of(owner), session.msp_id_of(to)
        record = wallet_of(session).transfer_from(owner, to, amount, request_id)
    text = f"{amount} tokens of " + called(owner) + " paid to " + called(to) + f" (request {request_id})."
    out.text(text, record.to_json())
