"""Token transfers, price lists, orders of compute and sales of tokens, shared by the commands and the web pages.

A function that takes a `request_id` acts once, however often it is called with the same one. The others are
repeatable too, because the contract returns an order or offer that already has the wanted state.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import called, organisations
from fabric_fl.ledger.wallet import Wallet
from fabric_fl.reporting.trades import offer_sentence, order_sentence
from fabric_fl.workspace.actions import ActionResult
from fl_chaincode.records import Offer, Order, Publication, Transfer


def transfer(wallet: Wallet, to: str, amount: int, request_id: str) -> ActionResult[Transfer]:
    """Pay tokens to another organisation."""
    record = wallet.transfer(to, amount, request_id)
    return ActionResult(f"{amount} tokens paid to " + called(to) + f" (request {request_id}).", record)


def parse_prices(entries: Iterable[str]) -> dict[str, int]:
    """Return the tokens for one unit of each service, from entries such as "gpu-hour=3".

    Raises:
        FabricFLError: An entry is not of the form SERVICE=TOKENS.
    """
    prices = {}
    for entry in entries:
        service, _, price = entry.partition("=")
        if not (service and price.isascii() and price.isdigit() and len(price) < 17):
            raise FabricFLError(
                f"{entry!r} is not of the form gpu-hour=3",
                code="FL-MARKET-PRICES",
                remedy="Write each service's name, an equals sign and a whole number of tokens, without spaces.",
            )
        prices[service] = int(price)
    return prices


def publish_prices(
    ledger: FLLedger, prices: Mapping[str, int], description: str, request_id: str
) -> ActionResult[Publication]:
    """Replace the organisation's price list."""
    record = ledger.publish_prices(request_id, prices, description)
    return ActionResult(f"Price list {record.version} of " + called(record.provider) + " published.", record)


def place_order(
    wallet: Wallet,
    provider: str,
    service: str,
    quantity: int,
    job: str,
    request_id: str,
    *,
    version: int | None = None,
    max_price: int | None = None,
) -> ActionResult[Order]:
    """Order units of a provider's compute service, and lock the tokens that they cost."""
    return _order_action_result(
        wallet.order(provider, service, quantity, job, request_id, version=version, max_price=max_price)
    )


def confirm_order(ledger: FLLedger, order: str) -> ActionResult[Order]:
    """Confirm that the organisation's order was carried out, which pays the provider."""
    return _order_action_result(ledger.confirm_order(order))


def refund_order(ledger: FLLedger, buyer: str, order: str) -> ActionResult[Order]:
    """Refund an order of compute as its provider: the locked tokens go back to the buyer."""
    return _order_action_result(ledger.refund_order(buyer, order))


def make_offer(
    wallet: Wallet, amount: int, price: int, currency: str, terms: str, request_id: str
) -> ActionResult[Offer]:
    """Offer tokens for sale at a price in the currency's minor unit, such as cents, and lock those tokens."""
    return _offer_action_result(wallet.offer(amount, price, currency, terms, request_id))


def take_offer(ledger: FLLedger, seller: str, offer: str, reference: str) -> ActionResult[Offer]:
    """Accept another organisation's offer to sell tokens, with the reference under which the money will be paid."""
    return _offer_action_result(ledger.take_offer(seller, offer, reference))


def withdraw_offer(ledger: FLLedger, offer: str) -> ActionResult[Offer]:
    """Withdraw the organisation's offer to sell tokens, if no buyer has accepted it."""
    return _offer_action_result(ledger.withdraw_offer(offer))


def confirm_offer(ledger: FLLedger, offer: str, reference: str) -> ActionResult[Offer]:
    """Confirm that the money for the organisation's offer has arrived, which gives the buyer the tokens."""
    return _offer_action_result(ledger.confirm_offer(offer, reference))


def cancel_offer(ledger: FLLedger, seller: str, offer: str) -> ActionResult[Offer]:
    """Ask to cancel an accepted sale of tokens. It is cancelled when both buyer and seller have asked."""
    record = ledger.cancel_offer(seller, offer)
    requesters = " Asked for by " + organisations(record.cancelled_by) + "." if record.ended_by is None else ""
    return ActionResult(offer_sentence(record) + requesters, record)


def _order_action_result(record: Order) -> ActionResult[Order]:
    return ActionResult(order_sentence(record), record)


def _offer_action_result(record: Offer) -> ActionResult[Offer]:
    return ActionResult(offer_sentence(record), record)
