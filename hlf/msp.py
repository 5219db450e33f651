"""Membership service providers (MSPs): validate that a certificate belongs to an organisation, and in which role.

The rules are those of Fabric's X.509 MSP (``msp/mspimpl*.go``). Expiry is ignored: signatures by an expired certificate
stay valid, and only peers and orderers reject it, in new requests. Otherwise a block's validity would depend on when it
is validated.
"""

from __future__ import annotations

import datetime
import hashlib
import threading
from collections import OrderedDict
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID

from hlf.identity import (
    ATTRIBUTES_OID,
    CERTIFICATE_ERRORS,
    NODE_OUS,
    Identity,
    InvalidIdentity,
    SigningIdentity,
)
from hlf.mspdir import write_msp_dir

__all__ = [
    "ATTRIBUTES_OID",
    "MSP",
    "NODE_OUS",
    "Identity",
    "InvalidIdentity",
    "MSPManager",
    "SigningIdentity",
    "write_msp_dir",
]

_AUTHORITY_KEYS = (ec.EllipticCurvePublicKey, rsa.RSAPublicKey, ed25519.Ed25519PublicKey, ed448.Ed448PublicKey)
_CACHED_IDENTITIES = 1000
_MAX_CHAIN = 10
_UNDERSTOOD_CRITICAL = {
    ExtensionOID.KEY_USAGE,
    ExtensionOID.BASIC_CONSTRAINTS,
    ExtensionOID.EXTENDED_KEY_USAGE,
    ExtensionOID.SUBJECT_ALTERNATIVE_NAME,
    ExtensionOID.NAME_CONSTRAINTS,
}


class MSP:
    """An organisation's membership service provider.

    Args:
        msp_id: Such as ``Org1MSP``.
        root_certs: The root CAs whose certificates are members.
        tls_root_certs: The root CAs of the servers' TLS certificates. They do not affect membership.
        intermediate_certs: CAs between the roots and the members.
        crls: Revocation lists; one counts only for the CA that signed it.
        ed25519_keys: Whether members may have Ed25519 keys, as Fabric allows from the channel capability V3_0 on.
        node_ous: Whether a certificate's OU gives its role. Without NodeOUs, there are only members and `admins`.
        admins: Certificates of administrators, whatever their OU.
    """

    def __init__(
        self,
        msp_id: str,
        root_certs: Sequence[x509.Certificate],
        tls_root_certs: Sequence[x509.Certificate] = (),
        intermediate_certs: Sequence[x509.Certificate] = (),
        crls: Sequence[x509.CertificateRevocationList] = (),
        *,
        ed25519_keys: bool = False,
        node_ous: bool = True,
        admins: Sequence[x509.Certificate] = (),
    ) -> None:
        if not root_certs:
            raise ValueError(f"MSP {msp_id} needs at least one root certificate")
        for certificate in (*root_certs, *intermediate_certs, *tls_root_certs):
            if not _is_ca(certificate):
                raise ValueError(f"MSP {msp_id}: {certificate.subject.rfc4514_string()} is not a CA certificate")
        self.msp_id = msp_id
        self.root_certs = tuple(root_certs)
        self.tls_root_certs = tuple(tls_root_certs)
        self.intermediate_certs = tuple(intermediate_certs)
        self._ed25519_keys = ed25519_keys
        self._node_ous = node_ous
        self._admins = frozenset(admins)
        self._revoked: frozenset[tuple[bytes, int]] = frozenset()
        self._cached_chain = lru_cache(_CACHED_IDENTITIES)(self._build_certificate_chain)
        self.update_crls(crls)

    def __repr__(self) -> str:
        return f"MSP({self.msp_id!r})"

    def update_crls(self, crls: Iterable[x509.CertificateRevocationList]) -> None:
        """Replace the MSP's certificate revocation lists. Lists that none of its CAs signed are ignored."""
        authorities = (*self.root_certs, *self.intermediate_certs)
        revoked: set[tuple[bytes, int]] = set()
        for crl in crls:
            for authority in authorities:
                if crl.issuer == authority.subject and _ca_signed_crl(authority, crl):
                    revoked.update((authority.tbs_certificate_bytes, entry.serial_number) for entry in crl)
        self._revoked = frozenset(revoked)

    def validate(self, identity: Identity) -> None:
        """Check an identity's certificate chain, revocation status and NodeOU. Expiry is ignored.

        Raises:
            InvalidIdentity: The identity is not a valid member of this MSP.
        """
        if identity.msp_id != self.msp_id:
            raise InvalidIdentity(f"expected MSP ID {self.msp_id}, received {identity.msp_id}")
        if isinstance(identity.public_key, ed25519.Ed25519PublicKey) and not self._ed25519_keys:
            raise InvalidIdentity("the certificate's public key is Ed25519, and the channel lacks the capability V3_0")
        if self.is_revoked(identity):
            raise InvalidIdentity("The certificate has been revoked")
        if self._node_ous and identity.role is None:
            raise InvalidIdentity(
                "the identity must have a client, a peer, an orderer, or an admin OU role to be valid, "
                f"exactly one of them. OUs: {list(identity.organizational_units)}, MSP: [{self.msp_id}]"
            )

    def is_revoked(self, identity: Identity) -> bool:
        """Return whether one of the MSP's revocation lists names an identity's certificate. It raises as `chain`."""
        chain = self.chain(identity)
        return bool(self._revoked) and (chain[1].tbs_certificate_bytes, chain[0].serial_number) in self._revoked

    def chain(self, identity: Identity) -> tuple[x509.Certificate, ...]:
        """Return the certificate chain from an identity's certificate to a root CA, without checking revocation.

        Raises:
            InvalidIdentity: There is no such chain.
        """
        return self._cached_chain(identity)

    def _build_certificate_chain(self, identity: Identity) -> tuple[x509.Certificate, ...]:
        """Return the certificates from the identity's own up to a root CA of this MSP, ignoring expiry and revocation.

        Raises:
            InvalidIdentity: There is no such chain, or the certificate is a CA's or has an unacceptable extension.
        """
        certificate = identity.certificate
        try:
            if _is_ca(certificate):
                raise InvalidIdentity("a CA's certificate cannot be used as an identity")
            _check_leaf_extensions(certificate)
        except ValueError as error:
            raise InvalidIdentity(f"the supplied identity is not valid: {error}") from error
        # Validate as of one second after the certificate's start, so that expiry is ignored, as Fabric does.
        moment = certificate.not_valid_before_utc + datetime.timedelta(seconds=1)
        chain = [certificate]
        while len(chain) < _MAX_CHAIN:
            for root in self.root_certs:
                if _is_issued_by(chain[-1], root, moment):
                    return (*chain, root)
            for intermediate in self.intermediate_certs:
                if intermediate not in chain and _is_issued_by(chain[-1], intermediate, moment):
                    chain.append(intermediate)
                    break
            else:
                break
        raise InvalidIdentity("the supplied identity is not valid: certificate signed by unknown authority")

    def certifiers_identifier(self, identity: Identity) -> bytes:
        """Return the SHA-256 of the chain of CA certificates that issued an identity's certificate.

        A policy that requires an organisational unit (OU) uses this hash to name the CAs that must have issued it.
        """
        authorities = self.chain(identity)[1:]
        return hashlib.sha256(b"".join(each.public_bytes(Encoding.DER) for each in authorities)).digest()

    def satisfies(self, identity: Identity, role: str) -> bool:
        """Return whether the identity is valid and has the role: member, or one of the NodeOUs."""
        try:
            self.validate(identity)
        except InvalidIdentity:
            return False
        if role == "admin" and identity.certificate in self._admins:
            return True
        return role == "member" or (self._node_ous and role == identity.role)


