"""`fabric-fl channel`: write channel configuration updates, to be signed and sent with Fabric's `peer` program."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.files import output_argument
from fabric_fl.cli.support.group import CommandGroup
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.printed_commands import home_or_profile, runnable

if TYPE_CHECKING:
    from fabric_fl.network.fabric.channelchange import ChannelChange

F = TypeVar("F", bound=Callable[..., Any])
_MAJORITY = "administrators of a majority of the members"
_ORDERING_MAJORITY = "administrators of a majority of the organisations that run orderers"


@click.group(cls=CommandGroup)
def channel() -> None:
    """Propose changes to the channel. Each command writes a FILE that the members' administrators sign.

    To admit or dismiss a member, use `consortium agree` or `consortium dismiss`. If you collect the signatures by hand,
    `channel admit` and `channel dismiss` write those proposals.
    """


def _with_proposal_options(command: F) -> F:
    file = output_argument("file", click.Path(path_type=Path, dir_okay=False))
    return file(home_or_profile(with_output(command)))


@channel.command()
@click.argument("organisation")
@click.argument("enrollment_id")
@_with_proposal_options
def revoke(organisation: str, enrollment_id: str, file: Path, home: Path, out: Output) -> None:
    """Revoke an identity at its CA, and propose the CA's revocation list."""
    _write_proposal(
        _channel_change(home).revoke(organisation, enrollment_id), file, out, f"an administrator of {organisation}"
    )


@channel.command()
@click.argument("organisation")
@_with_proposal_options
def admit(organisation: str, file: Path, home: Path, out: Output) -> None:
    """Propose ORGANISATION of consortium.yaml as a new member."""
    _write_proposal(_channel_change(home).admit(organisation), file, out, _MAJORITY)


@channel.command()
@click.argument("organisation")
@_with_proposal_options
def dismiss(organisation: str, file: Path, home: Path, out: Output) -> None:
    """Propose to remove ORGANISATION from the channel."""
    _write_proposal(_channel_change(home).dismiss(organisation), file, out, _MAJORITY)


@channel.command()
@_with_proposal_options
def relist(file: Path, home: Path, out: Output) -> None:
    """Propose policies that list the present members."""
    _write_proposal(_channel_change(home).relist(), file, out, _MAJORITY)


@channel.command("renew-orderer")
@click.argument("orderer")
@_with_proposal_options
def renew_orderer(orderer: str, file: Path, home: Path, out: Output) -> None:
    """Propose the new TLS certificate of ORDERER."""
    _write_proposal(_channel_change(home).renew_orderer(orderer), file, out, _ORDERING_MAJORITY)
    restart = runnable(f"fabric-fl network restart {orderer}")
    terminal.echo(
        f"Once it is submitted, replace tls by tls.new in {home / 'fabric' / orderer}, and run `{restart}`.", err=True
    )


@channel.command("move-orderer")
@click.argument("orderer")
@_with_proposal_options
def move_orderer(orderer: str, file: Path, home: Path, out: Output) -> None:
    """Propose the address that consortium.yaml now gives ORDERER."""
    _write_proposal(_channel_change(home).move_orderer(orderer), file, out, _ORDERING_MAJORITY)


def _channel_change(home: Path) -> ChannelChange:
    from fabric_fl.network.fabric.channelchange import ChannelChange

    return ChannelChange(home)


def _write_proposal(proposal: bytes, file: Path, out: Output, signers: str) -> None:
    """Write a channel change proposal to `file`, and print the `peer` commands that sign and submit it."""
    file.write_bytes(proposal)
    quoted = shlex.quote(str(file))
    commands = [
        f"peer channel signconfigtx -f {quoted}",
        f'peer channel update -f {quoted} -c "$CHANNEL" -o "$ORDERER_ADDRESS" --tls --cafile "$ORDERER_CA"',
    ]
    lines = [
        f"{file} needs the signatures of {signers}. They sign it in turn, and the last one submits it.",
        "Each administrator first runs `. .network/ORG/admin.env`, where ORG is your organisation.",
        *commands,
    ]
    out.text("\n  ".join(lines), {"file": str(file), "signers": signers, "commands": commands})
