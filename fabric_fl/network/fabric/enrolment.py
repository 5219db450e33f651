"""Register and enrol an organisation's identities with its Fabric CA.

Each enrolment secret is stored before it is sent to the CA, so an interrupted enrolment can be resumed. Directories are
written atomically.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.caconfig import REGISTRAR
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.topology import ORDERER_ORGANISATION, Authority, Topology
from hlf import profile
from hlf.ca import CAClient, CAError
from hlf.certificates import private_key_pem
from hlf.identity import SigningIdentity
from hlf.mspdir import make_private, write_msp_dir, write_private
from hlf.osutil.atomic_write import (
    delete_unfinished_folders,
    read_or_create_secret,
    replacing,
    sync_tree,
    write_atomically,
)

ALL_ROLES = "trainer,validator,coordinator,auditor,admin"
_ALREADY_REGISTERED = 74


@dataclass(frozen=True)
class Enrolment:
    """An identity, and the directories that hold what it is enrolled for.

    Attributes:
        enrollment_id: Its name at the CA, and the common name of its certificates.
        role: client, peer, admin or orderer.
        msp: Path of its MSP directory; None if it needs only a TLS certificate.
        tls: Where its TLS certificate and key go; None where it needs none.
        hosts: The names that the TLS certificate carries.
        attributes: Attributes to embed in its certificates.
    """

    enrollment_id: str
    role: str
    msp: Path | None = None
    tls: Path | None = None
    hosts: tuple[str, ...] = ()
    attributes: Mapping[str, str] = field(default_factory=dict)

    def is_done(self) -> bool:
        """Return whether this identity's MSP and TLS directories exist, and its TLS certificate has all its hosts."""
        if not all(path.exists() for path in (self.msp, self.tls) if path is not None):
            return False
        return self.tls is None or has_hosts(self.tls / "server.crt", self.hosts)


def has_hosts(certificate: Path, hosts: Iterable[str]) -> bool:
    """Return whether the certificate in a file is valid for all these hosts."""
    return {host.lower() for host in hosts} <= {host.lower() for host in hosts_of(certificate)}


def hosts_of(certificate: Path) -> list[str]:
    """Return the host names and IP addresses for which the certificate in a file is valid."""
    extensions = x509.load_pem_x509_certificate(certificate.read_bytes()).extensions
    names = [each.value for each in extensions if isinstance(each.value, x509.SubjectAlternativeName)]
    return [str(name.value) for listed in names for name in listed]


def enrolments(authority: Authority, topology: Topology, home: Home) -> list[Enrolment]:
    """Return the identities (nodes, administrators and clients) that an organisation must enrol with its CA."""
    layout = FabricLayout.of(home)
    name = authority.organisation
    orderers = topology.orderers_of(name)
    nodes = [
        Enrolment(
            enrolment.name,
            role,
            layout.node(enrolment.name) / "msp",
            layout.node(enrolment.name) / "tls",
            enrolment.hosts,
        )
        for role, group in (("orderer", orderers), ("peer", topology.peers_of(name)))
        for enrolment in group
    ]
    # the TLS identity with which osnadmin connects to the orderers
    tls = layout.orderer_admin(name) if orderers else None
    if name == ORDERER_ORGANISATION:
        return [*nodes, Enrolment("admin", "admin", tls=tls)]
    own = home.organisation(name)
    return [
        *nodes,
        Enrolment("admin", "admin", own / "admin" / "msp", tls),
        Enrolment("client", "client", own / "msp", attributes={"fl.roles": ALL_ROLES}),
    ]


def chaincode_enrolments(organisation: str, hosts: tuple[str, ...], layout: FabricLayout) -> list[Enrolment]:
    """Return the server and client identities for mutual TLS between peers and their chaincode process."""
    directory = layout.chaincode(organisation)
    return [
        Enrolment("chaincode", "client", tls=directory / "server", hosts=hosts),
        Enrolment("chaincode-client", "client", tls=directory / "client"),
    ]


