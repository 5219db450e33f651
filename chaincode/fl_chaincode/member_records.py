"""The ledger records of governance: consortium, motions, participants, stores, declarations and privacy budgets."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Self

from fl_chaincode.codec import Record
from fl_chaincode.governance import privacy_accountant

ACTIVE, SUSPENDED, WITHDRAWN = "active", "suspended", "withdrawn"
ORGANISATION, CONSORTIUM = "organisation", "consortium"  # who has suspended a participant
ADD, REMOVE, SUSPEND, REINSTATE, CANCEL = "add", "remove", "suspend", "reinstate", "cancel"
ADMIT, DISMISS, ORDERERS = "admit", "dismiss", "orderers"
CLOSE_CONSORTIUM = "close"  # The subject of this motion is always `CONSORTIUM`.
ON_THE_CHANNEL = (ADMIT, DISMISS, ORDERERS)
"""Motions that change the channel, and so also need administrators' signatures on a configuration update."""
MOTIONS = (ADD, REMOVE, SUSPEND, REINSTATE, CANCEL, *ON_THE_CHANNEL, CLOSE_CONSORTIUM)
_MAX_ID_STEM = 56  # characters of a motion's usual request_id, before its number


def usual_request_id(kind: str, subject: str) -> str:
    """Return the ID that programs give the first motion of a kind and subject. Later ones add ``-2``, ``-3``, …."""
    return re.sub("[^a-z0-9]+", "-", f"{kind}-{subject}".lower())[:_MAX_ID_STEM]


@dataclass(frozen=True)
class Consortium(Record):
    """``consortium``: the organisations that vote on joint decisions: ``{"organisations":[msp],"changes"}``.

    `changes` counts how often a majority has changed the list since consortium:Init.
    """

    PREFIX = "consortium"

    organisations: tuple[str, ...]
    changes: int = 0

    @property
    def majority(self) -> int:
        """The smallest number of votes that is more than half of the members."""
        return len(self.organisations) // 2 + 1

    def count(self, votes: Iterable[str]) -> int:
        """Return how many of these voters are members now."""
        return sum(voter in self.organisations for voter in votes)

    def is_majority(self, votes: Iterable[str]) -> bool:
        """Return whether more than half of the present members are among these voters."""
        return self.count(votes) >= self.majority

    def changed(self, organisations: Iterable[str]) -> Self:
        """Return a copy of the record with `organisations` as the members, and with one more change counted."""
        return replace(self, organisations=tuple(sorted(organisations)), changes=self.changes + 1)


@dataclass(frozen=True)
class Motion(Record):
    """``motion/<request_id>``: a proposal to the consortium and its votes; it takes effect once a majority is for it.

    ``{"request_id","kind":"add|remove|suspend|reinstate|cancel|admit|dismiss|orderers|close","subject","votes":[msp],
    "carried":bool}``, and ``"against":[msp]`` if a member opposes it.

    `subject` is an organisation, or for ``cancel`` a task. A motion to admit an organisation to the channel, to dismiss
    it, or to change its orderers may have two more fields. `attachment` holds details such as the organisation's
    request to join. `signatures` holds the administrators' signatures on the channel configuration update, by MSP ID. A
    motion to admit a guest, an organisation without its own peer, also has `operator`: the member whose peer it uses.
    A motion to ``close`` has the subject ``consortium``, and its `attachment` names the organisations that lose their
    rights, separated by spaces.
    """

    PREFIX = "motion"
    KEY = ("request_id",)
    ABSENT = ("against", "attachment", "signatures", "operator")

    request_id: str
    kind: str
    subject: str
    votes: tuple[str, ...]
    carried: bool
    against: tuple[str, ...] | None = None
    attachment: str | None = None
    signatures: Mapping[str, str] | None = None
    operator: str | None = None

    @property
    def outsiders(self) -> tuple[str, ...]:
        """The registered organisations whose rights end if this motion closes the consortium."""
        return tuple((self.attachment or "").split()) if self.kind == CLOSE_CONSORTIUM else ()

    def is_open(self, members: Consortium) -> bool:
        """Return whether the members still have to decide this motion: it has a vote, and is not yet in effect."""
        is_removed = self.kind == REMOVE and self.subject not in members.organisations
        return bool(self.votes) and not self.carried and not is_removed


@dataclass(frozen=True)
class Participant(Record):
    """``participant/<msp>``: ``{"msp_id","name","description","roles":[role],"status","suspended_by":…|null}``.

    It also has ``"contact"`` if the organisation has given one. The roles are those of the certificate that registered,
    for information only: each call is checked against its own certificate. A withdrawn organisation has
    ``"suspended_by":"consortium"`` while its tokens are frozen.
    """

    PREFIX = "participant"
    KEY = ("msp_id",)
    ABSENT = ("contact",)

    msp_id: str
    name: str
    description: str
    roles: tuple[str, ...]
    status: str  # active | suspended | withdrawn
    suspended_by: str | None = None  # organisation | consortium, while it is suspended
    contact: str | None = None