class MSPManager:
    """The MSPs of a channel, by MSP id; turns creator and endorser bytes into identities."""

    def __init__(self, msps: Mapping[str, MSP]) -> None:
        self.msps = dict(msps)
        self._cache: OrderedDict[bytes, Identity] = OrderedDict()
        self._lock = threading.Lock()

    def __getitem__(self, msp_id: str) -> MSP:
        """Return the organisation's MSP.

        Raises:
            InvalidIdentity: The channel has no MSP with that id.
        """
        try:
            return self.msps[msp_id]
        except KeyError:
            raise InvalidIdentity(f"MSP {msp_id} is not defined on channel") from None

    def deserialize(self, data: bytes) -> Identity:
        """Parse a serialized identity, using a cache, and validate it against its organisation's MSP.

        Raises:
            InvalidIdentity: The identity is malformed, or no MSP of the channel accepts it.
        """
        with self._lock:
            identity = self._cache.get(data)
        if identity is None:
            identity = Identity.deserialize(data)
        self[identity.msp_id].validate(identity)
        with self._lock:
            identity = self._cache.setdefault(data, identity)
            self._cache.move_to_end(data)
            if len(self._cache) > _CACHED_IDENTITIES:
                self._cache.popitem(last=False)
        return identity

    def satisfies(self, identity: Identity, msp_id: str, role: str) -> bool:
        """Return whether the identity belongs to the MSP `msp_id` and has the role there."""
        return identity.msp_id == msp_id and msp_id in self.msps and self.msps[msp_id].satisfies(identity, role)


def _ca_signed_crl(authority: x509.Certificate, crl: x509.CertificateRevocationList) -> bool:
    key = authority.public_key()
    return isinstance(key, _AUTHORITY_KEYS) and crl.is_signature_valid(key)


def _is_ca(certificate: x509.Certificate) -> bool:
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        return False


def _check_leaf_extensions(certificate: x509.Certificate) -> None:
    for extension in certificate.extensions:
        if extension.critical and extension.oid not in _UNDERSTOOD_CRITICAL:
            raise ValueError(f"unhandled critical extension {extension.oid.dotted_string}")
        if isinstance(extension.value, x509.ExtendedKeyUsage):
            # By default, Go's verifier requires serverAuth if a certificate lists extended key usages.
            usages = set(extension.value)
            if not usages & {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}:
                raise ValueError("certificate specifies an incompatible key usage")


def _is_issued_by(certificate: x509.Certificate, authority: x509.Certificate, moment: datetime.datetime) -> bool:
    """Return whether a CA signed the certificate, and the CA's own certificate was valid at `moment`."""
    if not authority.not_valid_before_utc <= moment <= authority.not_valid_after_utc:
        return False
    try:
        certificate.verify_directly_issued_by(authority)
    except (*CERTIFICATE_ERRORS, InvalidSignature):
        return False
    return True
