"""The ledger records of the market, where organisations buy compute jobs with tokens and sell tokens for money."""

from collections.abc import Mapping
from dataclasses import dataclass

from fl_chaincode.codec import Record

ORDER, OFFER = "order", "offer"  # the two kinds of deal: for compute jobs, and for selling tokens
PLACED, SETTLED, REFUNDED = "placed", "settled", "refunded"
OPEN, TAKEN, WITHDRAWN, CANCELLED = "open", "taken", "withdrawn", "cancelled"


@dataclass(frozen=True)
class PriceList(Record):
    """``market/prices/<provider>``: ``{"provider","version","services":{name:int},"description"}``.

    A provider's current price, in tokens, for one unit of each compute service.
    """

    PREFIX = "market/prices"
    KEY = ("provider",)

    provider: str
    version: int  # how often the provider has published its prices
    services: Mapping[str, int]
    description: str


@dataclass(frozen=True)
class Publication(Record):
    """``market/publication/<provider>/<request_id>``: the receipt of prices:Publish, returned if it is repeated.

    ``{"provider","request_id","version","services":{name:int},"description"}``: the price list as it was published.
    """

    PREFIX = "market/publication"
    KEY = ("provider", "request_id")

    provider: str
    request_id: str
    version: int
    services: Mapping[str, int]
    description: str


@dataclass(frozen=True)
class Order(Record):
    """``market/order/<buyer>/<request_id>``: an order for a compute job, whose price stays in escrow until it ends.

    ``{"buyer","request_id","provider","service","version","quantity","amount","job","inputs":[id],"status",
    "ended_by":"confirmation"|"provider"|"vote"|null}``
    """

    PREFIX = "market/order"
    KEY = ("buyer", "request_id")

    buyer: str
    request_id: str
    provider: str
    service: str
    version: int  # of the price list
    quantity: int
    amount: int  # quantity times the listed price
    job: str  # a description of the job, or the digest of one
    inputs: tuple[str, ...]  # IDs of the buyer's token entries that paid
    status: str  # placed | settled | refunded
    ended_by: str | None


@dataclass(frozen=True)
class Offer(Record):
    """``market/offer/<seller>/<request_id>``: an offer to sell tokens for money; they stay in escrow until it ends.

    ``{"seller","request_id","inputs":[id],"amount","price","currency","terms","status","buyer":msp|null,
    "reference":text|null,"cancelled_by":[msp],"ended_by":"seller"|"confirmation"|"agreement"|"vote"|null}``
    """

    PREFIX = "market/offer"
    KEY = ("seller", "request_id")

    seller: str
    request_id: str
    inputs: tuple[str, ...]  # IDs of the seller's token entries that were spent
    amount: int  # tokens
    price: int  # for all these tokens, in the currency's smallest unit
    currency: str  # ISO 4217
    terms: str  # how the money is to be paid
    status: str  # open | taken | settled | withdrawn | cancelled
    buyer: str | None
    reference: str | None  # of the money payment outside the ledger; the buyer sets it, the seller confirms it
    cancelled_by: tuple[str, ...]  # which of the seller and the buyer have asked to cancel
    ended_by: str | None


@dataclass(frozen=True)
class Ballot(Record):
    """``market/vote/<kind>/<owner>/<request_id>/<outcome>/<msp>``: a member of the consortium's vote on a dispute.

    ``{"kind","owner","request_id","outcome","organisation"}``
    """

    PREFIX = "market/vote"
    KEY = ("kind", "owner", "request_id", "outcome", "organisation")

    kind: str  # order | offer
    owner: str  # the order's buyer, the offer's seller
    request_id: str
    outcome: str  # settle | refund of an order, settle | cancel of an offer
    organisation: str
