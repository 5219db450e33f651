"""The response types of queries that return more than a record. fl:Describe derives their schemas from them.

The SDK returns these data classes and named tuples unchanged. An *attestation* is a validator's result of recomputing
a round, and *scores* rate the trainers' updates. An *analysis* is a task that computes statistics; a *linked* one joins
organisations' columns about the same people by multi-party computation. A *repeated* one waits for enough new patients,
because the difference between two runs would otherwise expose the few that were added.
"""

import dataclasses
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from types import NoneType, UnionType
from typing import Any, NamedTuple, NotRequired, Self, TypedDict, Union, get_args, get_origin, get_type_hints

from fl_chaincode.codec import Value
from fl_chaincode.records import (
    Attestation,
    Budget,
    Election,
    Exchange,
    Head,
    Model,
    Opening,
    Reveal,
    Round,
    Settlement,
    Task,
    Update,
)

_READERS: dict[Any, Mapping[str, Callable[[Any], Any]]] = {}  # a cache of each class's field parsers


class Answer(Value):
    """The base class of query responses: a data class that is parsed from a JSON object with the same field names."""

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Self:
        """Parse a response. A missing field gets its default, and an unknown field is ignored."""
        return cls(**fields_of(cls, value))


def fields_of(kind: Any, value: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a JSON object to the values of a response class's fields, each parsed by its type hint."""
    if kind not in _READERS:
        _READERS[kind] = _json_parsers_by_field(kind)
    return {name: read(value[name]) for name, read in _READERS[kind].items() if name in value}


def _json_parsers_by_field(kind: Any) -> Mapping[str, Callable[[Any], Any]]:
    hints = get_type_hints(kind)
    names = [field.name for field in dataclasses.fields(kind)] if dataclasses.is_dataclass(kind) else list(hints)
    return {name: _json_parser_for_type(hints[name]) for name in names}


def _json_parser_for_type(hint: Any) -> Callable[[Any], Any]:
    if hasattr(hint, "from_json"):
        read: Callable[[Any], Any] = hint.from_json
        return read
    origin, inner = get_origin(hint), [argument for argument in get_args(hint) if argument is not NoneType]
    if origin in (Union, UnionType):
        present = _json_parser_for_type(inner[0])
        return lambda value: None if value is None else present(value)
    if origin is tuple:
        item = _json_parser_for_type(inner[0])
        return lambda values: tuple(map(item, values))
    if origin is Mapping:
        key, item = (int if inner[0] is int else str), _json_parser_for_type(inner[1])
        return lambda values: {key(name): item(value) for name, value in values.items()}
    return lambda value: value


class SubmittedUpdate(NamedTuple):
    """An update's commitment and, once it is revealed, its digest, size and weight."""

    update: Update
    reveal: Reveal | None

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Self:
        """Parse a participant's update from the JSON response of a contract query."""
        return cls(**fields_of(cls, value))


class Attested(NamedTuple):
    """A validator's attestation of a round, and its scores (`opening`), which are null until it has revealed them."""

    attestation: Attestation
    opening: Opening | None

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Self:
        """Parse a validator's attestation from the JSON response of a contract query."""
        return cls(**fields_of(cls, value))


@dataclass(frozen=True)
class Electorate(Answer):
    """The response of validators:Read: a task's validators, their quorum `q`, and their votes on who validates next.

    `term` counts how often the validators or the quorum have changed.
    """

    task: str
    term: int
    validators: tuple[str, ...]
    q: int
    votes: tuple[Election, ...]


@dataclass(frozen=True)
class Revealed(Answer):
    """What is needed to fetch one update.

    Attributes:
        digest: SHA-256 of the update's file, which is stored outside the ledger.
        size: that file's size in bytes.
    """

    digest: str
    size: int
    num_examples: int


@dataclass(frozen=True)
class Exchanging(Answer):
    """A multi-party computation's current step, and the parties that have not posted their digests for it."""

    number: int
    missing: tuple[str, ...]


@dataclass(frozen=True)
class Renewal(Answer):
    """The state of a repeated analysis that waits until enough organisations have new patients.

    Attributes:
        last: the task of the analysis's latest run.
        renewed: the trainers of earlier runs that have joined with new patients.
        awaited: the trainers of earlier runs that have joined without new patients.
    """

    last: str
    renewed: tuple[str, ...]
    awaited: tuple[str, ...]


@dataclass(frozen=True)
class Exchanged(Answer):
    """The response of exchanges:Read: what the parties have posted for one step of a multi-party computation.

    Attributes:
        records: the message digests that each party has posted.
        missing: the parties that have not posted yet.
        differs: for each message on which its authors disagree, the authors that may be at fault.
    """

    records: tuple[Exchange, ...]
    missing: tuple[str, ...]
    differs: Mapping[str, tuple[str, ...]]


class SpentBudget(TypedDict):
    """A privacy budget, together with the privacy loss spent so far (`used`) as an epsilon in millionths."""

    budget: Budget
    used: int


@dataclass(frozen=True)
class Unsettled(Answer):
    """A committed round that is not yet paid, with its attestations, revealed scores and votes to settle."""

    round: Round
    attestations: Mapping[str, Attestation]
    openings: Mapping[str, Opening]
    settle_votes: tuple[str, ...]


class ModelDescription(TypedDict):
    """The fields of a task that decide what its weights compute. `architecture` and `data` are SHA-256 digests."""

    kind: str
    loss: str
    architecture: str
    data: str


class ModelOrigin(TypedDict):
    """The response of models:Origin: a model's record and its description, without the rest of its task."""

    model: Model
    description: ModelDescription


class Cancelling(TypedDict):
    """The organisations that have asked to cancel a task, and whether they suffice."""

    wanted_by: list[str]
    decided: bool


class Action(TypedDict):
    """A to-do entry: a contract function that an organisation should or may call, and what the call is about.

    `when` is ``now`` (call it at once), ``patience`` (call it after waiting the task's `patience_s` seconds) or
    ``choice`` (the call is optional).
    """

    function: str
    when: str
    task: NotRequired[str]
    round: NotRequired[int]
    kind: NotRequired[str]
    attempt: NotRequired[int]
    term: NotRequired[int]
    validators: NotRequired[tuple[str, ...]]
    q: NotRequired[int]
    request_id: NotRequired[str]
    subject: NotRequired[str]
    outsiders: NotRequired[tuple[str, ...]]
    absent: NotRequired[list[str]]
    to: NotRequired[str]
    amount: NotRequired[int]
    buyer: NotRequired[str]
    order: NotRequired[str]
    seller: NotRequired[str]
    offer: NotRequired[str]
    outcome: NotRequired[str]


class TaskStatus(TypedDict):
    """The response of tasks:Status: a task's current state and round, and the calls that are due from the caller.

    `votes` lists the voters by kind of vote and then attempt, of which it has only the current one. `reveals` and
    `attestations` are by organisation. `model` is the newest committed model, as models:Latest returns it. `absent` are
    the trainers that have not joined yet, if the task requires joining. `exchange` is present only while a linked
    analysis's round is open, and `renewal` only while a repeated analysis waits to start.
    """

    task: Task
    state: str
    head: Head
    model: Model
    round: Round
    absent: list[str]
    submitted: list[str]
    reveals: dict[str, Revealed]
    votes: dict[str, dict[str, list[str]]]
    attestations: dict[str, Attestation]
    unsettled: list[Unsettled]
    cancel: Cancelling
    actions: list[Action]
    exchange: NotRequired[Exchanging]
    renewal: NotRequired[Renewal]


@dataclass(frozen=True)
class ScoredRound(Answer):
    """A committed round's accepted trainers, and its settlement (scores and payments), null until it is paid."""

    round: int
    j: int
    included: tuple[str, ...] | None
    settlement: Settlement | None


@dataclass(frozen=True)
class Participation(Answer):
    """A trainer's totals in a task: the rounds that selected it, what became of its updates, and the tokens it got.

    `accepted`, `refused` and `missed` count the rounds in which its update went into the model, was rejected, or was
    not delivered.
    """

    selected: int
    accepted: int
    refused: int
    missed: int
    paid: int


@dataclass(frozen=True)
class ScoreBoard(Answer):
    """A task's scores, by round and by trainer."""

    task: str
    rounds: tuple[ScoredRound, ...]
    participants: Mapping[str, Participation]

    def __repr__(self) -> str:
        return f"ScoreBoard({self.task!r}, {len(self.rounds)} rounds, {len(self.participants)} participants)"


class Balance(TypedDict):
    """The sum of a participant's unspent entries."""

    participant: str
    balance: int


class TotalSupply(TypedDict):
    """How many tokens there are."""

    supply: int


class Allowed(TypedDict):
    """What a spender may still spend of an owner's tokens."""

    owner: str
    spender: str
    amount: int


class UnitPrice(TypedDict):
    """A price per token as an exact fraction: `price`, in the currency's smallest unit, for `amount` tokens."""

    price: int
    amount: int


class TradedTokens(TypedDict):
    """The totals of all settled token sales in one currency, with the lowest and highest price per token.

    The sums `tokens` and `money` are decimal text, because they can exceed the largest JSON integer.
    """

    trades: int
    tokens: str
    money: str
    lowest: UnitPrice
    highest: UnitPrice


class SoldService(TypedDict):
    """The totals of one provider's settled compute orders for one service.

    The sums `quantity` and `tokens` are decimal text, because they can exceed the largest JSON integer.
    """

    orders: int
    quantity: str
    tokens: str


class Volumes(TypedDict):
    """The response of market:Volumes: the totals of token sales and of compute orders, and the tokens in escrow.

    Attributes:
        offers: the settled token sales, by currency.
        orders: the settled compute orders, by provider and then service.
        locked: the number of tokens now in escrow, under the keys ``offer`` and ``order``.
    """

    offers: dict[str, TradedTokens]
    orders: dict[str, dict[str, SoldService]]
    locked: dict[str, int]


class KeyedRecord(TypedDict):
    """A record and its key."""

    key: str
    record: Any


class RecordPage(TypedDict):
    """The response of records:Page: one page of ledger records, and the next page's bookmark (null after the last)."""

    kind: str
    records: list[KeyedRecord]
    bookmark: str | None


class RecordVersion(TypedDict):
    """The record that a transaction wrote to a key; null for a deletion. The timestamp is the client's."""

    transaction: str
    timestamp_ms: int
    record: Any


class RecordHistory(TypedDict):
    """Versions of a record, the newest first, and the bookmark of the next page; null after the oldest."""

    key: str
    versions: list[RecordVersion]
    bookmark: str | None
