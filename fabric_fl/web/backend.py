"""The interfaces through which the web server acts for its organisation. The `serve` command implements them."""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from fabric_fl.aggregation import ModelBlob
from fabric_fl.devices import Device, LastRound
from fabric_fl.reporting.verdict import RecomputedRound
from fabric_fl.tasks.taskfile import TaskDraft
from fabric_fl.workspace.actions import OrganisationConnection
from fl_chaincode.records import Motion, Task


@dataclass(frozen=True)
class Devices:
    """The devices that train on an organisation's behalf in cross-device learning.

    Attributes:
        all: The devices, ordered by name.
        last: The last round in which they took part; None before the first.
    """

    all: Sequence[Device] = ()
    last: LastRound | None = None


class Invitation(Protocol):
    """An invitation for one organisation to join the network, which is sent to it as a file."""

    @property
    def ends(self) -> datetime.date:
        """The last day on which the invitation to join the network is valid."""
        ...

    def to_bytes(self) -> bytes:
        """Return the content of the invitation file that is sent to the new organisation."""
        ...


class NewcomerAddress(Protocol):
    """The address of a peer or blob store of an organisation that asks to join the network.

    If that organisation is admitted, this organisation's programs will connect to the address.
    """

    @property
    def what(self) -> str:
        """The kind of service at this address of a joining organisation: "peer" or "blobs"."""
        ...

    @property
    def address(self) -> str:
        """The network address, as the joining organisation has written it in its request."""
        ...

    @property
    def inside(self) -> bool:
        """Whether this is a loopback or private network address."""
        ...

    @property
    def is_unknown(self) -> bool:
        """Whether the host name does not resolve, so that it could later resolve to a private address."""
        ...


class MembershipProposal(Protocol):
    """A proposal to admit or dismiss an organisation."""

    @property
    def motion(self) -> Motion | None:
        """The ledger's record of the vote on this proposal; None before the first vote."""
        ...

    @property
    def motion_id(self) -> str:
        """The request ID under which members vote on this proposal, known even before the first vote."""
        ...

    @property
    def subject(self) -> str:
        """The MSP ID of the organisation that is to be admitted or dismissed."""
        ...

    @property
    def name(self) -> str:
        """The display name of the organisation that is to be admitted or dismissed."""
        ...

    @property
    def words(self) -> Sequence[str]:
        """Six words derived from the request to join, which both sides compare by phone; empty for a dismissal."""
        ...

    @property
    def addresses(self) -> Sequence[NewcomerAddress]:
        """The joining organisation's network addresses, to which this organisation's programs would connect."""
        ...

    @property
    def is_guest(self) -> bool:
        """Whether the organisation asks to join as a guest, which gets no vote."""
        ...

    @property
    def needed(self) -> int:
        """The number of votes that make a majority for this proposal."""
        ...


class Members(Protocol):
    """The interface with which the web server invites, admits and dismisses organisations, or leaves the network.

    `fabric_fl.network` implements it.
    """

    def invite(self, guest: str, contact: str = "", *, model: bytes = b"", page: str = "") -> Invitation:
        """Create an invitation file for a new organisation.

        The file can include a `model` for the new organisation to try, and the URL `page` to which the new organisation
        sends its request to join.
        """
        ...

    def receive_request(self, content: str | bytes, *, by_stranger: bool = False) -> MembershipProposal:
        """Accept a new organisation's request to join, and return the proposal on which the members vote."""
        ...

    def unanswered(self, motions: Iterable[Motion]) -> Sequence[MembershipProposal]:
        """Return the received requests to join the network for which `motions` contains no motion to vote on yet."""
        ...

    def question(self, who: str) -> MembershipProposal:
        """Return the proposal to admit or dismiss an organisation, found by its MSP ID, its name or the motion's ID."""
        ...

    def agree(self, question: Any, *, inside: bool = False) -> Motion:
        """Vote for a proposal to admit or dismiss an organisation, signed by this organisation's administrator."""
        ...

    def dismiss(self, msp_id: str) -> Motion:
        """Vote to dismiss a member."""
        ...

    def runs_orderers(self) -> bool:
        """Return whether this organisation runs orderers that another member must take over before it leaves."""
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
        """The organisation's clients for the ledger and the blob stores, through which users' actions are executed."""
        ...

    def recompute(self, task: str, number: int | None) -> Iterator[RecomputedRound]:
        """Audit a task: recompute round `number`, or all rounds for None, and yield whether each matches the ledger."""
        ...

    def export(self, task: str, file: Path, *, blobs: bool) -> None:
        """Write an archive with a task's ledger data, and optionally its blobs, for an independent audit."""
        ...

    def initial(self, task: Task) -> bytes:
        """Return the bytes of a task's initial model."""
        ...

    def model(self, task: Task, number: int) -> ModelBlob:
        """Fetch a task's committed model by its number; 0 is the initial model."""
        ...

    def not_created(self, task: str) -> str:
        """Return the error with which the automatic creation of a task failed; "" if it has not failed.

        A task is created automatically once a preliminary task has collected the column histograms that it needs.
        """
        ...

    def compared(self, task: str) -> str:
        """Return a sentence comparing a task's global model with a locally trained one; "" if not compared."""
        ...

    @property
    def has_devices(self) -> bool:
        """Whether the organisation has devices that train on its behalf."""
        ...

    def devices(self) -> Devices:
        """Return the state of the devices that train on the organisation's behalf in cross-device learning."""
        ...

    def decline(self, task: str) -> str:
        """Record that the organisation does not take part in a task, and return a confirmation for the user."""
        ...

    def create(self, draft: TaskDraft) -> Task:
        """Create a task in the organisation's name."""
        ...
