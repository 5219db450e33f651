"""The ledger records of a task other than its rounds: current state, joins, cancellations, elections, validations.

Each docstring gives the record's key and JSON, where `msp` is an MSP ID. `j` numbers a task's models, and the `sponsor`
is its creator. A field in `ABSENT` is omitted from the JSON while it is None.

A trainer's `approval` is an HMAC of the text, describing what the task discloses, that a person at its organisation
read and approved. The organisation keeps the text and the HMAC's key, to prove to an auditor what it approved.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from fl_chaincode.codec import Record

RUNNING, FINISHED, CANCELLED = "running", "finished", "cancelled"


@dataclass(frozen=True)
class Head(Record):
    """``head/<task>``: a task's current status, round and model.

    ``{"task","status","round","j","model","state","unsettled":[round],"counted","best":int|null,"best_j":int|null,
    "stopped":"target|patience|privacy"|null}``

    `unsettled` lists the committed rounds that are not paid yet. Early stopping (see early_stopping.py) has judged the
    models up to number `counted`, of which `best_j` has the best metric, `best`. `stopped` says why the task ends
    early: the metric reached its target or stopped improving, or the trainers' privacy budgets are spent.
    """

    PREFIX = "head"
    KEY = ("task",)

    task: str
    status: str  # running | finished | cancelled
    round: int  # the newest round
    j: int  # how many models are committed
    model: str  # digest of model j, from which the current round starts
    state: str | None  # digest of the server optimiser's state; null for the initial model
    unsettled: tuple[int, ...]  # in ascending order
    counted: int = 0
    best: int | None = None
    best_j: int | None = None  # the earliest model, if several are equally good
    stopped: str | None = None  # once it is set, no further round opens


@dataclass(frozen=True)
class Cancellation(Record):
    """``cancel/<task>/<msp>``: ``{"task","organisation","reason"}``: the sponsor or a validator wants the task to end.

    `reason` is absent unless the sponsor has withdrawn the task, which tells readers not to use its results.
    """

    PREFIX = "cancel"
    KEY = ("task", "organisation")
    ABSENT = ("reason",)

    task: str
    organisation: str
    reason: str | None = None


@dataclass(frozen=True)
class Join(Record):
    """``join/<task>/<msp>``: ``{"task","participant","approval"}``: a trainer has joined a task that waits for it.

    `approval` is the HMAC of the text that the organisation approved (see the module docstring); it is optional.
    """

    PREFIX = "join"
    KEY = ("task", "participant")
    ABSENT = ("approval",)

    task: str
    participant: str
    approval: str | None = None


@dataclass(frozen=True)
class Decline(Record):
    """``decline/<task>/<msp>``: ``{"task","participant"}``: a trainer has declined a task, but may still join it."""

    PREFIX = "decline"
    KEY = ("task", "participant")

    task: str
    participant: str


@dataclass(frozen=True)
class Consent(Record):
    """``consent/<task>/<msp>/<scope>``: ``{"task","participant","scope"}``: sums may reveal this organisation's update.

    `scope` is "task" for the sums of this task, or "leaving" for those of later tasks without the organisation.
    """

    PREFIX = "consent"
    KEY = ("task", "participant", "scope")

    task: str
    participant: str
    scope: str


@dataclass(frozen=True)
class ColumnOrder(Record):
    """``columns/<task>/<msp>``: ``{"task","participant","names","order"}``: checksums of an organisation's columns.

    `names` is the checksum of their sorted names, and `order` that of the names as they come.
    """

    PREFIX = "columns"
    KEY = ("task", "participant")

    task: str
    participant: str
    names: int
    order: int


@dataclass(frozen=True)
class Masking(Record):
    """``masking/<task>/<msp>``: a trainer has joined a task with secure aggregation, with its public key and weight.

    ``{"task","participant","public","num_examples","table","approval","magnitudes"}``

    Attributes:
        public: its X25519 public key for this task, as 64 hex digits.
        num_examples: the weight of its update in every round's average.
        table: the version of its data, which rises when it has new patients (see repeated_analyses.py); absent for 1.
        approval: the HMAC of the text that the organisation approved (see the module docstring); it is optional.
        magnitudes: in a task with a guard, the bit lengths of its first update's sums of squares.
    """

    PREFIX = "masking"
    KEY = ("task", "participant")
    ABSENT = ("table", "approval", "magnitudes")

    task: str
    participant: str
    public: str
    num_examples: int
    table: int | None = None
    approval: str | None = None
    magnitudes: tuple[int, ...] | None = None

    @property
    def number(self) -> int:
        """The version of the trainer's data when it joined: 1 at first, and higher once it has new patients."""
        return self.table or 1


