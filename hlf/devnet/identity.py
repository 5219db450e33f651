"""Create, save and load a devnet organisation's CAs, signing identities and TLS certificate."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from operator import itemgetter
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from hlf.authority import CertificateAuthority, subject_name
from hlf.certificates import certificate_pem, private_key_pem
from hlf.identity import Identity, SigningIdentity
from hlf.msp import MSP
from hlf.mspdir import write_msp_dir, write_private
from hlf.osutil.atomic_write import READABLE
from hlf.osutil.json_files import read_json, write_json
from hlf.osutil.portability import set_mode

__all__ = ["CertificateAuthority", "Organization", "TLSCertificate"]

LOOPBACK = ("localhost", "127.0.0.1", "::1")


@dataclass(frozen=True)
class TLSCertificate:
    """A server's certificate and key in PEM."""

    certificate_pem: bytes = field(repr=False)
    private_key_pem: bytes = field(repr=False, compare=False)


@dataclass(frozen=True)
class Organization:
    """The CAs, signing identities and TLS certificate of one devnet organisation, with their private keys.

    Attributes:
        name: Short name in directories and host names, such as ``org1``.
        msp_id: Such as ``Org1MSP``.
        node_role: ``peer``, or ``orderer`` for the ordering organisation.
        ca: The CA that issues the members' certificates.
        tls_ca: The CA that issues the servers' TLS certificates. It is not trusted for membership.
        node: Its peer's (or orderer's) identity.
        admin: Its administrator.
        client: An ordinary user.
        tls: The TLS certificate that its peer or orderer and its CA server share. It is valid for loopback addresses.
    """

    name: str
    msp_id: str
    node_role: str
    ca: CertificateAuthority
    tls_ca: CertificateAuthority
    node: SigningIdentity
    admin: SigningIdentity
    client: SigningIdentity
    tls: TLSCertificate

    @classmethod
    def create(
        cls,
        name: str,
        msp_id: str,
        *,
        node_role: str = "peer",
        client_attributes: Mapping[str, str] | None = None,
        hosts: Iterable[str] = (),
    ) -> Organization:
        """Generate a new organisation's CAs, its node, administrator and client identities, and its TLS certificate.

        Args:
            name: The organisation's short name, such as ``org1``.
            msp_id: The organisation's MSP ID, such as ``Org1MSP``.
            node_role: Whether the organisation's node is a ``peer`` or an ``orderer``.
            client_attributes: Fabric CA attributes of the client, such as ``{"fl.roles": "trainer"}``.
            hosts: Further host names for the TLS certificate, besides loopback and the names of the node and CA.
        """
        ca = CertificateAuthority.create(f"ca.{name}", name)
        tls_ca = CertificateAuthority.create(f"tlsca.{name}", name)

        def member(common_name: str, role: str, attributes: Mapping[str, str] | None = None) -> SigningIdentity:
            key = ec.generate_private_key(ec.SECP256R1())
            standard = {"hf.EnrollmentID": common_name, "hf.Type": role, "hf.Affiliation": ""}
            certificate = ca.issue(
                key.public_key(), subject_name(common_name, (role,)), attributes={**standard, **(attributes or {})}
            )
            return SigningIdentity(Identity(msp_id, certificate_pem(certificate)), key)

        return cls(
            name=name,
            msp_id=msp_id,
            node_role=node_role,
            ca=ca,
            tls_ca=tls_ca,
            node=member(node_name(name, node_role), node_role),
            admin=member(f"admin.{name}", "admin"),
            client=member(f"user.{name}", "client", client_attributes),
            tls=issue_server_certificate(tls_ca, node_name(name, node_role), (f"ca.{name}", *hosts)),
        )

    def save(self, folder: Path) -> None:
        """Write all keys and certificates under `folder`. Only the owner can read the private keys."""
        folder.mkdir(parents=True, exist_ok=True)
        set_mode(folder, 0o700)
        self.ca.save(folder / "ca")
        self.tls_ca.save(folder / "tlsca")
        for part, identity in self._identities_by_folder().items():
            self.write_msp(folder / part / "msp", identity)
        write_private(folder / "tls" / "server.key", self.tls.private_key_pem)
        (folder / "tls" / "server.crt").write_bytes(self.tls.certificate_pem)
        about = {"name": self.name, "msp_id": self.msp_id, "node_role": self.node_role}
        # Written last, so that its presence marks a complete folder.
        write_json(folder / "organization.json", about, mode=READABLE, indent=2)

    @classmethod
    def load(cls, folder: Path) -> Organization:
        """Load an organisation's CAs, identities and TLS certificate from the folder that `save` wrote.

        Raises:
            FileNotFoundError: `folder` does not hold a completely saved organisation.
        """
        file = (folder / "organization.json").resolve(strict=True)
        name, msp_id, node_role = read_json(file, itemgetter("name", "msp_id", "node_role"))
        members = {part: SigningIdentity.from_msp_dir(folder / part / "msp", msp_id) for part in _MEMBERS}
        return cls(
            name=name,
            msp_id=msp_id,
            node_role=node_role,
            ca=CertificateAuthority.load(folder / "ca"),
            tls_ca=CertificateAuthority.load(folder / "tlsca"),
            tls=TLSCertificate(
                (folder / "tls" / "server.crt").read_bytes(), (folder / "tls" / "server.key").read_bytes()
            ),
            **members,
        )

    def msp(self, crls: Iterable[x509.CertificateRevocationList] = ()) -> MSP:
        """Return the membership service provider (MSP) that validates certificates against this organisation's CA."""
        return MSP(self.msp_id, [self.ca.certificate], [self.tls_ca.certificate], crls=list(crls))

    def write_msp(self, path: Path, signer: SigningIdentity | None = None) -> Path:
        """Write an MSP directory with the organisation's CA certificates, and return its path.

        If `signer` is given, the directory also gets that identity's certificate and private key.
        """
        return write_msp_dir(
            path,
            ca_certs=[self.ca.certificate_pem],
            tls_ca_certs=[self.tls_ca.certificate_pem],
            signer=signer,
        )

    def _identities_by_folder(self) -> dict[str, SigningIdentity]:
        return {part: getattr(self, part) for part in _MEMBERS}


_MEMBERS = ("node", "admin", "client")


def node_name(organization: str, role: str) -> str:
    """Return the host name of an organisation's peer or orderer, such as `peer0.org1`, for its certificates."""
    return f"peer0.{organization}" if role == "peer" else f"orderer.{organization}"


def issue_server_certificate(
    tls_ca: CertificateAuthority, common_name: str, hosts: Iterable[str] = ()
) -> TLSCertificate:
    """Generate a server's TLS key, and a certificate that is valid for loopback, ``common_name`` and ``hosts``."""
    key = ec.generate_private_key(ec.SECP256R1())
    names = dict.fromkeys((*LOOPBACK, common_name, *hosts))  # in order, each once
    certificate = tls_ca.issue(key.public_key(), subject_name(common_name, ()), hosts=names, tls=True)
    return TLSCertificate(certificate_pem(certificate), private_key_pem(key))
