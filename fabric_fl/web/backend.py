"""Protocols through which the web interface acts for its organisation. The `serve` command implements them."""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from fabric_fl.aggregation import ModelBlob
from fabric_fl.devices import Device, LastRound
from fabric_fl.tasks.taskfile import TaskDraft
from fabric_fl.workspace.actions import OrganisationConnection
from fl_chaincode.records import Motion, Task


@dataclass(frozen=True)
class RecomputedRound:
    """The result of recomputing one round.

    Attributes:
        committed: The model's digest on the ledger; "" where the round committed none.
        recomputed: Digest of the recomputed model; "" if there is none.
        outcome: identical, differs, or not recomputed; for an uncommitted round, its status.
        remarks: Sentences about failed checks and dissenting validators.
    """

    number: int
    committed: str
    recomputed: str
    outcome: str
    remarks: tuple[str, ...]


@dataclass(frozen=True)
class Devices:
    """An organisation's own machines.

    Attributes:
        all: The devices, ordered by name.
        last: The last round in which they took part; None before the first.
    """

    all: Sequence[Device] = ()
    last: LastRound | None = None


class Invitation(Protocol):
    """A file that invites one organisation."""

    @property
    def ends(self) -> datetime.date: ...

    def to_bytes(self) -> bytes: ...


class NewcomerAddress(Protocol):
    """A newcomer's address, to which this organisation's programs will connect."""

    @property
    def what(self) -> str: ...

    @property
    def address(self) -> str: ...

    @property
    def inside(self) -> bool: ...

    @property
    def is_unknown(self) -> bool: ...


class MembershipProposal(Protocol):
    """A proposal to admit or dismiss an organisation."""

    @property
    def motion(self) -> Motion | None: ...

    @property
    def motion_id(self) -> str: ...

    @property
    def subject(self) -> str: ...

    @property
    def name(self) -> str: ...

    @property
    def words(self) -> Sequence[str]: ...

    @property
    def addresses(self) -> Sequence[NewcomerAddress]: ...

    @property
    def needed(self) -> int: ...


class Members(Protocol):
    """The membership operations that `fabric_fl.network` implements."""

    def invite(self, guest: str, contact: str = "", *, model: bytes = b"", page: str = "") -> Invitation:
        """Return an invitation, with a model to try, and the page to which the newcomer's program answers."""
        ...

    def receive_request(self, content: str | bytes, *, by_stranger: bool = False) -> MembershipProposal:
        """Return the proposal for a newcomer's request file."""
        ...

    def unanswered(self, motions: Iterable[Motion]) -> Sequence[MembershipProposal]:
        """Return the requests to join that none of these motions is about."""
        ...

    def question(self, who: str) -> MembershipProposal:
        """Return the proposal that matches an MSP ID, a name or a motion's ID."""
        ...

    def agree(self, question: Any, *, inside: bool = False) -> Motion:
        """Vote for a proposal, with the administrator's signature."""
        ...

    def dismiss(self, msp_id: str) -> Motion:
        """Vote to dismiss a member."""
        ...

    def runs_orderers(self) -> bool:
        """Return whether this organisation runs orderers, which others must take over before it leaves."""
        ...

    def leave(self) -> None:
        """Vote for this organisation's own dismissal."""
        ...


class Organisation(Protocol):
    """The organisation's connection to the network, as the pages use it."""

    signs: bool
    """Whether people who are logged in may have it sign: create tasks, vote, declare."""

    private: Path | None
    """Its private folder; None where the pages do not show what it holds."""

    members: Members | None
    """Changes who belongs to the network; None where the network was not started from here."""

    @property
    def connected(self) -> OrganisationConnection:
        """The connection with which users' decisions are submitted."""
        ...

    def recompute(self, task: str, number: int | None) -> Iterator[RecomputedRound]:
        """Recompute one round, or all if `number` is None, and yield each result."""
        ...

    def export(self, task: str, file: Path, *, blobs: bool) -> None:
        """Write all that an audit of the task needs."""
        ...

    def initial(self, task: Task) -> bytes:
        """Return the model that a task started from."""
        ...

    def model(self, task: Task, number: int) -> ModelBlob:
        """Return a task's committed model; 0 is the one that it started from."""
        ...

    def not_created(self, task: str) -> str:
        """Return why a task could not be created after its initial counts; "" if nothing has failed."""
        ...

    def compared(self, task: str) -> str:
        """Return what the organisation found when it compared a task's model with its own; "" where it has not."""
        ...

    @property
    def has_devices(self) -> bool:
        """Whether machines take part for the organisation."""
        ...

    def devices(self) -> Devices:
        """Return the organisation's devices."""
        ...

    def decline(self, task: str) -> str:
        """Record that the organisation does not take part in a task, and return a confirmation for the user."""
        ...

    def create(self, draft: TaskDraft) -> Task:
        """Create a task in the organisation's name."""
        ...
