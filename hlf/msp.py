"""Membership service providers (MSPs): validate that a certificate belongs to an organisation, and in which role.

The rules are those of Fabric's X.509 MSP (``msp/mspimpl*.go``). Expiry is ignored: signatures by an expired certificate
stay valid, and only peers and orderers reject it, in new requests. Otherwise a block's validity would depend on when it
is validated.
"""

from __future__ import annotations

import hashlib
import threading
from collections import OrderedDict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, lru_cache

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

from hlf import signing
from hlf.certificate_chain import Chain, extension_of, is_ca, normalised_der, unique_chain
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


@dataclass(frozen=True)
class OUIdentifier:
    """The name of an organisational unit (OU), and the only CA that may issue it; None for any CA of the MSP."""

    name: str
    issuer: x509.Certificate | None = None

    def allows(self, issuer: x509.Certificate) -> bool:
        """Return whether this CA may issue certificates with the OU."""
        if self.issuer is None or self.issuer == issuer:
            return True
        return self.issuer.tbs_certificate_bytes == issuer.tbs_certificate_bytes  # A signature has two forms.


class MSP:
    """An organisation's membership service provider.

    Args:
        msp_id: Such as ``Org1MSP``.
        root_certs: The root CAs whose certificates are members.
        tls_root_certs: The root CAs of the servers' TLS certificates. They do not affect membership.
        intermediate_certs: CAs between the roots and the members.
        crls: Revocation lists; one counts only for the CA that signed it.
        ed25519_keys: Whether members may have Ed25519 keys, as Fabric allows from the channel capability V3_0 on.
        node_ous: The OU of each role, or True if the OUs are named as the roles. Without NodeOUs, there are only
            members and `admins`.
        admins: Certificates of administrators, whatever their OU.
        units: OUs of which a member needs at least one; empty if it needs none.
        hash_family: The hash of members' ECDSA signatures: SHA2 or SHA3.
        identifier_hash: The hash of `certifiers_identifier`: SHA256, SHA384, SHA3_256 or SHA3_384.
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
        node_ous: bool | Mapping[str, OUIdentifier] = True,
        admins: Sequence[x509.Certificate] = (),
        units: Sequence[OUIdentifier] = (),
        hash_family: str = "SHA2",
        identifier_hash: str = "SHA256",
    ) -> None:
        if not root_certs:
            raise ValueError(f"MSP {msp_id} needs at least one root certificate")
        for certificate in (*root_certs, *intermediate_certs, *tls_root_certs):
            if not is_ca(certificate):
                raise ValueError(f"MSP {msp_id}: {certificate.subject.rfc4514_string()} is not a CA certificate")
        self.msp_id = msp_id
        self.root_certs = tuple(root_certs)
        self.tls_root_certs = tuple(tls_root_certs)
        self.intermediate_certs = tuple(intermediate_certs)
        self._ed25519_keys = ed25519_keys
        self._node_ous = {role: OUIdentifier(role) for role in NODE_OUS} if node_ous is True else dict(node_ous or {})
        # Without the CA's signature, which has two valid forms.
        self._admins = frozenset(admin.tbs_certificate_bytes for admin in admins)
        self._units = tuple(units)
        self._hash_family = hash_family
        self._identifier_hash = hashlib.new(identifier_hash.lower()).name
        self._has_unusable_crl = False
        self._revoked: frozenset[tuple[x509.Certificate, int]] = frozenset()
        self._cached_chain = lru_cache(_CACHED_IDENTITIES)(self._build_certificate_chain)
        self.update_crls(crls)

    def __repr__(self) -> str:
        return f"MSP({self.msp_id!r})"

    def update_crls(self, crls: Iterable[x509.CertificateRevocationList]) -> None:
        """Replace the MSP's certificate revocation lists. Lists that none of its CAs signed are ignored."""
        authorities = (*self.root_certs, *self.intermediate_certs)
        lists = tuple(crls)
        self._has_unusable_crl = any(extension_of(crl, x509.AuthorityKeyIdentifier) is None for crl in lists)
        self._revoked = frozenset(
            (authority, entry.serial_number)
            for crl in lists
            for authority in authorities
            if _is_crl_of(authority, crl)
            for entry in crl
        )

    def validate(self, identity: Identity) -> None:
        """Check an identity's certificate chain, revocation status and OUs. Expiry is ignored.

        Raises:
            InvalidIdentity: The identity is not a valid member of this MSP.
        """
        if identity.msp_id != self.msp_id:
            raise InvalidIdentity(f"expected MSP ID {self.msp_id}, received {identity.msp_id}")
        if isinstance(identity.public_key, ed25519.Ed25519PublicKey) and not self._ed25519_keys:
            raise InvalidIdentity("the certificate's public key is Ed25519, and the channel lacks the capability V3_0")
        if self.is_revoked(identity):
            raise InvalidIdentity("The certificate has been revoked")
        if self._has_unusable_crl:
            raise InvalidIdentity(f"a revocation list of {self.msp_id} lacks the authority key identifier")
        self._check_units(identity)

    def _check_units(self, identity: Identity) -> None:
        names, issuer = identity.organizational_units, self.chain(identity)[1]
        if self._units and not any(unit.name in names and unit.allows(issuer) for unit in self._units):
            raise InvalidIdentity(f"{self.msp_id} accepts none of the OUs {list(names)} from this certificate's CA")
        by_name = {unit.name: unit for unit in self._node_ous.values()}
        found = [by_name[name] for name in names if name in by_name]
        if found and not found[0].allows(issuer):
            raise InvalidIdentity(f"{self.msp_id} accepts the OU {found[0].name!r} only from another of its CAs")
        if by_name and len(found) != 1:
            raise InvalidIdentity(
                "the identity must have a client, a peer, an orderer, or an admin OU role to be valid, "
                f"exactly one of them. OUs: {list(identity.organizational_units)}, MSP: [{self.msp_id}]"
            )

    def is_revoked(self, identity: Identity) -> bool:
        """Return whether one of the MSP's revocation lists names an identity's certificate. It raises as `chain`."""
        chain = self.chain(identity)
        return bool(self._revoked) and (chain[1], chain[0].serial_number) in self._revoked

    def chain(self, identity: Identity) -> tuple[x509.Certificate, ...]:
        """Return the certificate chain from an identity's certificate to a root CA, without checking revocation.

        Raises:
            InvalidIdentity: There is no such chain.
        """
        return self._cached_chain(identity)

    def _build_certificate_chain(self, identity: Identity) -> Chain:
        if is_ca(identity.certificate):
            raise InvalidIdentity(
                "the supplied identity is not valid: a CA's certificate cannot be used as an identity"
            )
        try:
            chain = unique_chain(identity.certificate, self.root_certs, self.intermediate_certs)
        except CERTIFICATE_ERRORS as error:
            raise InvalidIdentity(f"the supplied identity is not valid: {error}") from error
        if chain[1] in self._parent_authorities:
            raise InvalidIdentity(
                f"the certificate's CA has an intermediate CA in {self.msp_id}; only the lowest CAs issue identities"
            )
        return chain

    @cached_property
    def _parent_authorities(self) -> set[x509.Certificate]:
        """The CAs above an intermediate CA."""
        parents: set[x509.Certificate] = set()
        for intermediate in self.intermediate_certs:
            with suppress(*CERTIFICATE_ERRORS):  # Fabric accepts no configuration with such a CA.
                parents.update(unique_chain(intermediate, self.root_certs, self.intermediate_certs)[1:])
        return parents

    def certifiers_identifier(self, identity: Identity) -> bytes:
        """Return the hash of the chain of CA certificates that issued an identity's certificate.

        A policy that requires an organisational unit (OU) uses this hash to name the CAs that must have issued it.
        """
        authorities = self.chain(identity)[1:]
        issuers = (*authorities[1:], authorities[-1])
        return hashlib.new(self._identifier_hash, b"".join(map(normalised_der, authorities, issuers))).digest()

    def verify(self, identity: Identity, message: bytes, signature: bytes) -> bool:
        """Return whether an identity has signed a message, with the hash that this MSP prescribes."""
        return signing.verify(identity.public_key, message, signature, self._hash_family)

    def satisfies(self, identity: Identity, role: str) -> bool:
        """Return whether the identity is valid and has the role: member, or one of the NodeOUs."""
        try:
            self.validate(identity)
        except InvalidIdentity:
            return False
        if role == "admin" and self._admins and identity.certificate.tbs_certificate_bytes in self._admins:
            return True
        unit = self._node_ous.get(role)
        return role == "member" or (unit is not None and unit.name in identity.organizational_units)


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


def _is_crl_of(authority: x509.Certificate, crl: x509.CertificateRevocationList) -> bool:
    """Return whether a revocation list names a CA's key, and is signed with it. Fabric ignores its issuer's name."""
    named, own = extension_of(crl, x509.AuthorityKeyIdentifier), extension_of(authority, x509.SubjectKeyIdentifier)
    if named is not None and own is not None and named.key_identifier != own.digest:
        return False
    key = authority.public_key()
    return isinstance(key, _AUTHORITY_KEYS) and crl.is_signature_valid(key)
