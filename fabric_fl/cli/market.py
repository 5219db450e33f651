"""`fabric-fl market`: trade tokens for money. The ledger transfers the tokens; money is paid outside it."""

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
    from fl_chaincode.records import Offer

_COLUMNS = ("SELLER", "OFFER", "TOKENS", "PRICE", "CURRENCY", "STATUS", "BUYER", "REFERENCE", "ENDED BY", "TERMS")
_STATUSES = ("open", "taken", "settled", "withdrawn", "cancelled")


@click.group(cls=CommandGroup)
def market() -> None:
    """Sell and buy tokens for money, and show past trades."""


@market.command()
@click.argument("amount", type=click.IntRange(1))
@click.argument("price", type=click.IntRange(1))
@click.argument("currency")
@click.option("--terms", default="", help="How the money is to be paid, in a line.")
@with_request_id
@with_profile
@with_output
def offer(amount: int, price: int, currency: str, terms: str, request_id: str, profile: Path, out: Output) -> None:
    """Offer AMOUNT tokens for PRICE in the smallest unit of CURRENCY, as in 40 1000 EUR for ten euros."""
    from fabric_fl.workspace import trading

    with open_session(profile) as session:
        done = trading.make_offer(wallet_of(session), amount, price, currency, terms, request_id)
    out.text(done.message, done.record.to_json())


@market.command()
@click.argument("seller")
@click.argument("offer")
@click.argument("reference")
@with_profile
@with_output
def take(seller: str, offer: str, reference: str, profile: Path, out: Output) -> None:
    """Take SELLER's OFFER, to be paid under REFERENCE, such as the number of an invoice."""
    from fabric_fl.workspace import trading

    with open_session(profile) as session:
        done = trading.take_offer(session.ledger, session.msp_id_of(seller), offer, reference)
    out.text(done.message, done.record.to_json())


@market.command()
@click.argument("offer")
@with_profile
@with_output
def withdraw(offer: str, profile: Path, out: Output) -> None:
    """Withdraw your OFFER, if nobody has taken it."""
    from fabric_fl.workspace import trading

    with open_session(profile) as session:
        done = trading.withdraw_offer(session.ledger, offer)
    out.text(done.message, done.record.to_json())


@market.command()
@click.argument("offer")
@click.argument("reference")
@with_profile
@with_output
def confirm(offer: str, reference: str, profile: Path, out: Output) -> None:
    """Confirm that the money for your OFFER has arrived under REFERENCE. The buyer then gets the tokens."""
    from fabric_fl.workspace import trading

    with open_session(profile) as session:
        done = trading.confirm_offer(session.ledger, offer, reference)
    out.text(done.message, done.record.to_json())


@market.command()
@click.argument("seller")
@click.argument("offer")
@with_profile
@with_output
def cancel(seller: str, offer: str, profile: Path, out: Output) -> None:
    """Ask to cancel SELLER's OFFER after it was taken. It is cancelled when both buyer and seller have asked."""
    from fabric_fl.workspace import trading

    with open_session(profile) as session:
        done = trading.cancel_offer(session.ledger, session.msp_id_of(seller), offer)
    out.text(done.message, done.record.to_json())


@market.command()
@click.argument("seller")
@click.argument("offer")
@click.argument("outcome", type=click.Choice(["settle", "cancel"]))
@with_profile
@with_output
def vote(seller: str, offer: str, outcome: str, profile: Path, out: Output) -> None:
    """Vote on a dispute about SELLER's OFFER. An outcome takes effect when a majority has voted for it."""
    from fabric_fl.workspace import actions

    with open_session(profile) as session:
        done = actions.vote_on_offer(session.ledger, session.msp_id_of(seller), offer, outcome)
    out.text(done.message, done.record.to_json())


@market.command(name="list")
@click.option("--seller", help="Only offers of this seller.")
@click.option("--buyer", help="Only offers that this buyer has taken.")
@click.option(
    "--status", type=click.Choice(_STATUSES), help="Only offers with this status; settled ones are the trades."
)
@with_profile
@with_output
def list_(seller: str | None, buyer: str | None, status: str | None, profile: Path, out: Output) -> None:
    """List offers."""
    from fl_chaincode.records import Offer

    with open_session(profile, is_tolerant=True) as session:
        seller, buyer = (name and session.msp_id_of(name) for name in (seller, buyer))
        given = {"seller": seller, "buyer": buyer, "status": status}
        offers = list(session.ledger.records(Offer, {name: value for name, value in given.items() if value}))
    out.table(_COLUMNS, map(_offer_table_row, offers), [offer.to_json() for offer in offers])


@market.command()
@with_profile
@with_output
def volumes(profile: Path, out: Output) -> None:
    """Show the volume of trades, by currency and by each provider's services."""
    from fabric_fl.ledger.money import in_major_units

    with open_session(profile) as session:
        sums = session.ledger.volumes()
    rows: list[tuple[object, ...]] = [
        ("tokens", currency, traded["trades"], traded["tokens"], in_major_units(int(traded["money"]), currency))
        for currency, traded in sorted(sums["offers"].items())
    ]
    rows += [
        (service, called(provider), sold["orders"], sold["tokens"], None)
        for provider, services in sorted(sums["orders"].items())
        for service, sold in sorted(services.items())
    ]
    out.table(("WHAT", "CURRENCY OR PROVIDER", "TRADES", "TOKENS", "MONEY"), rows, sums)


def _offer_table_row(offer: Offer) -> tuple[object, ...]:
    from fabric_fl.ledger.money import in_major_units

    return (
        *(called(offer.seller), offer.request_id, offer.amount, in_major_units(offer.price, offer.currency)),
        *(offer.currency, offer.status, called(offer.buyer or ""), offer.reference, offer.ended_by),
        offer.terms or None,
    )