@dataclass(frozen=True)
class ChangedProfile(Record):
    """``profile/<msp>``: the profile of an organisation that has changed it often, under a key that no decision reads.

    ``{"msp_id","name","description","roles":[role],"contact":…|null}``

    Queries show these fields in the organisation's participant record, in place of those that are stored there.
    """

    PREFIX = "profile"
    KEY = ("msp_id",)

    msp_id: str
    name: str
    description: str
    roles: tuple[str, ...]
    contact: str | None

    def applied_to(self, participant: Participant) -> Participant:
        """Return the organisation's participant record with this profile."""
        return replace(participant, **vars(self))


@dataclass(frozen=True)
class Tally(Record):
    """``tally/<msp>/<subject>``: how often an organisation has made a limited change: ``{"msp_id","subject","count"}``.

    `subject` is ``profile``, ``reinstatement``, or the key of a motion that limits its changes of vote.
    """

    PREFIX = "tally"
    KEY = ("msp_id", "subject")

    msp_id: str
    subject: str
    count: int


@dataclass(frozen=True)
class Dismissal(Record):
    """``dismissal/<msp>``: marks an organisation that a majority has dismissed, but not suspended: ``{"msp_id"}``.

    It may still dispose of its tokens. If it has not registered, it cannot do so unless it is admitted again.
    """

    PREFIX = "dismissal"
    KEY = ("msp_id",)

    msp_id: str


@dataclass(frozen=True)
class Closure(Record):
    """``closure``: marks a consortium that has voted to be closed, and names that motion: ``{"request_id"}``."""

    PREFIX = "closure"

    request_id: str


@dataclass(frozen=True)
class Outsider(Record):
    """``outsider/<msp>``: marks an organisation that is suspended only as the consortium is closed: ``{"msp_id"}``.

    It may still dispose of its tokens. A motion to add or to reinstate it makes it active.
    """

    PREFIX = "outsider"
    KEY = ("msp_id",)

    msp_id: str


@dataclass(frozen=True)
class StoreAddress(Record):
    """``store/<msp>``: the address of an organisation's blob store: ``{"msp_id","url","former":[url]}``.

    `former` has its earlier addresses, oldest first. A reader whose settings name one of them uses `url` instead.
    """

    PREFIX = "store"
    KEY = ("msp_id",)

    msp_id: str
    url: str
    former: tuple[str, ...]


@dataclass(frozen=True)
class Declaration(Record):
    """``declaration/<msp>/<purpose>/<number>``: an organisation's statement that a data set may be used for a purpose.

    ``{"participant","purpose","number","digest","num_examples","last_round":int|null,"revoked":bool}``

    `digest` identifies the data. Training on it is allowed in each task's rounds up to the number `last_round`, or in
    all rounds if that is null, until the declaration is revoked.
    """

    PREFIX = "declaration"
    KEY = ("participant", "purpose", "number")

    participant: str
    purpose: str
    number: int
    digest: str  # usually a keyed hash of the data; the contract cannot check it
    num_examples: int
    last_round: int | None  # null: without an end
    revoked: bool

    def covers(self, round_number: int) -> bool:
        """Return whether this data declaration allows training in the round with this number."""
        return not self.revoked and (self.last_round is None or round_number <= self.last_round)


@dataclass(frozen=True)
class Declared(Record):
    """``declared/<msp>/<purpose>``: ``{"participant","purpose","number"}``: which declaration is the newest."""

    PREFIX = "declared"
    KEY = ("participant", "purpose")

    participant: str
    purpose: str
    number: int


@dataclass(frozen=True)
class Budget(Record):
    """``privacy/<msp>/<purpose>``: an organisation's differential privacy budget for a purpose, and its spending.

    ``{"participant","purpose","epsilon":"3","delta":"0.00001","spent":[int],"recalled":[int]}``

    `spent` is the privacy loss so far: a Rényi divergence, in billionths, for each order in the accountant's `ORDERS`.
    Restoring the ledger from a backup loses charges; `recalled` is the part of `spent` that was reported again since.
    """

    PREFIX = "privacy"
    KEY = ("participant", "purpose")
    ABSENT = ("recalled",)

    participant: str
    purpose: str
    epsilon: str
    delta: str
    spent: tuple[int, ...]
    recalled: tuple[int, ...] | None = None

    @property
    def fits(self) -> bool:
        """Whether the privacy loss spent so far is within this privacy budget."""
        return privacy_accountant.fits(self.epsilon, self.delta, self.spent)

    @property
    def used(self) -> int:
        """The privacy loss spent so far, as an epsilon in millionths; it does not depend on the budget's epsilon."""
        return privacy_accountant.spent_epsilon(self.delta, self.spent)

    def after(self, cost: tuple[int, ...], times: int = 1) -> Self:
        """Return this privacy budget with the privacy cost `cost` charged `times` times."""
        return replace(self, spent=privacy_accountant.compose(self.spent, cost, times))
