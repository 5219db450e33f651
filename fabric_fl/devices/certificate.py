"""Issue the device service's TLS certificate from a private certificate authority, the only one devices trust.

It is independent of the channel's authorities. A stolen device can call the service until it is removed, but it is
never a member of the consortium.
"""

from __future__ import annotations

import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from hlf.certificates import alternative_name, certificate_pem, key_usage, private_key_pem
from hlf.osutil.atomic_write import PRIVATE, read_or_create_secret, write_atomically

ROOT, CERTIFICATE = "root.pem", "service.pem"
"""Each file holds a certificate together with its key, so a reader always gets a matching pair."""

_BEGIN = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
_END = datetime.datetime(2120, 1, 1, tzinfo=datetime.UTC)
"""The certificates' expiry date. Devices do not check validity dates, because their clocks may show 1970."""


def ensure_certificate(folder: Path, host: str) -> str:
    """Make sure that the device service's TLS certificate covers a host, and return the root certificate in PEM.

    If the certificate is missing or lacks the host, a new one is issued for this host and all earlier ones.

    Args:
        folder: The folder with the keys and certificates.
        host: The host name or IP address at which devices call the service.
    """
    root, root_key = _load_or_create_root(folder)
    hosts = _subject_alternative_names(folder / CERTIFICATE)
    name = alternative_name(host)
    if name not in hosts:
        key = ec.generate_private_key(ec.SECP256R1())
        certificate = (
            _certificate_builder("fabric-fl devices", root.subject, key.public_key())
            .add_extension(x509.SubjectAlternativeName([*hosts, name]), critical=False)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(root_key.public_key()), critical=False)
            .sign(root_key, hashes.SHA256())
        )
        write_atomically(
            folder / CERTIFICATE, certificate_pem(certificate) + private_key_pem(key), mode=PRIVATE, durable=True
        )
    return certificate_pem(root).decode()


def _load_or_create_root(folder: Path) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    content = read_or_create_secret(folder / ROOT, _new_root)
    key = serialization.load_pem_private_key(content, None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    return x509.load_pem_x509_certificate(content), key


def _new_root() -> bytes:
    """Return a new self-signed root CA certificate, followed by its key, in PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "fabric-fl devices' root")])
    certificate = (
        _certificate_builder("fabric-fl devices' root", name, key.public_key())
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(key_usage(key_cert_sign=True, crl_sign=True), critical=True)
        .sign(key, hashes.SHA256())
    )
    return certificate_pem(certificate) + private_key_pem(key)


def _certificate_builder(name: str, issuer: x509.Name, key: ec.EllipticCurvePublicKey) -> x509.CertificateBuilder:
    """Start an X.509 certificate with a subject, issuer, public key and the fixed validity period."""
    return (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]))
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(_BEGIN)
        .not_valid_after(_END)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _subject_alternative_names(certificate: Path) -> list[x509.GeneralName]:
    if not certificate.exists():
        return []
    parsed = x509.load_pem_x509_certificate(certificate.read_bytes())
    return list(parsed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
