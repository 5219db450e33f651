"""The ledger records of rounds, updates, attestations, models and settlements. All other records are re-exported.

All carry ``"schema":1``. Absent values are null; only the later fields that a record's ABSENT names are left out.
Participants and organisations are MSP ids, hashes 64 hex digits, numbers integers. Lists of participants are sorted
unless said otherwise.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from types import MappingProxyType
from typing import Self, TypedDict

from fl_chaincode.codec import SCHEMA, Record, Value
from fl_chaincode.market_records import Ballot, Offer, Order, PriceList, Publication
from fl_chaincode.member_records import (
    ACTIVE,
    ADD,
    ADMIT,
    CANCEL,
    DISMISS,
    MOTIONS,
    ON_THE_CHANNEL,
    REINSTATE,
    REMOVE,
    SUSPEND,
    SUSPENDED,
    WITHDRAWN,
    Budget,
    Consortium,
    Declaration,
    Declared,
    Motion,
    Participant,
)
from fl_chaincode.specification import (
    MASKING,
    AggregationSpec,
    CrossingSpec,
    MaskingSpec,
    ModelSpec,
    PrivacySpec,
    QuantisationSpec,
    ScoringSpec,
    ServerSpec,
    StopSpec,
    Task,
    TrainingSpec,
)
from fl_chaincode.task_records import (
    CANCELLED,
    FINISHED,
    RUNNING,
    Cancellation,
    Charge,
    Decline,
    Election,
    Exchange,
    Head,
    Join,
    Masking,
    Rehearsal,
    Series,
    Validation,
)
from fl_chaincode.token_records import Allowance, Approval, Entry, Escrow, Issue, Lock, Spending, Supply, Transfer
from fl_chaincode.training.mask_groups import Groups, complete_group_members

__all__ = [
    "ABORT",
    "ABORTED",
    "ACTIVE",
    "ADD",
    "ADMIT",
    "CANCEL",
    "CANCELLED",
    "CLOSE",
    "COMMITTED",
    "DISMISS",
    "DISPUTED",
    "FINISHED",
    "KINDS",
    "MASKING",
    "MOTIONS",
    "ON_THE_CHANNEL",
    "OPEN",
    "REINSTATE",
    "REMOVE",
    "RUNNING",
    "SCHEMA",
    "SEALED",
    "SETTLE",
    "SUSPEND",
    "SUSPENDED",
    "WAITING",
    "WITHDRAWN",
    "Account",
    "AggregationSpec",
    "Allowance",
    "Approval",
    "Attestation",
    "Ballot",
    "Budget",
    "Cancellation",
    "Charge",
    "Consortium",
    "CrossingSpec",
    "Declaration",
    "Declared",
    "Decline",
    "Election",
    "Entry",
    "Escrow",
    "Exchange",
    "Head",
    "Issue",
    "Join",
    "Lock",
    "Mark",
    "Masking",
    "MaskingSpec",
    "Merit",
    "Model",
    "ModelSpec",
    "Motion",
    "Offer",
    "Opening",
    "Order",
    "Participant",
    "PriceList",
    "PrivacySpec",
    "Publication",
    "QuantisationSpec",
    "Rehearsal",
    "Reveal",
    "RevokedDeclaration",
    "Round",
    "ScoringSpec",
    "Series",
    "ServerSpec",
    "Settlement",
    "Spending",
    "Standing",
    "StopSpec",
    "Supply",
    "Task",
    "TrainingSpec",
    "Transfer",
    "Update",
    "Validation",
    "Vote",
]

WAITING = "waiting"
OPEN, SEALED, DISPUTED, COMMITTED, ABORTED = "open", "sealed", "disputed", "committed", "aborted"
CLOSE, ABORT, SETTLE = "close", "abort", "settle"
KINDS = (CLOSE, ABORT, SETTLE)


@dataclass(frozen=True)
class Round(Record):
    """``round/<task>/<number>``: one attempt of the organisations to make the j-th model.

    ``{"task","number","j","base","selected":[msp],"moved":[msp],"min_updates","validators":[msp],"q","status","attempt",
    "set":[msp]|null,"included":[msp]|null,"missed":[msp],"term","declarations":{msp:number},"refused":{msp:code}}``

    A round that waits for the task's trainers has selected nobody yet. The attempt is 0 while updates come in and at
    least 1 from SEALED on. `selected` is in order of selection; `moved` are those whom earlier runs for this model, or
    the content of their update for the model before it, moved to the end of that order. `set` are those who had
    submitted when the round was sealed. `included` is null until it is fixed by disagreement about what can be fetched
    (then it names what is to be included or refused), and in a committed round is what went into the model. `missed`
    are, in a final round, the selected whose update never arrived or could not be fetched. `term` counts how often V
    has changed. `declarations` are those of the selected for the task's purpose. `refused` are, in an aborted round,
    those whose update q votes to abort called invalid; in a committed one the model names them.

    A masked round has ``"groups":[[msp]]`` as well, elsewhere absent: a group is selected, and summed, whole or not at
    all. Under ``merit`` and ``standing`` there is ``"turns":{msp:int}``: how often each was selected before. A round
    that is not masked has its task's ``"sending":"sealed"``, if the task has it.
    """

    PREFIX = "round"
    KEY = ("task", "number")
    ABSENT = ("groups", "turns", "sending")

    task: str
    number: int
    j: int
    base: str
    selected: tuple[str, ...]
    moved: tuple[str, ...]
    min_updates: int
    validators: tuple[str, ...]
    q: int
    status: str  # waiting | open | sealed | disputed | committed | aborted
    attempt: int
    set: tuple[str, ...] | None
    included: tuple[str, ...] | None
    missed: tuple[str, ...]
    term: int = 0
    declarations: Mapping[str, int] = field(default_factory=dict)
    refused: Mapping[str, str] = field(default_factory=dict)
    groups: Groups | None = None
    turns: Mapping[str, int] | None = None
    sending: str | None = None

    @property
    def publishes(self) -> bool:
        """Whether trainers send an update in one transaction, updates:Publish, instead of by commit and reveal."""
        return self.groups is not None or self.sending is not None

    @property
    def final(self) -> bool:
        """Whether the round has ended, by being committed or aborted."""
        return self.status in (COMMITTED, ABORTED)

    def usable(self, present: Sequence[str]) -> tuple[str, ...]:
        """Return those of `present` whose updates can be summed: in a masked round, only members of complete groups."""
        return tuple(present) if self.groups is None else complete_group_members(self.groups, present)

    def effective(self, submitted: tuple[str, ...]) -> Self:
        """Return the round with its effective status: SEALED as soon as every selected participant has submitted."""
        if self.status == OPEN and all(participant in submitted for participant in self.selected):
            return self.sealed(submitted)
        return self

    def sealed(self, submitted: tuple[str, ...]) -> Self:
        """Return a copy of the round that is closed to further updates, with these submitters, in its first attempt."""
        return replace(self, status=SEALED, attempt=1, set=tuple(sorted(submitted)))


@dataclass(frozen=True)
class Update(Record):
    """``update/<task>/<round>/<participant>``: ``{"task","round","participant","commitment"}``."""

    PREFIX = "update"
    KEY = ("task", "round", "participant")

    task: str
    round: int
    participant: str
    commitment: str


@dataclass(frozen=True)
class Reveal(Record):
    """``reveal/<task>/<round>/<participant>``: the opening of an update.

    ``{"task","round","participant","digest","size","num_examples","nonce"}``
    """

    PREFIX = "reveal"
    KEY = ("task", "round", "participant")

    task: str
    round: int
    participant: str
    digest: str  # of the update's blob
    size: int  # bytes of it
    num_examples: int
    nonce: str


@dataclass(frozen=True)
class Vote(Record):
    """``vote/<task>/<round>/<kind>/<attempt>/<msp>``: a validator wants a phase of the round to end.

    ``{"task","round","kind","attempt","organisation","refused":{msp:code}}``
    """

    PREFIX = "vote"
    KEY = ("task", "round", "kind", "attempt", "organisation")

    task: str
    round: int
    kind: str  # close | abort | settle
    attempt: int
    organisation: str
    refused: Mapping[str, str] = field(default_factory=dict)  # of a vote to abort: whose updates are invalid, and why


@dataclass(frozen=True)
class Attestation(Record):
    """``attestation/<task>/<round>/<msp>``: a validator's result of recomputing the round.

    ``{"task","round","organisation","attempt","version","result","included":[msp],"refused":{msp:code},"model","state",
    "fetched":[digest],"proof","score_commitment":hash|null}``
    """

    PREFIX = "attestation"
    KEY = ("task", "round", "organisation")

    task: str
    round: int
    organisation: str
    attempt: int
    version: int
    result: str
    included: tuple[str, ...]
    refused: Mapping[str, str]
    model: str
    state: str
    fetched: tuple[str, ...]
    proof: str
    score_commitment: str | None


@dataclass(frozen=True)
class Opening(Record):
    """``opening/<task>/<round>/<msp>``: the scores that an attestation committed to.

    ``{"task","round","organisation","nonce","scores":{msp:int},"metrics":{name:int}}``

    Scores are in millionths, metrics as the task's validators agree (losses and rates in millionths as well).

    Under the rule ``merit``, `scores` say how much each update helped, and ``"new":{msp:int}`` how much of that was
    new. Elsewhere `new` is absent.
    """

    PREFIX = "opening"
    KEY = ("task", "round", "organisation")
    ABSENT = ("new",)

    task: str
    round: int
    organisation: str
    nonce: str
    scores: Mapping[str, int]
    metrics: Mapping[str, int]
    new: Mapping[str, int] | None = None


class RevokedDeclaration(TypedDict):
    """A declaration that went into the j-th model, this one or an ancestor of it, and was revoked since."""

    participant: str
    purpose: str
    number: int
    j: int


Mark = RevokedDeclaration  # the name in earlier versions


@dataclass(frozen=True)
class Model(Record):
    """``model/<task>/<j>``: a committed model; j = 0 is the initial one, of round 0, with nulls.

    ``{"task","j","round","attempt","base":hash|null,"digest","state":hash|null,"included":[msp],"refused":{msp:code},
    "result":hash|null,"aggregate":hash|null,"attested_by":[msp],"declarations":{msp:number},"revoked":[…]}``

    `revoked` is found when a model is read, and empty in the world state.
    """

    PREFIX = "model"
    KEY = ("task", "j")

    task: str
    j: int
    round: int
    attempt: int
    base: str | None
    digest: str
    state: str | None
    included: tuple[str, ...]
    refused: Mapping[str, str]
    result: str | None
    aggregate: str | None  # A, which opens the proofs of those in attested_by
    attested_by: tuple[str, ...]  # the quorum at the moment of the commit
    declarations: Mapping[str, int] = field(default_factory=dict)  # of the included, for the task's purpose
    revoked: tuple[RevokedDeclaration, ...] = ()


@dataclass(frozen=True)
class Settlement(Record):
    """``settlement/<task>/<round>``: what a committed round paid, once.

    ``{"task","round","j","share","scores":{msp:int},"payments":{msp:int},"scorers":[msp],"metrics":{name:int}}``

    Scores has every included participant, payments those above 0. Scores and metrics are lower medians over the
    openings of `scorers`. What the payments leave of the share stays in escrow.

    Under the rules ``merit`` and ``standing``, `scores` are the middle scores, and ``"grades":{msp:int}`` is each
    participant's contribution after the round, of which 1,000,000 is average. ``standing`` also has ``"gain":int``, the
    middle one of the scorers' sums. Elsewhere both are absent.
    """

    ABSENT = ("gain", "grades")

    PREFIX = "settlement"
    KEY = ("task", "round")

    task: str
    round: int
    j: int
    share: int
    scores: Mapping[str, int]
    payments: Mapping[str, int]
    scorers: tuple[str, ...]
    metrics: Mapping[str, int]
    gain: int | None = None
    grades: Mapping[str, int] | None = None


@dataclass(frozen=True)
class Standing(Record):
    """``standing/<task>/<msp>``: an organisation's cumulative scores in a task with the rule ``standing``.

    ``{"task","participant","credit","mean","doubt"}``, in millionths: the sum of its scores, the sum of the average
    scores in the same rounds, and the scorers' disagreement. See standing_rule.py.
    """

    PREFIX = "standing"
    KEY = ("task", "participant")

    task: str
    participant: str
    credit: int
    mean: int
    doubt: int

    @classmethod
    def empty(cls, task: str, participant: str) -> Self:
        """Return the cumulative scores, all zero, of a participant that has not been scored in the task yet."""
        return cls(task, participant, credit=0, mean=0, doubt=0)


@dataclass(frozen=True)
class Account(Value):
    """``{"own","typical","doubt","disagreement"}``: sums over an organisation's rounds, in millionths of the loss.

    They are its own scores, the typical update's scores, the doubt about its own, and the typical disagreement among
    scorers. See merit_rule.py.
    """

    own: int
    typical: int
    doubt: int
    disagreement: int


@dataclass(frozen=True)
class Merit(Record):
    """``merit/<task>/<msp>``: an organisation's two accounts in a task with the rule ``merit``.

    ``{"task","participant","helped":account,"new":account}``: how much its updates helped, and how much of it was new.
    """

    PREFIX = "merit"
    KEY = ("task", "participant")
    NESTED = MappingProxyType({"helped": Account, "new": Account})

    task: str
    participant: str
    helped: Account
    new: Account

    @classmethod
    def empty(cls, task: str, participant: str) -> Self:
        """Return the score accounts, all zero, of a participant that has not been scored in the task yet."""
        return cls(task, participant, Account(0, 0, 0, 0), Account(0, 0, 0, 0))
