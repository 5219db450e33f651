"""The core of devnet's Fabric CA: one organisation's signing keys, registry, authentication and revocation list."""

from __future__ import annotations

import base64
import binascii
import datetime
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from hlf.authority import CertificateAuthority
from hlf.devnet.ca import attributes
from hlf.devnet.ca.errors import (
    CA_NOT_FOUND,
    NO_AUTHORIZATION,
    PASSWORD_ATTEMPTS,
    RequestRefused,
    not_authenticated,
)
from hlf.devnet.ca.registry import (
    REVOKED,
    IssuedCertificate,
    RegisteredIdentity,
    Registry,
    authority_key_hex,
    serial_hex,
)
from hlf.devnet.ca.request import Request
from hlf.devnet.ca.token import InvalidToken, verify_token
from hlf.identity import CERTIFICATE_ERRORS, Identity

VERSION = "1.5.21"
"""The Fabric CA version whose REST API is implemented. Clients display it."""

_MAX_FAILURES = 10  # wrong secrets in a row that lock an identity
_AFFILIATIONS = ("org1", "org1.department1", "org1.department2", "org2", "org2.department1")


@dataclass(frozen=True)
class Caller:
    """An authenticated caller: its identity and, with token authentication, the certificate that it used."""

    identity: RegisteredIdentity
    certificate: x509.Certificate | None = None


RevocationListener = Callable[[x509.CertificateRevocationList], None]


