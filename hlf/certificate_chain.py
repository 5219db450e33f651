"""Build and check a certificate's chain as Fabric does, with the rules of Go's ``crypto/x509``.

The verifier of `cryptography` follows the web's rules, which differ in both directions. Constraints on certificate
policies are not applied, because Fabric applies them only if it was built with Go 1.24 or later.
"""

from __future__ import annotations

import datetime
import ipaddress
import itertools
import re
from collections.abc import Iterator, Sequence
from typing import TypeVar
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID, NameOID

from hlf import signing
from hlf.identity import CERTIFICATE_ERRORS

Chain = tuple[x509.Certificate, ...]
"""A certificate, its issuer, and so on up to a root."""

_Extension = TypeVar("_Extension", bound=x509.ExtensionType)

_MAX_SIGNATURE_CHECKS = 100
_UNDERSTOOD_CRITICAL = {
    ExtensionOID.KEY_USAGE,
    ExtensionOID.BASIC_CONSTRAINTS,
    ExtensionOID.EXTENDED_KEY_USAGE,
    ExtensionOID.SUBJECT_ALTERNATIVE_NAME,
    ExtensionOID.NAME_CONSTRAINTS,
    ExtensionOID.CRL_DISTRIBUTION_POINTS,
    ExtensionOID.CERTIFICATE_POLICIES,
    ExtensionOID.POLICY_CONSTRAINTS,
    ExtensionOID.POLICY_MAPPINGS,
    ExtensionOID.INHIBIT_ANY_POLICY,
}
_UNDERSTOOD_NAMES = (x509.DNSName, x509.RFC822Name, x509.IPAddress, x509.UniformResourceIdentifier)
# By default, Go's verifier requires serverAuth if a certificate lists extended key usages.
_USAGES = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
_HOST_NAME = re.compile(r"(\*|[\w:][\w:-]*)(\.[\w:][\w:-]*)*\.?", re.ASCII)
_BIT_STRING, _SEQUENCE = 0x03, 0x30


def unique_chain(
    certificate: x509.Certificate, roots: Sequence[x509.Certificate], intermediates: Sequence[x509.Certificate]
) -> Chain:
    """Return a certificate's only valid chain, as of one second after its start, so that expiry is ignored.

    Raises:
        ValueError: It has no valid chain, or several.
    """
    valid, problem = [], "certificate signed by unknown authority"
    for chain in _signed_chains(certificate, roots, intermediates):
        try:
            for position in range(len(chain)):
                _check_extensions(chain[position], chain[:position])
        except ValueError as error:
            problem = str(error)
        else:
            valid.append(chain)
    if not valid:
        raise ValueError(problem)
    if len(valid) > 1:
        raise ValueError(f"the certificate has {len(valid)} chains to the MSP's roots, and must have exactly one")
    _check_common_name(valid[0])
    return valid[0]


def extension_of(
    signed: x509.Certificate | x509.CertificateRevocationList, kind: type[_Extension]
) -> _Extension | None:
    """Return the extension of this kind; None if there is none."""
    return next((each.value for each in signed.extensions if isinstance(each.value, kind)), None)


def is_ca(certificate: x509.Certificate) -> bool:
    """Return whether a certificate is that of a certificate authority."""
    constraints = extension_of(certificate, x509.BasicConstraints)
    return constraints is not None and constraints.ca


def normalised_der(certificate: x509.Certificate, issuer: x509.Certificate) -> bytes:
    """Return a certificate in DER as Fabric hashes it: an ECDSA signature has the lower of its two values of S."""
    der, key = certificate.public_bytes(Encoding.DER), issuer.public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey):
        return der
    old = _der_element(_BIT_STRING, b"\0" + certificate.signature)
    new = _der_element(_BIT_STRING, b"\0" + signing.to_low_s(certificate.signature, key.curve))
    return _der_element(_SEQUENCE, der[der.index(certificate.tbs_certificate_bytes) : -len(old)] + new)


def _der_element(tag: int, content: bytes) -> bytes:
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8)
    return bytes([tag] if len(content) < 0x80 else [tag, 0x80 + len(length)]) + length + content


