"""Sentences about orders of compute and offers of tokens, with their terms."""

from __future__ import annotations

from fabric_fl.ledger.display_names import called
from fabric_fl.ledger.money import money
from fl_chaincode.records import Offer, Order


def order_sentence(order: Order) -> str:
    """Return a sentence with the status, buyer, provider and price of an order of compute."""
    status = f"Order {order.request_id} of " + called(order.buyer) + f" is {order.status}: "
    return status + f"{order.quantity} {order.service} of " + called(order.provider) + f" for {order.amount} tokens."


def offer_sentence(offer: Offer) -> str:
    """Return a sentence with the status, price and terms of an offer of tokens."""
    buyer = " by " + called(offer.buyer) + f", reference {offer.reference}" if offer.buyer else ""
    status = f"Offer {offer.request_id} of " + called(offer.seller) + f" is {offer.status}" + buyer
    terms = f", on the terms “{offer.terms}”" if offer.terms else ""
    return status + f": {offer.amount} tokens for {money(offer.price, offer.currency)}{terms}."
