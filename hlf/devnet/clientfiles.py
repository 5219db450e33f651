"""Write each devnet organisation's client folder: MSP directories, connection profile and environment files."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from hlf import clientfiles
from hlf.clientfiles import Authority, Member, Server
from hlf.devnet.identity import Organization

REGISTRAR = "admin"
"""The enrolment ID of each CA's registrar."""


@dataclass(frozen=True)
class Addresses:
    """The addresses of an organisation's peer and CA, as ``host:port``, and the secret of that CA's registrar."""

    organization: Organization
    peer: str
    ca: str
    secret: str = field(repr=False)


def write_client_files(
    output: Path, channel_id: str, members: Sequence[Addresses], orderer: Organization, orderer_address: str
) -> None:
    """Write each organisation's identities, connection profile and environment files to `<output>/<organisation>/`."""
    described = [_member_for_profile(each) for each in members]
    orderers = [_server_for_profile(f"orderer.{orderer.name}", orderer, orderer_address)]
    for member, own in zip(members, described, strict=True):
        folder = output / member.organization.name
        member.organization.write_msp(folder / "msp", member.organization.client)
        member.organization.write_msp(folder / "admin" / "msp", member.organization.admin)
        clientfiles.write_client_files(folder, own, described, orderers, channel_id)


def _member_for_profile(member: Addresses) -> Member:
    organization = member.organization
    return Member(
        organization.name,
        organization.msp_id,
        (_server_for_profile(f"peer0.{organization.name}", organization, member.peer),),
        Authority(
            f"ca.{organization.name}", member.ca, organization.tls_ca.certificate_pem, (REGISTRAR, member.secret)
        ),
    )


def _server_for_profile(name: str, organization: Organization, address: str) -> Server:
    # The certificate includes the name "localhost", so clients verify that name whatever the address.
    return Server(name, address, organization.tls_ca.certificate_pem, server_name="localhost")
