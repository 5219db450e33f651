"""An organisation's payments. The wallet chooses the token entries, and names a request if the caller does not."""

from __future__ import annotations

import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.coin_selection import pay_from
from fabric_fl.ledger.transport import LedgerRefused
from fl_chaincode.codec import Record
from fl_chaincode.records import Offer, Order, Spending, Transfer

T = TypeVar("T")


@dataclass(frozen=True)
class Wallet:
    """Pay in the name of one organisation. A call that is repeated with the same `request_id` pays once.

    All methods raise `LedgerRefused` if the contract rejects the payment.
    """

    ledger: FLLedger
    msp_id: str

    def transfer(self, to: str, tokens: int, request_id: str | None = None) -> Transfer:
        """Pay tokens to another organisation."""
        name, earlier = self._request(Transfer, request_id)
        return self._pay(tokens, earlier, lambda entries: self.ledger.transfer(name, entries, to, tokens))

    def transfer_from(self, owner: str, to: str, tokens: int, request_id: str | None = None) -> Spending:
        """Pay with the tokens of an owner that has allowed it."""
        name, earlier = self._request(Spending, request_id)
        return self._pay(
            tokens, earlier, lambda entries: self.ledger.transfer_from(name, owner, entries, to, tokens), owner
        )

    def order(self, provider: str, service: str, quantity: int, job: str, request_id: str | None = None) -> Order:
        """Order units of a provider's service at its present price, and lock what they cost."""
        name, earlier = self._request(Order, request_id)
        listed = self.ledger.prices(provider)
        version = earlier["version"] if earlier else listed.version
        return self._pay(
            listed.services.get(service, 0) * quantity,
            earlier,
            lambda entries: self.ledger.place_order(
                name, entries, provider=provider, service=service, version=version, quantity=quantity, job=job
            ),
        )

    def offer(self, tokens: int, price: int, currency: str, terms: str = "", request_id: str | None = None) -> Offer:
        """Offer tokens for a price in the currency's smallest unit, and lock them."""
        name, earlier = self._request(Offer, request_id)
        return self._pay(
            tokens,
            earlier,
            lambda entries: self.ledger.make_offer(
                name, entries, amount=tokens, price=price, currency=currency, terms=terms
            ),
        )

    def _request(self, kind: type[Record], request_id: str | None) -> tuple[str, dict[str, Any] | None]:
        """Return a request's name, and the record that an earlier request of that name has left."""
        if request_id is None:
            return uuid.uuid4().hex, None
        try:
            return request_id, self.ledger.record(kind.key_of(self.msp_id, request_id))
        except LedgerRefused as error:
            if error.code != "FL-RECORD-UNKNOWN":
                raise
            return request_id, None

    def _pay(
        self, tokens: int, earlier: dict[str, Any] | None, pay: Callable[[tuple[str, ...]], T], owner: str | None = None
    ) -> T:
        """Return what `pay` returns for entries that cover the tokens. A repetition names the same entries again."""
        if earlier is not None:
            return pay(tuple(earlier["inputs"]))
        owner = owner or self.msp_id

        def covered(entries: tuple[str, ...]) -> T:
            if tokens > 0 and not entries:  # The contract would only say that a list is empty.
                raise LedgerRefused("FL-TOKEN-FUNDS", f"{owner} has no tokens, and {tokens} are needed")
            return pay(entries)

        return pay_from(self.ledger, owner, tokens, covered)
