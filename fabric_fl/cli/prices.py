"""`fabric-fl prices`: publish and show the prices, in tokens, that organisations charge for computing work."""

from __future__ import annotations

from pathlib import Path

import click

from fabric_fl.cli.support.group import CommandGroup
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.payment import with_request_id
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.display_names import called

_COLUMNS = ("PROVIDER", "VERSION", "SERVICE", "TOKENS", "DESCRIPTION")


@click.group(cls=CommandGroup)
def prices() -> None:
    """Publish and show what compute costs."""


@prices.command()
@click.argument("services", metavar="SERVICE=TOKENS...", nargs=-1, required=True)
@click.option("--description", default="", help="A description of the services, in one line.")
@with_request_id
@with_profile
@with_output
def publish(services: tuple[str, ...], description: str, request_id: str, profile: Path, out: Output) -> None:
    """Replace the organisation's price list: tokens for one unit of each SERVICE, as in gpu-hour=3."""
    from fabric_fl.workspace import trading

    try:
        listed = trading.parse_prices(services)
    except FabricFLError as error:
        raise click.BadParameter(error.message) from error
    with open_session(profile) as session:
        done = trading.publish_prices(session.ledger, listed, description, request_id)
    out.text(done.message, done.record.to_json())


@prices.command()
@click.argument("provider", required=False)
@with_profile
@with_output
def show(provider: str | None, profile: Path, out: Output) -> None:
    """Show the price list of PROVIDER, or of all providers."""
    from fl_chaincode.records import PriceList

    with open_session(profile, is_tolerant=True) as session:
        provider = provider and session.msp_id_of(provider)
        price_lists = [session.ledger.prices(provider)] if provider else list(session.ledger.records(PriceList))
    rows = [
        (called(prices.provider), prices.version, service, price, prices.description)
        for prices in price_lists
        for service, price in sorted(prices.services.items())
    ]
    out.table(_COLUMNS, rows, [prices.to_json() for prices in price_lists])
