"""Orders for compute jobs, whose price in tokens stays in escrow until the order ends (see docs/market.md).

The buyer's confirmation or a majority's vote pays the provider; the provider or a majority's vote refunds the buyer.
"""

from dataclasses import dataclass, replace

from fl_chaincode import access, args, idempotency
from fl_chaincode.args import Fields, between, line
from fl_chaincode.caller import Caller
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.economy import disputes, locks, prices
from fl_chaincode.errors import FLError
from fl_chaincode.market_records import ORDER, PLACED, REFUNDED, SETTLED
from fl_chaincode.records import Ballot, Order
from fl_chaincode.state import KeyReader, Reader, Writer

SETTLE, REFUND = "settle", "refund"
OUTCOMES = (SETTLE, REFUND)
_STATUS = {SETTLE: SETTLED, REFUND: REFUNDED}


@dataclass(frozen=True)
class OrderRequest:
    """The argument of orders:Place: a compute job to buy from a provider.

    ``{"request_id","provider","service","version","quantity","job","inputs":[id]}``

    `version` is that of the provider's price list. `job` describes the work, and `inputs` are the tokens that pay.
    """

    request_id: str
    provider: str
    service: str
    version: int
    quantity: int
    job: str
    inputs: tuple[str, ...]


def order_request(what: str, text: str) -> OrderRequest:
    """Decode the JSON argument of a new order for a compute job."""
    with Fields.of(what, text) as fields:
        return OrderRequest(
            request_id=fields.take("request_id", args.identifier),
            provider=fields.take("provider", args.msp_id),
            service=fields.take("service", args.identifier),
            version=fields.integer("version", 1),
            quantity=fields.integer("quantity", 1),
            job=fields.take("job", line(200, shortest=1)),
            inputs=fields.sorted_unique("inputs", args.digest, low=1),
        )


def place(state: Writer, caller: Caller, request: OrderRequest) -> Order:
    """Order a compute job and put its price in escrow, at the version of the price list that the buyer has seen."""
    stored = state.get(Order, caller.msp_id, request.request_id)
    if stored is not None:
        idempotency.check_same(stored, request)
        return stored
    if request.provider == caller.msp_id:
        raise FLError("FL-MARKET-SELF", f"{caller.msp_id} is the provider itself")
    access.check_active(state, request.provider)
    order = Order(
        buyer=caller.msp_id,
        **vars(request),
        amount=_order_cost(state, request),
        status=PLACED,
        ended_by=None,
    )
    locks.lock(state, ORDER, order.buyer, order.request_id, order.inputs, order.amount, order.key)
    state.put(order)
    return order


def confirm(state: Writer, caller: Caller, request_id: str) -> Order:
    """Confirm, as the buyer, that a compute order was carried out; the provider gets the tokens in escrow."""
    return _end_order(state, _read_order(state, caller.msp_id, request_id), SETTLE, "confirmation")


def refund(state: Writer, caller: Caller, buyer: str, request_id: str) -> Order:
    """Refund an order as its provider: the locked tokens return to the buyer."""
    order = _read_order(state, buyer, request_id)
    if caller.msp_id != order.provider:
        raise FLError("FL-MARKET-PARTY", f"{order.provider} is the provider of this order")
    return _end_order(state, order, REFUND, "provider")


def vote(state: Writer, caller: Caller, buyer: str, request_id: str, outcome: str) -> Ballot:
    """Vote, as a member of the consortium, to settle or to refund a compute order that has not ended."""
    order = _read_order(state, buyer, request_id)
    ballot = disputes.ballot(state, caller, ORDER, buyer, request_id, outcome)
    if not disputes.was_cast(state, ballot):
        _check_placed(order)
        state.put(ballot)
    return ballot


def decide(state: Writer, _caller: Caller, buyer: str, request_id: str, outcome: str) -> Order:
    """Settle or refund a disputed compute order, as a majority of the consortium has voted."""
    order = _read_order(state, buyer, request_id)
    if order.status == PLACED:
        disputes.check_majority(state, ORDER, buyer, request_id, outcome)
    return _end_order(state, order, outcome, "vote")


def read(state: Reader, buyer: str, request_id: str) -> Order:
    """Return an order for a compute job."""
    return _read_order(state, buyer, request_id)


def _read_order(state: KeyReader, buyer: str, request_id: str) -> Order:
    stored = state.get(Order, buyer, request_id)
    if stored is None:
        raise FLError("FL-ORDER-UNKNOWN", f"{buyer} has placed no order {request_id}")
    return stored


def _order_cost(state: KeyReader, request: OrderRequest) -> int:
    """Return an order's price in tokens; reject it if the price list has changed or lacks the service."""
    listed = prices.current(state, request.provider)
    if request.version != listed.version:
        raise FLError("FL-PRICE-CHANGED", f"the price list of {request.provider} has version {listed.version}")
    price = listed.services.get(request.service)
    if price is None:
        raise FLError("FL-PRICE-UNKNOWN", f"{request.provider} lists no price for {request.service}")
    return between(1, MAX_INTEGER)("the price of the order", price * request.quantity)


def _end_order(state: Writer, order: Order, outcome: str, ended_by: str) -> Order:
    """Settle or refund a compute order, releasing its tokens to the provider or the buyer; a repeat does nothing."""
    if order.status == _STATUS[outcome]:
        return order
    _check_placed(order)
    payee = order.provider if outcome == SETTLE else order.buyer
    locks.release(state, ORDER, order.buyer, order.request_id, payee, order.key)
    ended = replace(order, status=_STATUS[outcome], ended_by=ended_by)
    state.put(ended)
    return ended


def _check_placed(order: Order) -> None:
    if order.status != PLACED:
        raise FLError("FL-ORDER-ENDED", f"the order {order.request_id} of {order.buyer} is {order.status}")
