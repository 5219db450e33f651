"""The ledger records of a task other than its rounds: current state, joins, cancellations, elections, validations."""

from collections.abc import Mapping
from dataclasses import dataclass

from fl_chaincode.codec import Record

RUNNING, FINISHED, CANCELLED = "running", "finished", "cancelled"


@dataclass(frozen=True)
class Head(Record):
    """``head/<task>``: a task's current status, round and model.

    ``{"task","status","round","j","model","state","unsettled":[round],"counted","best":int|null,"best_j":int|null,
    "stopped":"target|patience|privacy"|null}``

    The last four belong to the task's stop rule: see early_stopping.py.
    """

    PREFIX = "head"
    KEY = ("task",)

    task: str
    status: str  # running | finished | cancelled
    round: int  # the newest round
    j: int  # how many models are committed
    model: str  # digest of model j, the base of the newest round while the task runs
    state: str | None  # digest of its server state; null for the initial model
    unsettled: tuple[int, ...]  # committed rounds without a settlement, ascending
    counted: int = 0  # the models up to this one have been judged by the stop rule
    best: int | None = None  # the best value of its metric among them
    best_j: int | None = None  # the first model that had it
    stopped: str | None = None  # why the task is to end with the round that runs now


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

    `approval` is the keyed digest of the organisation's approval; absent if none was given.
    """

    PREFIX = "join"
    KEY = ("task", "participant")
    ABSENT = ("approval",)

    task: str
    participant: str
    approval: str | None = None


@dataclass(frozen=True)
class Decline(Record):
    """``decline/<task>/<msp>``: ``{"task","participant"}``: a trainer does not take part, unless it joins later."""

    PREFIX = "decline"
    KEY = ("task", "participant")

    task: str
    participant: str


@dataclass(frozen=True)
class Masking(Record):
    """``masking/<task>/<msp>``: a trainer has joined a masked task.

    ``{"task","participant","public","num_examples","table","approval"}``: its X25519 key for this task, 64 hex digits,
    and its weight in all rounds. `table` numbers its tables, see repeated_analyses.py; it is absent for the
    first one. `approval` is that of `Join`.
    """

    PREFIX = "masking"
    KEY = ("task", "participant")
    ABSENT = ("table", "approval")

    task: str
    participant: str
    public: str
    num_examples: int
    table: int | None = None
    approval: str | None = None

    @property
    def number(self) -> int:
        """The version number of the data table with which the trainer joined the masked task."""
        return self.table or 1


@dataclass(frozen=True)
class Series(Record):
    """``series/<first task>``: the state of an analysis that has been repeated.

    ``{"series","task","tables":{msp:int}}``: its newest task, and the highest number of each organisation's tables.
    """

    PREFIX = "series"
    KEY = ("series",)

    series: str
    task: str
    tables: Mapping[str, int]


@dataclass(frozen=True)
class Charge(Record):
    """``charge/<task>/<msp>``: ``{"task","participant","j","again"}``: up to which model its privacy budget has paid.

    `again` is the round for which it has paid once more, because the update for that model was lost; else absent.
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
    """``rehearsal/<task>/<number>/<msp>``: what masking 64 zeros gives a trainer.

    ``{"task","number","participant","masked","secrets":{msp:hex}}``: little-endian 32-bit numbers as hex digits; the
    secrets with the other members are absent until the sum was found wrong.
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
    """``exchange/<task>/<round>/<number>/<msp>``: what an organisation has sent to the others while a round is open.

    ``{"task","round","number","organisation","digests":{name:hash},"sizes":{name:int}}``: by the names of the messages,
    which end with the numbers of the parties that write them.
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

    Counts are rounded to two significant digits. `pairs` is the concordance in percent: how many of 100 pairs of a case
    and a non-case the model ranks correctly. `said` is the predicted and `seen` the observed rate of the outcome, in
    percent; both are null for a model that only ranks.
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
    """``election/<task>/<term>/<msp>``: a validator's vote for who validates from the next round on.

    ``{"task","term","organisation","validators":[msp],"q"}``

    The term counts how often V has changed, so that votes about one V say nothing about the next.
    """

    PREFIX = "election"
    KEY = ("task", "term", "organisation")

    task: str
    term: int
    organisation: str
    validators: tuple[str, ...]
    q: int