def _signed_chains(
    certificate: x509.Certificate, roots: Sequence[x509.Certificate], intermediates: Sequence[x509.Certificate]
) -> Iterator[Chain]:
    """Yield each chain in which all signatures are correct, and all certificates were valid when the first began."""
    start, checks = certificate.not_valid_before_utc, itertools.count(1)
    if certificate.not_valid_after_utc <= start:
        raise ValueError("the certificate expired as soon as it began")
    moment = start + datetime.timedelta(seconds=1)
    authorities = [
        each
        for each in dict.fromkeys((*roots, *intermediates))
        if each.not_valid_before_utc <= moment <= each.not_valid_after_utc
    ]

    def completed(chain: Chain) -> Iterator[Chain]:
        for authority in (each for each in authorities if each.subject == chain[-1].issuer):
            if next(checks) > _MAX_SIGNATURE_CHECKS:
                return
            if _can_extend(chain, authority):
                yield from [(*chain, authority)] if authority in roots else completed((*chain, authority))

    return completed((certificate,))


def _can_extend(chain: Chain, authority: x509.Certificate) -> bool:
    """Return whether a CA has signed a chain's last certificate, and is not in the chain yet."""
    try:
        chain[-1].verify_directly_issued_by(authority)
        return not any(
            each.subject == authority.subject and each.public_key() == authority.public_key() for each in chain
        )
    except (*CERTIFICATE_ERRORS, InvalidSignature):
        return False


def _check_extensions(certificate: x509.Certificate, below: Chain) -> None:
    """Raise `ValueError` unless a certificate's extensions allow it to follow the certificates `below` in a chain."""
    for extension in certificate.extensions:
        value = extension.value
        if extension.critical and not _is_understood(value):
            raise ValueError(f"unhandled critical extension {extension.oid.dotted_string}")
        if isinstance(value, x509.ExtendedKeyUsage) and _USAGES.isdisjoint(value):
            raise ValueError("certificate specifies an incompatible key usage")
        if isinstance(value, x509.KeyUsage) and below and not value.key_cert_sign:
            raise ValueError("the key usage of its CA does not include signing certificates")
        if isinstance(value, x509.BasicConstraints) and value.path_length in range(len(below) - 1):
            raise ValueError("the chain has more intermediate CAs than one of its CAs allows")
        if isinstance(value, x509.NameConstraints):
            for issued in below:
                _check_names(issued, value)


def _is_understood(extension: x509.ExtensionType) -> bool:
    if isinstance(extension, x509.SubjectAlternativeName):
        return any(isinstance(name, _UNDERSTOOD_NAMES) for name in extension)
    return extension.oid in _UNDERSTOOD_CRITICAL


def _check_names(certificate: x509.Certificate, constraints: x509.NameConstraints) -> None:
    for name in extension_of(certificate, x509.SubjectAlternativeName) or ():
        if not isinstance(name, _UNDERSTOOD_NAMES):
            continue
        if isinstance(name, x509.UniformResourceIdentifier) and not _has_domain(name.value):
            raise ValueError(f"its CA restricts names, and {name.value!r} has no domain")
        permitted, excluded = (
            [_is_within(name, subtree) for subtree in subtrees or () if type(subtree) is type(name)]
            for subtrees in (constraints.permitted_subtrees, constraints.excluded_subtrees)
        )
        if any(excluded) or (permitted and not any(permitted)):
            raise ValueError(f"its CA may not issue certificates for the name {str(name.value)!r}")


def _has_domain(uri: str) -> bool:
    host = urlsplit(uri).hostname or ""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return bool(host)
    return False


def _is_within(name: x509.GeneralName, subtree: x509.GeneralName) -> bool:
    """Return whether a name falls under a constraint of its own type."""
    if isinstance(name, x509.IPAddress):
        return name.value in subtree.value
    is_uri = isinstance(name, x509.UniformResourceIdentifier)
    mailbox, _, host = str(urlsplit(name.value).hostname if is_uri else name.value).rpartition("@")
    only_mailbox, _, domain = str(subtree.value).rpartition("@")
    host, domain = host.lower(), domain.lower()
    if only_mailbox:
        return (mailbox, host) == (only_mailbox, domain)
    return domain in ("", host) or host.endswith("." + domain.removeprefix("."))


def _check_common_name(chain: Chain) -> None:
    """Reject a certificate that could evade its CAs' name constraints with a host name as its common name."""
    names = chain[0].subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    is_host = bool(names and _HOST_NAME.fullmatch(str(names[-1].value)))
    is_restricted = any(extension_of(authority, x509.NameConstraints) for authority in chain[1:])
    if is_host and is_restricted and extension_of(chain[0], x509.SubjectAlternativeName) is None:
        raise ValueError("its CA restricts names, so the certificate needs a subject alternative name")
