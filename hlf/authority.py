"""A root certificate authority with an ECDSA P-256 key, which issues X.509 certificates and revocation lists."""

from __future__ import annotations

import datetime
import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from hlf import signing
from hlf.certificates import alternative_name, certificate_pem, key_usage, private_key_pem
from hlf.identity import ATTRIBUTES_OID
from hlf.mspdir import write_private

# Certificates are backdated, as Fabric CA does, because other machines' clocks may lag.
BACKDATE = datetime.timedelta(minutes=5)
AUTHORITY_LIFETIME = datetime.timedelta(days=15 * 365)
LIFETIME = datetime.timedelta(days=10 * 365)


@dataclass(frozen=True)
class CertificateAuthority:
    """A root CA's certificate and private key, with which it issues certificates. `repr` omits the key."""

    certificate: x509.Certificate
    private_key: ec.EllipticCurvePrivateKey = field(repr=False, compare=False)

    @classmethod
    def create(cls, common_name: str, organization: str) -> CertificateAuthority:
        """Create a root CA with a new P-256 key and a self-signed certificate, valid for 15 years."""
        key = ec.generate_private_key(ec.SECP256R1())
        now = datetime.datetime.now(datetime.UTC)
        name = subject_name(common_name, (), organization)
        builder = (
            _certificate_builder(key.public_key(), name, name, now - 2 * BACKDATE, now + AUTHORITY_LIFETIME)
            .add_extension(x509.BasicConstraints(ca=True, path_length=1), critical=True)
            .add_extension(key_usage(digital_signature=True, key_cert_sign=True, crl_sign=True), critical=True)
            .add_extension(_key_identifier(key.public_key()), critical=False)
        )
        return cls(_sign_certificate_with_low_s(builder, key), key)

    @classmethod
    def load(cls, folder: Path) -> CertificateAuthority:
        """Load the CA's certificate and private key from `cert.pem` and `key.pem` in a folder."""
        certificate = x509.load_pem_x509_certificate((folder / "cert.pem").read_bytes())
        key = serialization.load_pem_private_key((folder / "key.pem").read_bytes(), None)
        if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != certificate.public_key():
            raise ValueError(f"{folder}: the key is not the certificate's")
        return cls(certificate, key)

    def save(self, folder: Path) -> None:
        """Write ``cert.pem`` and ``key.pem``. Only the owner can read the key."""
        write_private(folder / "key.pem", private_key_pem(self.private_key))
        (folder / "cert.pem").write_bytes(self.certificate_pem)

    @property
    def certificate_pem(self) -> bytes:
        """The CA's root certificate in PEM."""
        return certificate_pem(self.certificate)

    def issue(
        self,
        public_key: ec.EllipticCurvePublicKey,
        subject: x509.Name,
        *,
        attributes: Mapping[str, str] | None = None,
        hosts: Iterable[str] = (),
        tls: bool = False,
        not_before: datetime.datetime | None = None,
        not_after: datetime.datetime | None = None,
    ) -> x509.Certificate:
        """Sign an end entity's certificate.

        Args:
            public_key: The subject's public key.
            subject: The subject's name; see `subject_name`.
            attributes: Content of Fabric CA's attribute extension. None omits the extension.
            hosts: Subject alternative names: IP addresses and DNS names.
            tls: Whether the certificate is for a TLS server or client rather than an MSP identity.
            not_before: Five minutes ago unless given; never before the authority's own start.
            not_after: In ten years unless given; never after the authority's own end.
        """
        now = datetime.datetime.now(datetime.UTC)
        start = max(not_before or now - BACKDATE, self.certificate.not_valid_before_utc)
        end = min(not_after or now + LIFETIME, self.certificate.not_valid_after_utc)
        authority_key = x509.AuthorityKeyIdentifier(_key_identifier(self.private_key.public_key()).digest, None, None)
        builder = (
            _certificate_builder(public_key, subject, self.certificate.subject, start, end)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(key_usage(digital_signature=True, key_encipherment=tls, key_agreement=tls), critical=True)
            .add_extension(_key_identifier(public_key), critical=False)
            .add_extension(authority_key, critical=False)
        )
        if tls:
            usages = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
            builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        names = [alternative_name(host) for host in hosts]
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        if attributes is not None:
            value = json.dumps({"attrs": dict(attributes)}, separators=(",", ":"), sort_keys=True).encode()
            builder = builder.add_extension(x509.UnrecognizedExtension(ATTRIBUTES_OID, value), critical=False)
        return _sign_certificate_with_low_s(builder, self.private_key)

    def sign_crl(
        self,
        revoked: Iterable[tuple[int, datetime.datetime]],
        lifetime: datetime.timedelta = datetime.timedelta(days=1),
    ) -> x509.CertificateRevocationList:
        """Build and sign a certificate revocation list from (serial number, time of revocation) pairs."""
        now = datetime.datetime.now(datetime.UTC)
        authority_key = x509.AuthorityKeyIdentifier(_key_identifier(self.private_key.public_key()).digest, None, None)
        builder = (
            x509.CertificateRevocationListBuilder()
            .issuer_name(self.certificate.subject)
            .last_update(now)
            .next_update(now + lifetime)
            .add_extension(authority_key, critical=False)
        )
        for serial, moment in revoked:
            entry = x509.RevokedCertificateBuilder().serial_number(serial).revocation_date(moment).build()
            builder = builder.add_revoked_certificate(entry)
        return builder.sign(self.private_key, hashes.SHA256())


def subject_name(common_name: str, units: Sequence[str], organization: str | None = None) -> x509.Name:
    """Return an X.509 subject name made of the organisation if given, the organisational units and the common name."""
    attributes = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, organization)] if organization else []
    attributes += [x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, unit) for unit in units]
    return x509.Name([*attributes, x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _certificate_builder(
    public_key: ec.EllipticCurvePublicKey,
    subject: x509.Name,
    issuer: x509.Name,
    start: datetime.datetime,
    end: datetime.datetime,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(end)
    )


def _sign_certificate_with_low_s(builder: x509.CertificateBuilder, key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
    """Sign an X.509 certificate repeatedly until its ECDSA signature has the low S value that Fabric expects."""
    # Fabric's MSP normalises a high-S certificate before serialising it, so the creator bytes would differ from
    # the file's. Half of all signatures have a low S.
    while True:
        certificate = builder.sign(key, hashes.SHA256())
        if signing.is_low_s(certificate.signature):
            return certificate


def _key_identifier(public_key: ec.EllipticCurvePublicKey) -> x509.SubjectKeyIdentifier:
    """Return the X.509 subject key identifier of a public key: the SHA-256 of its uncompressed point."""
    point = public_key.public_bytes(serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint)
    return x509.SubjectKeyIdentifier(hashlib.sha256(point).digest())
