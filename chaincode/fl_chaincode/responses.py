"""The response types of queries that return more than a record. fl:Describe derives their schemas from them.

The SDK returns these data classes and named tuples unchanged.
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

_READERS: dict[Any, Mapping[str, Callable[[Any], Any]]] = {}  # by class, made once


class Answer(Value):
    """A data class whose fields are those of a JSON object, by their names."""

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
    """Return a function that converts a JSON value to the Python type `hint`."""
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
    """An attestation and, once it was opened, its scores."""

    attestation: Attestation
    opening: Opening | None

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Self:
        """Parse a validator's attestation from the JSON response of a contract query."""
        return cls(**fields_of(cls, value))


@dataclass(frozen=True)
class Electorate(Answer):
    """A task's current validators and quorum, how often they have changed (term), and the votes to replace them."""

    task: str
    term: int
    validators: tuple[str, ...]
    q: int
    votes: tuple[Election, ...]


@dataclass(frozen=True)
class Revealed(Answer):
    """What is needed to fetch one update.

    Attributes:
        digest: SHA-256 of the blob.
        size: The blob's size in bytes.
    """

    digest: str
    size: int
    num_examples: int


@dataclass(frozen=True)
class Exchanging(Answer):
    """The progress of a round's exchanges: the latest one's number, and the organisations that have not posted it."""

    number: int
    missing: tuple[str, ...]


@dataclass(frozen=True)
class Renewal(Answer):
    """The wait of a repeated analysis: the latest task so far, and which organisations have new patients or none."""

    last: str
    renewed: tuple[str, ...]
    awaited: tuple[str, ...]


@dataclass(frozen=True)
class Exchanged(Answer):
    """One exchange: the posted records, the missing organisations, and by message the authors at fault."""

    records: tuple[Exchange, ...]
    missing: tuple[str, ...]
    differs: Mapping[str, tuple[str, ...]]


class SpentBudget(TypedDict):
    """A privacy budget, and the epsilon of what is spent, in millionths."""

    budget: Budget
    used: int


@dataclass(frozen=True)
class Unsettled(Answer):
    """A committed round that is not yet paid, with its attestations, revealed scores and votes to settle."""

    round: Round
    attestations: Mapping[str, Attestation]
    openings: Mapping[str, Opening]
    settle_votes: tuple[str, ...]


class Cancelling(TypedDict):
    """The organisations that have asked to cancel a task, and whether they suffice."""

    wanted_by: list[str]
    decided: bool


class Action(TypedDict):
    """A call that is due from an organisation (when: now or patience) or open to it (choice), with its arguments."""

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
    absent: NotRequired[list[str]]
    to: NotRequired[str]
    amount: NotRequired[int]
    buyer: NotRequired[str]
    order: NotRequired[str]
    seller: NotRequired[str]
    offer: NotRequired[str]
    outcome: NotRequired[str]


class TaskStatus(TypedDict):
    """The current state of a task: its round, votes by kind and attempt, and reveals and attestations by organisation.

    `model` is the newest committed one, as models:Latest returns it. `absent` are the trainers that have not joined
    yet, if the task requires joining. Only a task with `crossing` has `exchange`, and only one with `series` that has
    not started has `renewal`.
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
    """A committed round and, once it was settled, what it scored and paid."""

    round: int
    j: int
    included: tuple[str, ...] | None
    settlement: Settlement | None


@dataclass(frozen=True)
class Participation(Answer):
    """In how many rounds a trainer was selected, accepted, refused, or missed, and what it was paid."""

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
    """A price per token as a fraction: price / amount."""

    price: int
    amount: int


class TradedTokens(TypedDict):
    """What was sold in one currency; sums are decimal text."""

    trades: int
    tokens: str
    money: str
    lowest: UnitPrice
    highest: UnitPrice


class SoldService(TypedDict):
    """What was sold of one service; sums are decimal text."""

    orders: int
    quantity: str
    tokens: str


class Volumes(TypedDict):
    """Offers by currency, orders by provider and service, and what is locked now by kind of deal."""

    offers: dict[str, TradedTokens]
    orders: dict[str, dict[str, SoldService]]
    locked: dict[str, int]


class KeyedRecord(TypedDict):
    """A record and its key."""

    key: str
    record: Any


class RecordPage(TypedDict):
    """Records of a kind, and where the next page starts; null after the last."""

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
