"""The ledger records of governance: consortium, motions, participants, data declarations and privacy budgets."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Self

from fl_chaincode.codec import Record
from fl_chaincode.governance import privacy_accountant

ACTIVE, SUSPENDED, WITHDRAWN = "active", "suspended", "withdrawn"
ADD, REMOVE, SUSPEND, REINSTATE, CANCEL = "add", "remove", "suspend", "reinstate", "cancel"
ADMIT, DISMISS = "admit", "dismiss"
ON_THE_CHANNEL = (ADMIT, DISMISS)
"""Motions about the channel's membership, which also need administrators' signatures on a configuration update."""
MOTIONS = (ADD, REMOVE, SUSPEND, REINSTATE, CANCEL, *ON_THE_CHANNEL)


@dataclass(frozen=True)
class Consortium(Record):
    """``consortium``: ``{"organisations":[msp],"changes"}``."""

    PREFIX = "consortium"

    organisations: tuple[str, ...]
    changes: int = 0  # how often a majority has changed it since consortium:Init

    @property
    def majority(self) -> int:
        """The smallest number of votes that is more than half of the members."""
        return len(self.organisations) // 2 + 1

    def changed(self, organisations: Iterable[str]) -> Self:
        """Return the consortium after a majority has changed its members."""
        return replace(self, organisations=tuple(sorted(organisations)), changes=self.changes + 1)


@dataclass(frozen=True)
class Motion(Record):
    """``motion/<request_id>``: what members of the consortium want, carried out once when a majority has voted for it.

    ``{"request_id","kind":"add|remove|suspend|reinstate|cancel|admit|dismiss","subject","votes":[msp],
    "carried":bool}``, and ``"against":[msp]`` where somebody has said no. Where the kind is admit or dismiss,
    `attachment` may say more of the subject, and `signatures` has by MSP id what administrators have signed of the
    channel's change.
    """

    PREFIX = "motion"
    KEY = ("request_id",)
    ABSENT = ("against", "attachment", "signatures")

    request_id: str
    kind: str
    subject: str  # an organisation; of "cancel" a task
    votes: tuple[str, ...]
    carried: bool
    against: tuple[str, ...] | None = None
    attachment: str | None = None
    signatures: Mapping[str, str] | None = None


@dataclass(frozen=True)
class Participant(Record):
    """``participant/<msp>``: ``{"msp_id","name","description","roles":[role],"status","suspended_by":…|null}``.

    It also has ``"contact"`` if the organisation has given one. The roles are those of the certificate that registered,
    for information only: each call is checked against its own certificate.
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
class Declaration(Record):
    """``declaration/<msp>/<purpose>/<number>``: a commitment to the data that a participant trains on.

    ``{"participant","purpose","number","digest","num_examples","last_round":int|null,"revoked":bool}``

    It says that training on this data for this purpose is allowed, in a task's rounds up to the last one.
    """

    PREFIX = "declaration"
    KEY = ("participant", "purpose", "number")

    participant: str
    purpose: str
    number: int
    digest: str  # of the data, or whatever its owner can later open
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
    """``privacy/<msp>/<purpose>``: an organisation's differential privacy budget for a purpose.

    ``{"participant","purpose","epsilon":"3","delta":"0.00001","spent":[int],"recalled":[int]}``: `spent` are Rényi
    divergences in billionths, by the orders of privacy_accountant.py. `recalled` is the part of it that the participant
    reported after a restore of the ledger; absent if there is none.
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
