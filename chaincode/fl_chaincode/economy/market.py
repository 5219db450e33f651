"""Market statistics: the volumes and prices of all settled offers and orders."""

from fl_chaincode.market_records import OFFER, ORDER, SETTLED
from fl_chaincode.records import Lock, Offer, Order
from fl_chaincode.responses import SoldService, TradedTokens, UnitPrice, Volumes
from fl_chaincode.state import Reader


def volumes(state: Reader) -> Volumes:
    """Return the market's sales by currency and by provider's service, and the tokens that are now in escrow.

    Sums of sales are decimal text: tokens can be traded again and again, so the sums can exceed 2^53 - 1.
    """
    return {
        "offers": _settled_offer_totals_by_currency(state),
        "orders": _settled_order_totals_by_provider(state),
        "locked": {kind: sum(lock.amount for lock in state.scan(Lock, kind)) for kind in (OFFER, ORDER)},
    }


def _settled_offer_totals_by_currency(state: Reader) -> dict[str, TradedTokens]:
    traded: dict[str, list[Offer]] = {}
    for offer in state.scan(Offer):
        if offer.status == SETTLED:
            traded.setdefault(offer.currency, []).append(offer)
    return {
        currency: {
            "trades": len(offers),
            "tokens": str(sum(offer.amount for offer in offers)),
            "money": str(sum(offer.price for offer in offers)),
            "lowest": _unit_price(_offer_with_lowest_unit_price(offers)),
            "highest": _unit_price(_offer_with_highest_unit_price(offers)),
        }
        for currency, offers in traded.items()
    }


def _offer_with_lowest_unit_price(offers: list[Offer]) -> Offer:
    cheapest = offers[0]
    for offer in offers[1:]:
        if offer.price * cheapest.amount < cheapest.price * offer.amount:  # prices per token, without dividing
            cheapest = offer
    return cheapest


def _offer_with_highest_unit_price(offers: list[Offer]) -> Offer:
    highest = offers[0]
    for offer in offers[1:]:
        if offer.price * highest.amount > highest.price * offer.amount:
            highest = offer
    return highest


def _unit_price(offer: Offer) -> UnitPrice:
    """Return a price per token as a fraction: price / amount."""
    return {"price": offer.price, "amount": offer.amount}


def _settled_order_totals_by_provider(state: Reader) -> dict[str, dict[str, SoldService]]:
    sold: dict[str, dict[str, list[Order]]] = {}
    for order in state.scan(Order):
        if order.status == SETTLED:
            sold.setdefault(order.provider, {}).setdefault(order.service, []).append(order)
    return {
        provider: {
            service: {
                "orders": len(orders),
                "quantity": str(sum(order.quantity for order in orders)),
                "tokens": str(sum(order.amount for order in orders)),
            }
            for service, orders in services.items()
        }
        for provider, services in sold.items()
    }