class FabricCA:
    """A devnet organisation's certificate authority, which follows Fabric CA's rules. `create_app` serves its REST API.

    Args:
        name: The CA's name, by which requests may address it.
        authority: The CA that signs members' certificates and revocation lists.
        tls_authority: The CA that signs TLS certificates, which an enrolment requests with the profile ``tls``.
        registry: The database of identities, affiliations and certificates.
    """

    def __init__(
        self, name: str, authority: CertificateAuthority, tls_authority: CertificateAuthority, registry: Registry
    ) -> None:
        self.name = name
        self.authority = authority
        self.tls_authority = tls_authority
        self.registry = registry
        self._listeners: list[RevocationListener] = []
        # Keeps listeners from receiving an older revocation list after a newer one.
        self._announcing = threading.Lock()
        if not registry.affiliations():
            registry.add_affiliations(_AFFILIATIONS)

    def add_registrar(self, identity: str, secret: str) -> None:
        """Register the CA's bootstrap registrar with all permissions, unless this enrolment ID already exists."""
        if self.registry.identity(identity) is None:
            given = attributes.standard_attributes(identity, "client", "") + attributes.registrar_attributes()
            self.registry.put_identity(RegisteredIdentity(identity, "client", "", given, max_enrollments=-1), secret)

    def adopt(self, identity: Identity) -> None:
        """Register an identity whose certificate devnet created directly with this CA's key, without an enrolment.

        The identity gets no enrolment secret. It can still re-enrol with its certificate, and be revoked.
        """
        given = tuple(
            attributes.Attribute(name, value, ecert=True) for name, value in sorted(identity.attributes.items())
        )
        with self.registry.transaction():
            if self.registry.identity(identity.common_name) is None:
                known = RegisteredIdentity(
                    identity.common_name, identity.role or "client", "", given, max_enrollments=-1
                )
                self.registry.put_identity(known)
            self.registry.add_certificate(identity.common_name, identity.certificate)

    def on_revocation(self, listener: RevocationListener) -> None:
        """Register a callback that receives the CA's whole certificate revocation list, now and after each revocation.

        The later calls may come from any thread.
        """
        with self._announcing:
            self._listeners.append(listener)
            listener(self.crl())

    def announce_revocations(self) -> None:
        """Sign a new certificate revocation list, and pass it to every registered listener."""
        with self._announcing:
            crl = self.crl()
            for listener in self._listeners:
                listener(crl)

    def crl(self, chosen: Iterable[IssuedCertificate] | None = None) -> x509.CertificateRevocationList:
        """Return a signed revocation list of the certificates in `chosen`; by default, of all revoked ones.

        TLS certificates are omitted, because they are issued by the organisation's separate TLS root CA.
        """
        ours = authority_key_hex_of(self.authority)
        if chosen is None:
            chosen = self.registry.certificates([("revoked > ?", 0)])
        return self.authority.sign_crl(
            (int(each.serial, 16), datetime.datetime.fromtimestamp(each.revoked or 0, datetime.UTC))
            for each in chosen
            if each.aki == ours
        )

    def info(self, authority: CertificateAuthority | None = None) -> dict[str, str]:
        """Return the CA's name, certificate chain and version, as Fabric CA's `cainfo` endpoint reports them."""
        chain = (authority or self.authority).certificate_pem
        return {
            "CAName": self.name,
            "CAChain": base64.b64encode(chain).decode(),
            "IssuerPublicKey": "",
            "IssuerRevocationPublicKey": "",
            "Version": VERSION,
        }

    def check_name(self, request: Request) -> None:
        """Reject a request with status 404 if its `ca` parameter or `caname` field names a CA other than this one."""
        name = request.query.get("ca") or request.text("caname") or self.name
        if name != self.name:
            raise RequestRefused(404, CA_NOT_FOUND, f"CA '{name}' does not exist")

    def authenticate_secret(self, request: Request) -> Caller:
        """Authenticate a CA request by the enrolment ID and secret in its HTTP Basic header, and return the caller.

        After ten wrong secrets in a row, the identity is locked. An identity that is revoked or has reached its maximum
        number of enrolments is rejected too.
        """
        self._require_authorization_header(request)
        id_, secret = _parse_basic_auth(request.authorization)
        self._require_unlocked_identity(id_)
        matches = self.registry.secret_matches(id_, secret)  # slow on purpose, so outside of the transaction
        with self.registry.transaction():
            identity = self._require_unlocked_identity(id_)
            failures = 0 if matches else identity.failures + 1
            if failures != identity.failures:
                identity = replace(identity, failures=failures)
                self.registry.put_identity(identity)
        if not matches:
            raise not_authenticated(f"wrong secret for {id_!r}")
        _check_enrollments(identity)
        return Caller(identity)

    def count_enrollment(self, identity: RegisteredIdentity) -> None:
        """Count one more enrolment of an identity, after checking again that it has not reached its limit."""
        with self.registry.transaction():
            current = self.registry.identity(identity.id)
            if current is None:
                raise not_authenticated(f"{identity.id!r} is no longer registered")
            _check_enrollments(current)
            self.registry.put_identity(replace(current, state=current.state + 1))

    def authenticate_token(self, request: Request) -> Caller:
        """Authenticate a request by its signed token, and return the caller.

        The token's certificate must be issued by this CA, unexpired, unrevoked and held by a registered identity.
        """
        self._require_authorization_header(request)
        try:
            certificate = verify_token(request.authorization, request.method, request.uri, request.body)
            certificate.verify_directly_issued_by(self.authority.certificate)
        except (InvalidToken, *CERTIFICATE_ERRORS, InvalidSignature) as error:
            raise not_authenticated(f"untrusted token or certificate: {error}") from error
        now = datetime.datetime.now(datetime.UTC)
        if not certificate.not_valid_before_utc <= now <= certificate.not_valid_after_utc:
            raise not_authenticated("the certificate has expired")
        key = [("serial = ?", serial_hex(certificate.serial_number)), ("aki = ?", authority_key_hex(certificate))]
        issued = self.registry.certificates(key)
        if not issued or issued[0].revoked is not None:
            raise not_authenticated("the certificate was revoked, or is not of this CA")
        identity = self.registry.identity(issued[0].id)
        if identity is None or identity.state == REVOKED:
            raise not_authenticated(f"{issued[0].id!r} is not registered, or was revoked")
        return Caller(identity, certificate)

    def _require_unlocked_identity(self, id_: str) -> RegisteredIdentity:
        identity = self.registry.identity(id_)
        if identity is None:
            raise not_authenticated(f"{id_!r} is not registered")
        if identity.failures >= _MAX_FAILURES:
            message = (
                f"Incorrect password entered {identity.failures} times, "
                f"max incorrect password limit of {_MAX_FAILURES} reached"
            )
            raise RequestRefused(401, PASSWORD_ATTEMPTS, message)
        return identity

    def _require_authorization_header(self, request: Request) -> None:
        if not request.authorization:
            raise RequestRefused(401, NO_AUTHORIZATION, "No authorization header")


def authority_key_hex_of(authority: CertificateAuthority) -> str:
    """Return a CA's own key identifier in hex, which its certificates carry as their authority key identifier."""
    own = authority.certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    return own.digest.hex().lstrip("0")


def _check_enrollments(identity: RegisteredIdentity) -> None:
    """Reject an identity that is revoked, or whose enrolments (`state`) have reached its limit; -1 is no limit."""
    if identity.state == REVOKED:
        raise not_authenticated(f"{identity.id!r} is revoked")
    if identity.max_enrollments != -1 and identity.state >= identity.max_enrollments:
        raise not_authenticated(f"{identity.id!r} has used up its {identity.max_enrollments} enrolments")


def _parse_basic_auth(header: str) -> tuple[str, str]:
    scheme, _, encoded = header.partition(" ")
    try:
        user, separator, password = base64.b64decode(encoded, validate=True).decode().partition(":")
    except (binascii.Error, ValueError) as error:
        raise not_authenticated("malformed basic authorization") from error
    if scheme.lower() != "basic" or not separator:
        raise not_authenticated("no user and password in the authorization header")
    return user, password
