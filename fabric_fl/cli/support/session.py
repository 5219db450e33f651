"""A command's connection to the ledger and the blob stores, as the organisation of `--profile`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.names import names_from
from fabric_fl.cli.support.printed_commands import remember

if TYPE_CHECKING:
    from fabric_fl.blobs import BlobReader, BlobStore
    from fabric_fl.jobs.privacy_budget import Spending
    from fabric_fl.ledger import FLLedger
    from hlf.gateway import Network
    from hlf.profile import ConnectionProfile, ParticipantFile

F = TypeVar("F", bound=Callable[..., Any])

QUERIED_PROFILE = "fabric_fl.asked"
"""Key in click's context of the profile with which the command has queried the ledger."""
_PATIENCE_SECONDS = 15.0  # short, because a person is waiting
_COMMIT_SECONDS = 60.0  # longer than a peer needs to leave a frozen orderer


@dataclass(frozen=True)
class Session:
    """An organisation's connection to the ledger, with access to the blob stores that hold model and update files."""

    msp_id: str
    network: Network
    ledger: FLLedger
    store: BlobStore
    reader: BlobReader

    def msp_id_of(self, given: str) -> str:
        """Return the MSP ID of an organisation, given that ID or its registered name.

        Text that could be the MSP ID of an unregistered organisation is returned unchanged, for the contract to check.

        Raises:
            UnknownNameError: No organisation has this name, or several have.
        """
        if any(each.msp_id == given for each in self.ledger.participants()):
            return given  # The usual case needs none of the SDK's modules.
        from fabric_fl.sdk.names import organisation_id

        return organisation_id(self.ledger, given, unregistered=True)

    @cached_property
    def spending(self) -> Spending:
        """An object that reads from the ledger what the organisation has spent of its privacy budgets."""
        from fabric_fl.jobs.privacy_budget import Spending

        return Spending(self.msp_id, self.ledger, None)


class _ConnectedSession(Session):
    """A session that opens the blob stores when a command first uses them.

    Most commands never use the stores, and importing the stores' modules would double their start-up time.
    """

    _profile: ConnectionProfile
    _settings: ParticipantFile

    def __init__(self, network: Network, ledger: FLLedger, profile: ConnectionProfile) -> None:
        settings = profile.participant
        # Session is frozen, and its __init__ would need the stores at once.
        vars(self).update(msp_id=settings.msp_id, network=network, ledger=ledger, _profile=profile, _settings=settings)

    @cached_property
    def store(self) -> BlobStore:
        """The organisation's own blob store for models and updates, opened on first use."""
        from fabric_fl.jobs.stores import own_store

        return own_store(self._settings)

    @cached_property
    def reader(self) -> BlobReader:
        """The `BlobReader` that fetches blobs from this and other organisations' stores, created on first use."""
        from fabric_fl.blobs import BlobReader
        from fabric_fl.jobs.stores import NamedStores

        return BlobReader(self.store, NamedStores(self._settings), self.msp_id)

    @cached_property
    def spending(self) -> Spending:
        """An object that tracks how much of its differential privacy budgets the organisation has spent.

        It uses both the ledger and the organisation's local file of what was spent.
        """
        from fabric_fl.jobs.privacy_budget import Spending, SpentFile

        return Spending(self.msp_id, self.ledger, SpentFile.of(self._profile), partial(terminal.echo, err=True))


@contextmanager
def open_session(profile: Path, *, is_tolerant: bool = False) -> Iterator[Session]:
    """Connect to the ledger as the organisation in the folder `profile`, and yield a `Session`.

    A command that only lists records passes `is_tolerant`, so that fields unknown to this release are ignored.

    Raises:
        ProfileError: A file or a setting that the connection needs is missing from the folder.
    """
    from fabric_fl.ledger import FLLedger
    from hlf.gateway import connect
    from hlf.profile import ConnectionProfile

    loaded = ConnectionProfile.load(profile)
    settings = loaded.participant
    with connect(loaded) as gateway:
        network = gateway.network(settings.channel)
        ledger = FLLedger.on(network, settings.chaincode, patience=_PATIENCE_SECONDS, commit_patience=_COMMIT_SECONDS)
        with names_from(ledger):
            yield _ConnectedSession(network, ledger.tolerant() if is_tolerant else ledger, loaded)
    if (context := click.get_current_context(silent=True)) is not None:
        context.find_root().meta[QUERIED_PROFILE] = profile


class _Folder(click.Path):
    """The type of `--profile`, with a helpful message when the option is missing."""

    def get_missing_message(self, param: click.Parameter, ctx: click.Context | None = None) -> str:
        """Return the hint that click prints when `--profile` is missing."""
        return "Which organisation is this for? Pass its folder, such as `--profile .network/org1`."


def with_profile(command: F) -> F:
    """Give the command the option --profile."""
    option = click.option(
        "--profile",
        envvar="FABRIC_FL_PROFILE",
        show_envvar=True,
        required=True,
        type=_Folder(path_type=Path),
        callback=remember,
        help="Your organisation's folder, such as .network/org1.",
    )
    return option(command)