def authority_of(authority: Authority, layout: FabricLayout) -> profile.Authority:
    """Return a Fabric CA's entry for a connection profile: its URL, TLS certificate and registrar credentials."""
    return profile.Authority(
        name=authority.name,
        url=f"https://{authority.local}",
        ca_name=authority.name,
        tls_ca_certs=layout.ca_certificate(authority.name).read_bytes(),
        registrar=(REGISTRAR, secret_of(layout.secret(authority.name, REGISTRAR))),
    )


def secret_of(path: Path) -> str:
    """Return the secret stored in a file. On first use, create it, readable only by its owner."""
    make_private(path.parent)
    return read_or_create_secret(path, lambda: secrets.token_urlsafe(24).encode()).decode()


def enrol_all(authority: Authority, wanted: list[Enrolment], layout: FabricLayout) -> None:
    """Register and enrol the identities that are missing, and write the organisation's public MSP directory.

    Raises:
        CAError: The CA refused.
        CAUnavailable: The CA does not answer.
    """
    root = layout.ca_certificate(authority.name).read_bytes()
    write_dir_atomically(
        layout.msp(authority.organisation), lambda path: write_msp_dir(path, ca_certs=[root], tls_ca_certs=[root])
    )
    missing = [enrolment for enrolment in wanted if not enrolment.is_done()]
    if not missing:
        return
    sync_tree(layout.node(authority.name))  # The CA does not sync its own key.
    described = authority_of(authority, layout)
    client = CAClient(described, authority.msp_id, timeout=30)
    assert described.registrar is not None
    registrar = client.enroll(*described.registrar)
    for enrolment in missing:
        secret = secret_of(layout.secret(authority.name, enrolment.enrollment_id))
        _register(client, registrar, enrolment, secret)
        if enrolment.msp is not None and not enrolment.msp.exists():
            signer = client.enroll(enrolment.enrollment_id, secret)
            _write_msp(enrolment.msp, root, signer)
        if enrolment.tls is not None and not enrolment.tls.exists():
            signer = client.enroll(enrolment.enrollment_id, secret, profile="tls", hosts=enrolment.hosts)
            _write_tls(enrolment.tls, root, signer)
        elif enrolment.tls is not None and not enrolment.is_done():
            # Keep the key, by which the channel identifies an orderer, and the old host names, which may be in use.
            certificate, key = enrolment.tls / "server.crt", read_key(enrolment.tls / "server.key")
            hosts = tuple(dict.fromkeys((*enrolment.hosts, *hosts_of(certificate))))
            signer = client.enroll(enrolment.enrollment_id, secret, profile="tls", hosts=hosts, key=key)
            write_atomically(certificate, signer.identity.certificate_pem)


def read_key(path: Path) -> ec.EllipticCurvePrivateKey:
    """Read a private key that `enrol_all` has written."""
    key = serialization.load_pem_private_key(path.read_bytes(), None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    return key


def _register(client: CAClient, registrar: SigningIdentity, enrolment: Enrolment, secret: str) -> None:
    try:
        client.register(
            registrar, enrolment.enrollment_id, secret=secret, role=enrolment.role, attributes=enrolment.attributes
        )
    except CAError as error:
        if error.number != _ALREADY_REGISTERED:
            raise


def _write_msp(path: Path, root: bytes, signer: SigningIdentity) -> None:
    write_dir_atomically(path, lambda to: write_msp_dir(to, ca_certs=[root], tls_ca_certs=[root], signer=signer))


def _write_tls(path: Path, root: bytes, signer: SigningIdentity) -> None:
    key = private_key_pem(signer.private_key)

    def write(to: Path) -> None:
        write_private(to / "server.key", key)
        (to / "server.crt").write_bytes(signer.identity.certificate_pem)
        (to / "ca.crt").write_bytes(root)

    write_dir_atomically(path, write)


def write_dir_atomically(path: Path, write: Callable[[Path], object]) -> None:
    """Fill a temporary directory with `write`, then rename it to `path`. Does nothing if `path` exists."""
    if path.exists():
        return
    make_private(path.parent)
    delete_unfinished_folders(path)  # They can hold keys.
    with replacing(path, mode=0o700, durable=True, is_folder=True) as temporary:
        write(temporary)
