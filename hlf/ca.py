"""A Fabric CA client for registering, enrolling and revoking identities, built on fabric-sdk-py's ``hfc.fabric_ca``.

This module works around faults of that library (1.0.0): it uses a token format that Fabric CA 1.4 dropped, omits the CA
name from some requests, has no timeout, and reports failures as plain text.
"""

from __future__ import annotations

import base64
import datetime
import logging
import tempfile
import weakref
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from hlf.ca_errors import CAError, CAMissing, CAUnavailable
from hlf.certificates import alternative_name
from hlf.identity import Identity, SigningIdentity
from hlf.osutil.pip_hint import package_command
from hlf.profile import Authority

EXTRA = Path(__file__).with_name("ca.txt")
"""A pip requirements file with tested versions for fabric-sdk-py, whose own version pins cannot be satisfied."""

__all__ = ["CAClient", "CAError", "CAMissing", "CAUnavailable", "Revocation"]


@dataclass(frozen=True)
class Revocation:
    """The result of a revocation request.

    Attributes:
        certificates: Serial number and authority key identifier of each revoked certificate, in hex.
        crl: The certificate revocation list in PEM, if it was requested. It takes effect once it is in the channel's
            configuration.
    """

    certificates: tuple[tuple[str, str], ...]
    crl: bytes | None


