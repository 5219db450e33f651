"""`fabric-fl orders`: buy computing work from another organisation at its listed price, with tokens in escrow."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from fabric_fl.cli.support.group import CommandGroup
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.payment import wallet_of, with_request_id
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.ledger.display_names import called

if TYPE_CHECKING:
    from fl_chaincode.records import Order

_COLUMNS = ("BUYER", "ORDER", "PROVIDER", "SERVICE", "QUANTITY", "TOKENS", "STATUS", "ENDED BY", "JOB")


@click.group(cls=CommandGroup)
def orders() -> None:
    """Order compute and pay for it."""


@orders.command()
@click.argument("provider")
@click.argument("service")
@click.argument("quantity", type=click.IntRange(1))
@click.argument("job")
@click.option("--max-price", type=click.IntRange(1), help="Order only if one unit costs at most so many tokens.")
@with_request_id
@with_profile
@with_output
def place(
    provider: str,
    service: str,
    quantity: int,
    job: str,
    max_price: int | None,
    request_id: str,
    profile: Path,
    out: Output,
) -> None:
    """Order QUANTITY units of PROVIDER's SERVICE for JOB at its present price, and lock the tokens."""
    from fabric_fl.workspace import trading

    with open_session(profile) as session:
        done = trading.place_order(
            wallet_of(session), session.msp_id_of(provider), service, quantity, job, request_id, max_price=max_price
        )
    out.text(done.message, done.record.to_json())


@orders.command()
@click.argument("order")
@with_profile
@with_output
def confirm(order: str, profile: Path, out: Output) -> None:
    """Confirm that your ORDER was carried out. This pays the provider."""
    from fabric_fl.workspace import trading

    with open_session(profile) as session:
        done = trading.confirm_order(session.ledger, order)
    out.text(done.message, done.record.to_json())


@orders.command()
@click.argument("buyer")
@click.argument("order")
@with_profile
@with_output
def refund(buyer: str, order: str, profile: Path, out: Output) -> None:
    """Refund BUYER's ORDER, as its provider."""
    from fabric_fl.workspace import trading

    with open_session(profile) as session:
        done = trading.refund_order(session.ledger, session.msp_id_of(buyer), order)
    out.text(done.message, done.record.to_json())


@orders.command()
@click.argument("buyer")
@click.argument("order")
@click.argument("outcome", type=click.Choice(["settle", "refund"]))
@with_profile
@with_output
def vote(buyer: str, order: str, outcome: str, profile: Path, out: Output) -> None:
    """Vote on a dispute about BUYER's ORDER. An outcome takes effect when a majority has voted for it."""
    from fabric_fl.workspace import actions

    with open_session(profile) as session:
        done = actions.vote_on_order(session.ledger, session.msp_id_of(buyer), order, outcome)
    out.text(done.message, done.record.to_json())


@orders.command(name="list")
@click.option("--buyer", help="Only orders of this buyer.")
@click.option("--provider", help="Only orders from this provider.")
@click.option("--status", type=click.Choice(["placed", "settled", "refunded"]), help="Only orders with this status.")
@with_profile
@with_output
def list_(buyer: str | None, provider: str | None, status: str | None, profile: Path, out: Output) -> None:
    """List orders."""
    from fl_chaincode.records import Order

    with open_session(profile, is_tolerant=True) as session:
        buyer, provider = (name and session.msp_id_of(name) for name in (buyer, provider))
        given = {"buyer": buyer, "provider": provider, "status": status}
        listed = list(session.ledger.records(Order, {name: value for name, value in given.items() if value}))
    out.table(_COLUMNS, map(_order_table_row, listed), [order.to_json() for order in listed])


def _order_table_row(order: Order) -> tuple[object, ...]:
    return (
        *(called(order.buyer), order.request_id, called(order.provider), order.service, order.quantity),
        *(order.amount, order.status, order.ended_by, order.job),
    )
