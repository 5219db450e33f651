"""Ledger client methods for the market: price lists, orders for computing work, and offers to trade tokens.

`fabric-fl docs market` has the states.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from fabric_fl.ledger.transport import ContractCalls, decoded
from fl_chaincode.records import Ballot, Offer, Order, PriceList, Publication


class MarketCalls(ContractCalls):
    """Calls for price lists, orders and token offers. An order or offer is identified by its maker and request ID."""

    def publish_prices(self, request_id: str, services: Mapping[str, int], description: str = "") -> Publication:
        """Replace the caller's price list: tokens for one unit of each service."""
        fields = {"request_id": request_id, "services": dict(services), "description": description}
        return self._write(Publication, "prices:Publish", fields)

    def prices(self, provider: str) -> PriceList:
        """Return a provider's current price list for its services."""
        return self._read(PriceList, "prices:Read", provider)

    # Orders

    def place_order(
        self,
        request_id: str,
        inputs: Iterable[str],
        *,
        provider: str,
        service: str,
        version: int,
        quantity: int,
        job: str,
    ) -> Order:
        """Order a job from a provider, and hold the tokens that it costs in escrow.

        Args:
            request_id: The order's ID, unique among the caller's orders.
            inputs: ids of the caller's token entries that cover the price.
            provider: The provider's MSP ID.
            service: The name of a service in the provider's price list.
            version: The version of that price list. The order is rejected if the list has changed.
            quantity: The number of units of the service.
            job: A one-line description of the job.
        """
        fields = {"provider": provider, "service": service, "version": version, "quantity": quantity, "job": job}
        return self._write(Order, "orders:Place", {"request_id": request_id, "inputs": list(inputs), **fields})

    def confirm_order(self, order: str) -> Order:
        """Confirm that the caller's order was carried out, which pays the provider."""
        return self._write(Order, "orders:Confirm", order)

    def refund_order(self, buyer: str, order: str) -> Order:
        """Refund a job order as its provider, which returns the escrowed tokens to the buyer."""
        return self._write(Order, "orders:Refund", buyer, order)

    def vote_on_order(self, buyer: str, order: str, outcome: str) -> Ballot:
        """Vote to "settle" or "refund" a disputed job order. `decide_order` applies the majority's outcome."""
        return self._write(Ballot, "orders:Vote", buyer, order, outcome)

    def decide_order(self, buyer: str, order: str, outcome: str) -> Order:
        """Settle or refund a disputed job order, once a majority has voted for that outcome."""
        return self._write(Order, "orders:Decide", buyer, order, outcome)

    def order(self, buyer: str, order: str) -> Order:
        """Return the record of a job order, by its buyer and ID."""
        return self._read(Order, "orders:Read", buyer, order)

    # Offers

    def make_offer(
        self, request_id: str, inputs: Iterable[str], *, amount: int, price: int, currency: str, terms: str = ""
    ) -> Offer:
        """Offer tokens for sale for money, and hold them in escrow.

        Args:
            request_id: The offer's ID, unique among the caller's offers.
            inputs: ids of the caller's token entries that cover the amount.
            amount: The number of tokens.
            price: The total price, in the currency's smallest unit.
            currency: The three-letter ISO 4217 code.
            terms: How the money is to be paid, in a line.
        """
        fields = {"amount": amount, "price": price, "currency": currency, "terms": terms}
        return self._write(Offer, "offers:Make", {"request_id": request_id, "inputs": list(inputs), **fields})

    def take_offer(self, seller: str, offer: str, reference: str) -> Offer:
        """Accept a seller's offer of tokens, giving the reference of the money transfer that will pay for them."""
        return self._write(Offer, "offers:Take", seller, offer, reference)

    def withdraw_offer(self, offer: str) -> Offer:
        """Withdraw the caller's offer of tokens before a buyer takes it, which releases the tokens from escrow."""
        return self._write(Offer, "offers:Withdraw", offer)

    def confirm_offer(self, offer: str, reference: str) -> Offer:
        """Confirm, as the seller of tokens, that the buyer's money has arrived, which gives the buyer the tokens."""
        return self._write(Offer, "offers:Confirm", offer, reference)

    def cancel_offer(self, seller: str, offer: str) -> Offer:
        """Ask to cancel a sale of tokens that a buyer has accepted. Both seller and buyer must ask."""
        return self._write(Offer, "offers:Cancel", seller, offer)

    def vote_on_offer(self, seller: str, offer: str, outcome: str) -> Ballot:
        """Vote to "settle" or "cancel" a disputed sale of tokens. `decide_offer` applies the majority's outcome."""
        return self._write(Ballot, "offers:Vote", seller, offer, outcome)

    def decide_offer(self, seller: str, offer: str, outcome: str) -> Offer:
        """Settle or cancel a disputed sale of tokens, once a majority has voted for that outcome."""
        return self._write(Offer, "offers:Decide", seller, offer, outcome)

    def offer(self, seller: str, offer: str) -> Offer:
        """Return the record of an offer to sell tokens, by its seller and ID."""
        return self._read(Offer, "offers:Read", seller, offer)

    def volumes(self) -> dict[str, Any]:
        """Return the token market's statistics: sales per currency and per service, and the tokens held in escrow."""
        return dict(decoded(self._evaluate("market:Volumes")))
