"""The ledger records of tokens: unspent entries, escrows, locks, allowances, and receipts for repeated requests."""

from dataclasses import dataclass

from fl_chaincode.codec import Record


@dataclass(frozen=True)
class Entry(Record):
    """``token/entry/<owner>/<id>``: an owner's unspent tokens (a UTXO): ``{"id","owner","amount","cause"}``.

    `cause` is the key of the ledger record that created the entry: an `Issue`, `Transfer`, `Spending`, `Order`, `Offer`
    or `Settlement`, or a `Task` (for the change from paying its reward budget, or the refund of what is left).
    """

    PREFIX = "token/entry"
    KEY = ("owner", "id")

    id: str
    owner: str
    amount: int
    cause: str


@dataclass(frozen=True)
class Escrow(Record):
    """``token/escrow/<task>``: ``{"task","sponsor","amount"}``: what is left of a task's locked budget."""

    PREFIX = "token/escrow"
    KEY = ("task",)

    task: str
    sponsor: str
    amount: int


@dataclass(frozen=True)
class Issue(Record):
    """``token/issue/<request_id>``: a proposal to create tokens for an organisation, and the votes for it.

    ``{"request_id","to","amount","votes":[msp],"issued":bool}``

    `issued` becomes true when a majority of the consortium has voted, which creates the tokens.
    """

    PREFIX = "token/issue"
    KEY = ("request_id",)

    request_id: str
    to: str
    amount: int
    votes: tuple[str, ...]
    issued: bool

    @property
    def is_open(self) -> bool:
        """Whether the members still have to decide this proposal: it has a vote, and the tokens are not issued."""
        return bool(self.votes) and not self.issued


@dataclass(frozen=True)
class Objection(Record):
    """``token/objection/<request_id>/<msp>``: a member's vote against an `Issue`: ``{"request_id","organisation"}``."""

    PREFIX = "token/objection"
    KEY = ("request_id", "organisation")

    request_id: str
    organisation: str


@dataclass(frozen=True)
class Supply(Record):
    """``token/supply``: ``{"supply"}``: all tokens ever issued; none are destroyed."""

    PREFIX = "token/supply"

    supply: int


@dataclass(frozen=True)
class Transfer(Record):
    """``token/transfer/<sender>/<request_id>``: the receipt of tokens:Transfer, returned if it is repeated.

    ``{"sender","request_id","inputs":[id],"to","amount","outputs":[id]}``

    `inputs` are the token entries that the transfer spent, and `outputs` those that it created.
    """

    PREFIX = "token/transfer"
    KEY = ("sender", "request_id")

    sender: str
    request_id: str
    inputs: tuple[str, ...]
    to: str
    amount: int
    outputs: tuple[str, ...]  # the payment, then the change if there is any


@dataclass(frozen=True)
class Allowance(Record):
    """``token/allowance/<owner>/<spender>``: ``{"owner","spender","amount"}``: what the spender may still spend."""

    PREFIX = "token/allowance"
    KEY = ("owner", "spender")

    owner: str
    spender: str
    amount: int


@dataclass(frozen=True)
class Approval(Record):
    """``token/approval/<owner>/<request_id>``: the receipt of tokens:Approve, returned if it is repeated.

    ``{"owner","request_id","spender","expected","amount"}``

    The request changed the spender's allowance from `expected` to `amount`.
    """

    PREFIX = "token/approval"
    KEY = ("owner", "request_id")

    owner: str
    request_id: str
    spender: str
    expected: int  # the allowance that this one replaced
    amount: int


@dataclass(frozen=True)
class Spending(Record):
    """``token/spending/<spender>/<request_id>``: the receipt of tokens:TransferFrom, returned if it is repeated.

    ``{"spender","request_id","owner","inputs":[id],"to","amount","outputs":[id]}``

    The spender used its allowance to pay `amount` from the owner's token entries `inputs`, which created `outputs`.
    """

    PREFIX = "token/spending"
    KEY = ("spender", "request_id")

    spender: str
    request_id: str
    owner: str
    inputs: tuple[str, ...]
    to: str
    amount: int
    outputs: tuple[str, ...]  # the payment, then the owner's change if there is any


@dataclass(frozen=True)
class Lock(Record):
    """``token/lock/<kind>/<owner>/<request_id>``: ``{"kind","owner","request_id","amount"}``.

    Tokens that an order or an offer holds until it ends; the owner is its buyer or seller.
    """

    PREFIX = "token/lock"
    KEY = ("kind", "owner", "request_id")

    kind: str  # order | offer
    owner: str
    request_id: str
    amount: int
