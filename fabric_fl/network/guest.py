"""A guest's part of a network: its identities and its profile. It runs no process, and needs none of Fabric's programs.

A guest is a member that uses the peers of another member, its operator. Its CA is a key in a file instead of a server,
and issues the same certificates as a Fabric CA. A guest has no peer to trust, so it keeps ("pins") the channel's
configuration block from its invitation, and takes the members' root certificates from that.
"""

from __future__ import annotations

import datetime
from functools import partial
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec
from fabric_protos.common import common_pb2

from fabric_fl.network.consortium import Guest, Organisation
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import ConsortiumError, OthersAwaitedError
from fabric_fl.network.fabric.caconfig import certificate_lifetime
from fabric_fl.network.fabric.enrolment import ALL_ROLES, write_dir_atomically
from fabric_fl.network.plan import NetworkPlan
from hlf.authority import CertificateAuthority, subject_name
from hlf.certificates import certificate_pem
from hlf.channel.channelconfig import ChannelConfig
from hlf.clientfiles import Member, Server, write_client_files
from hlf.gateway.pinned_roots import PINNED_BLOCK
from hlf.identity import Identity, SigningIdentity
from hlf.mspdir import write_msp_dir
from hlf.osutil.atomic_write import write_atomically

_FOLDERS = {"client": Path("msp"), "admin": Path("admin", "msp")}


def create_identities(home: Home, guest: Guest) -> str:
    """Create a guest's CA, client and administrator unless they exist, and return its root certificate in PEM."""
    write_dir_atomically(_ca_folder(home), CertificateAuthority.create(f"ca-{guest.name}", guest.name).save)
    authority = CertificateAuthority.load(_ca_folder(home))
    for role, folder in _FOLDERS.items():
        key = ec.generate_private_key(ec.SECP256R1())
        signer = SigningIdentity(Identity(guest.msp_id, _issue(authority, role, key)), key)
        write_dir_atomically(
            home.organisation(guest.name) / folder,
            partial(write_msp_dir, ca_certs=[authority.certificate_pem], signer=signer),
        )
    return authority.certificate_pem.decode()


def renew_identities(home: Home, guest: Guest, until: datetime.datetime) -> list[Path]:
    """Issue new certificates for the same keys in place of those that expire before `until`, and return their files."""
    authority, renewed = CertificateAuthority.load(_ca_folder(home)), []
    for role, folder in _FOLDERS.items():
        msp = home.organisation(guest.name) / folder
        signer = SigningIdentity.from_msp_dir(msp, guest.msp_id)
        if signer.identity.certificate.not_valid_after_utc <= until:
            renewed.append(next((msp / "signcerts").iterdir()))
            write_atomically(renewed[-1], _issue(authority, role, signer.private_key), durable=True)
    return renewed


def write_profile(home: Home, plan: NetworkPlan, guest: Guest) -> None:
    """Write a guest's connection profile: the addresses of consortium.yaml, with the roots of its pinned block.

    Raises:
        OthersAwaitedError: The guest has not joined from this directory.
        ConsortiumError: Its operator was no member when it joined.
    """
    folder = home.organisation(guest.name)
    if not (folder / PINNED_BLOCK).exists():
        raise OthersAwaitedError(
            f"{guest.name} is a guest, and has not joined from {home.root}",
            remedy="Ask a member for an invitation, and run `fabric-fl join invitation.fl --guest`.",
        )
    config = ChannelConfig.from_block(common_pb2.Block.FromString((folder / PINNED_BLOCK).read_bytes()))

    def roots(msp_id: str) -> bytes:
        return b"".join(map(certificate_pem, config.msps[msp_id].tls_root_certs))

    def member(each: Organisation) -> Member:
        peers = (Server(f"peer{i}-{each.name}", str(peer), roots(each.msp_id)) for i, peer in enumerate(each.peers))
        return Member(each.name, each.msp_id, tuple(peers))

    known = {each.name: member(each) for each in plan.consortium.organisations if each.msp_id in config.organizations}
    if guest.operator not in known:
        raise ConsortiumError(
            f"{guest.operator} was no member when {guest.name} joined, so its certificates are not pinned",
            remedy=f"Name one of these as the operator: {', '.join(known)}.",
        )
    own = Member(guest.name, guest.msp_id, known[guest.operator].peers)
    ordering = b"".join(map(roots, config.orderer_organizations))
    orderers = [Server(f"orderer{i}", str(address), ordering) for i, address in enumerate(plan.consortium.ordering)]
    write_client_files(folder, own, [*known.values(), own], orderers, plan.consortium.channel)


def _ca_folder(home: Home) -> Path:
    return home.root / "fabric" / "guest-ca"


def _issue(authority: CertificateAuthority, role: str, key: ec.EllipticCurvePrivateKey) -> bytes:
    attributes = {"hf.EnrollmentID": role, "hf.Type": role, "hf.Affiliation": ""}
    attributes |= {"fl.roles": ALL_ROLES} if role == "client" else {}
    end = datetime.datetime.now(datetime.UTC) + certificate_lifetime()
    return certificate_pem(
        authority.issue(key.public_key(), subject_name(role, (role,)), attributes=attributes, not_after=end)
    )