class CAClient:
    """A client of one Fabric CA server.

    Args:
        authority: The CA's URL, name and TLS roots, from a connection profile.
        msp_id: The MSP of the identities that the CA issues.
        timeout: Seconds to wait for a connection, and then for an answer.

    Raises:
        CAMissing: ``hfc`` is not installed.
    """

    def __init__(self, authority: Authority, msp_id: str, *, timeout: float = 10.0) -> None:
        try:
            import hfc.fabric_ca.caservice as hfc

            from hlf import catransport as transport
        except ModuleNotFoundError as error:
            raise CAMissing(
                f"fabric-sdk-py is not installed (no module {error.name!r})",
                remedy=f"Install it: {package_command('--no-deps', '-r', str(EXTRA))}",
            ) from error
        # The library logs whole responses at DEBUG level, including the secrets of registered identities.
        logging.getLogger("hfc").setLevel(logging.WARNING)
        verify = _certificates_file(self, authority.tls_ca_certs) if authority.tls_ca_certs else None
        crypto = hfc.ecies()
        crypto.curve = ec.SECP256R1()  # the library keeps the class, which cryptography refuses
        self._service = hfc.CAService(authority.url, verify, crypto, authority.ca_name)
        self._service._ca_client = transport.Transport(
            authority.url, verify, ca_name=authority.ca_name, timeout=timeout
        )
        self._enrollment = hfc.Enrollment
        self.msp_id = msp_id

    def ca_certificates(self) -> bytes:
        """Return the CA's certificate chain in PEM.

        Raises:
            CAUnavailable: The CA does not answer.
        """
        return base64.b64decode(self._service._ca_client.call("GET", "cainfo")["CAChain"])

    def enroll(
        self,
        enrollment_id: str,
        secret: str,
        *,
        attributes: Iterable[str] | None = None,
        profile: str = "",
        hosts: Iterable[str] = (),
        key: ec.EllipticCurvePrivateKey | None = None,
    ) -> SigningIdentity:
        """Enrol a registered identity, and return its new certificate with the private key.

        Args:
            enrollment_id: The name under which the identity was registered.
            secret: The secret that the registration returned.
            attributes: Names of the attributes to include in the certificate. None includes the registered defaults.
            profile: ``tls`` for a TLS certificate.
            hosts: DNS names and IP addresses for the certificate's subject alternative names.
            key: An existing private key to reuse, when renewing a certificate. None generates a new key.

        Raises:
            CAError: The CA refused.
            CAUnavailable: The CA does not answer.
        """
        key = key or ec.generate_private_key(ec.SECP256R1())
        csr = x509.CertificateSigningRequestBuilder().subject_name(
            x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, enrollment_id)])
        )
        names = [alternative_name(host) for host in hosts]
        if names:
            csr = csr.add_extension(x509.SubjectAlternativeName(names), critical=False)
        signed = csr.sign(key, hashes.SHA256())
        enrolled = self._service.enroll(enrollment_id, secret, signed, profile, _attribute_requests(attributes))
        return SigningIdentity(Identity(self.msp_id, enrolled.cert), key)

    def reenroll(self, identity: SigningIdentity, *, attributes: Iterable[str] | None = None) -> SigningIdentity:
        """Renew an identity whose certificate is still valid, and return it with a new key and certificate.

        Raises:
            CAError: The CA refused.
            CAUnavailable: The CA does not answer.
        """
        enrolled = self._service.reenroll(self._as_hfc_enrollment(identity), _attribute_requests(attributes))
        return SigningIdentity(Identity(self.msp_id, enrolled.cert), enrolled.private_key)

    def register(
        self,
        registrar: SigningIdentity,
        enrollment_id: str,
        *,
        secret: str | None = None,
        role: str = "client",
        affiliation: str = "",
        attributes: Mapping[str, str] | None = None,
        max_enrollments: int = -1,
    ) -> str:
        """Register an identity and return the secret with which it enrols.

        Args:
            registrar: An identity that may register others.
            enrollment_id: The new identity's name, which becomes the common name of its certificates.
            secret: The enrolment secret. None lets the CA generate one.
            role: client, peer, admin or orderer.
            affiliation: Dotted path; empty for the registrar's own.
            attributes: Attributes for the identity's certificates, such as ``{"fl.roles": "trainer,validator"}``.
            max_enrollments: Number of times that the secret can be used; -1 for no limit.

        Raises:
            CAError: The CA refused.
            CAUnavailable: The CA does not answer.
        """
        given = [{"name": name, "value": value, "ecert": True} for name, value in (attributes or {}).items()]
        answer: str = self._service.register(
            enrollment_id, secret, role, affiliation, max_enrollments, given, self._as_hfc_enrollment(registrar)
        )
        return answer

    def revoke(
        self,
        registrar: SigningIdentity,
        enrollment_id: str | None = None,
        *,
        certificate: x509.Certificate | None = None,
        reason: str = "unspecified",
        crl: bool = False,
    ) -> Revocation:
        """Revoke an identity with all of its certificates, or a single certificate.

        Raises:
            CAError: The CA refused.
            CAUnavailable: The CA does not answer.
        """
        serial = aki = None
        if certificate is not None:
            serial = f"{certificate.serial_number:x}"
            extension = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
            aki = (extension.value.key_identifier or b"").hex()
        revoked, encoded = self._service.revoke(
            enrollment_id or "", aki or "", serial or "", reason, crl, self._as_hfc_enrollment(registrar)
        )
        pairs = tuple((each["Serial"], each["AKI"]) for each in revoked or ())
        return Revocation(pairs, base64.b64decode(encoded) if encoded else None)

    def generate_crl(
        self,
        registrar: SigningIdentity,
        *,
        revoked_after: datetime.datetime | None = None,
        revoked_before: datetime.datetime | None = None,
    ) -> bytes:
        """Return the certificate revocation list in PEM. The time limits must have a time zone.

        Raises:
            ValueError: A limit has no time zone.
            CAError: The CA refused.
            CAUnavailable: The CA does not answer.
        """
        limits = []
        for limit in (revoked_before, revoked_after):
            if limit is not None and limit.tzinfo is None:
                raise ValueError(f"{limit} has no time zone")
            limits.append(limit.isoformat() if limit else None)
        crl = self._service.generateCRL(*limits, None, None, self._as_hfc_enrollment(registrar))
        return base64.b64decode(crl)

    def _as_hfc_enrollment(self, identity: SigningIdentity) -> Any:
        return self._enrollment(identity.private_key, identity.identity.certificate_pem, service=self._service)


class _AttributeRequest(dict[str, str]):
    """A request to include an attribute in a certificate, in a form that fabric-sdk-py accepts.

    That library's `enroll` reads it as a dictionary, and its `reenroll` as an object with a `name`.
    """

    @property
    def name(self) -> str:
        """The name of the attribute that the CA is asked to include in the certificate."""
        return self["name"]


def _attribute_requests(attributes: Iterable[str] | None) -> list[_AttributeRequest] | None:
    return None if attributes is None else [_AttributeRequest(name=name) for name in attributes]


def _certificates_file(owner: object, pem: bytes) -> str:
    """Write root certificates to a temporary PEM file, as the `requests` library needs, and return its path.

    The file is deleted when the object `owner` is garbage-collected, or when the process exits.
    """
    with tempfile.NamedTemporaryFile(prefix="fabric-fl-ca-", suffix=".pem", delete=False) as file:
        file.write(pem)
    weakref.finalize(owner, Path(file.name).unlink, missing_ok=True)
    return file.name