@dataclass(frozen=True)
class Series(Record):
    """``series/<first task>``: the latest run of a repeated analysis, and the data versions that its runs have used.

    ``{"series","task","tables":{msp:int}}``

    `series` is the task of the first run and `task` that of the latest. `tables` has the highest data version with
    which each organisation has taken part. An analysis computes statistics; subtracting two runs could expose a few new
    patients. So an organisation raises its version only for at least ten new ones, which the contract cannot verify.
    """

    PREFIX = "series"
    KEY = ("series",)

    series: str
    task: str
    tables: Mapping[str, int]


@dataclass(frozen=True)
class Charge(Record):
    """``charge/<task>/<msp>``: the latest model `j` of a task for which a trainer's privacy budget was charged.

    ``{"task","participant","j","again"}``

    Each model is charged once, since a trainer resends the same noisy update if a round is repeated. A trainer that has
    lost that update needs new noise, and pays with privacy:PayAgain. `again` is the latest round in which it did so.
    privacy:GiveUp lowers `j` by one instead.
    """

    PREFIX = "charge"
    KEY = ("task", "participant")
    ABSENT = ("again",)

    task: str
    participant: str
    j: int
    again: int | None = None


@dataclass(frozen=True)
class Rehearsal(Record):
    """``rehearsal/<task>/<number>/<msp>``: a trainer's part in a test of secure aggregation: 64 zeros, masked.

    ``{"task","number","participant","masked","secrets":{msp:hex}}``

    `masked` holds little-endian 32-bit numbers in hex; the trainers' values sum to zero if their masks are correct.
    If they do not, the trainer can publish `secrets`, its pairwise secrets for this test, to show whose mask is wrong.
    """

    PREFIX = "rehearsal"
    KEY = ("task", "number", "participant")
    ABSENT = ("secrets",)

    task: str
    number: int
    participant: str
    masked: str
    secrets: Mapping[str, str] | None = None


@dataclass(frozen=True)
class Exchange(Record):
    """``exchange/<task>/<round>/<number>/<msp>``: a party's message digests for one step of a multi-party computation.

    ``{"task","round","number","organisation","digests":{name:hash},"sizes":{name:int}}``

    `number` is the step. Digests and sizes are keyed by message name. The four parties are numbered 0 to 3 in the order
    of `hashes.party_rank`. A name ends with the numbers of its authors: parties 1 and 3 each compute ``sums.13``, so
    that a wrong message shows as a difference between their digests.
    """

    PREFIX = "exchange"
    KEY = ("task", "round", "number", "organisation")

    task: str
    round: int
    number: int
    organisation: str
    digests: Mapping[str, str]
    sizes: Mapping[str, int]


@dataclass(frozen=True)
class Validation(Record):
    """``validation/<task>/<msp>/<number>``: how well a committed model did on an organisation's own records.

    ``{"task","participant","number","j","model":hash,"records","cases","pairs","said":int|null,"seen":int|null}``

    `records` counts the records, and `cases` those that have the outcome, both rounded to two significant digits.
    `pairs` is the concordance in percent: how many of 100 pairs of a case and a non-case the model ranks correctly.
    `said` is the predicted and `seen` the observed rate of the outcome, in percent; both are null for a model that only
    ranks.
    """

    PREFIX = "validation"
    KEY = ("task", "participant", "number")

    task: str
    participant: str
    number: int
    j: int
    model: str  # the digest of model j
    records: int
    cases: int
    pairs: int
    said: int | None
    seen: int | None


@dataclass(frozen=True)
class Election(Record):
    """``election/<task>/<term>/<msp>``: a validator's vote on a task's validators and quorum for the next rounds.

    ``{"task","term","organisation","validators":[msp],"q"}``

    `term` counts how often the validators or the quorum `q` have changed, so that a vote expires with the next change.
    """

    PREFIX = "election"
    KEY = ("task", "term", "organisation")

    task: str
    term: int
    organisation: str
    validators: tuple[str, ...]
    q: int
