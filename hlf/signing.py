"""Create and verify signatures in Fabric's format: DER-encoded low-S ECDSA over SHA-256; Ed25519 is only verified.

Fabric rejects the larger of the two valid values of S (``bccsp/sw``) to prevent signature malleability: otherwise
anyone could turn one valid signature into another.
"""

from __future__ import annotations

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.asymmetric.utils import (
    Prehashed,
    decode_dss_signature,
    encode_dss_signature,
)

PublicKey = ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey
"""The keys that a member of a channel may have."""

_CURVES = ("secp224r1", "secp256r1", "secp384r1", "secp521r1")
_SHA256 = ec.ECDSA(hashes.SHA256())
_HASH_FAMILIES = {"SHA2": _SHA256, "SHA3": ec.ECDSA(hashes.SHA3_256())}
_SHA256_PREHASHED = ec.ECDSA(Prehashed(hashes.SHA256()))


def sign(key: ec.EllipticCurvePrivateKey, message: bytes) -> bytes:
    """Sign the SHA-256 of ``message``; return DER with low S."""
    return to_low_s(key.sign(message, _SHA256), key.curve)


def sign_digest(key: ec.EllipticCurvePrivateKey, digest: bytes) -> bytes:
    """Sign a precomputed SHA-256 digest (32 bytes); return DER with low S."""
    return to_low_s(key.sign(digest, _SHA256_PREHASHED), key.curve)


def verify(public_key: PublicKey, message: bytes, signature: bytes, hash_family: str = "SHA2") -> bool:
    """Return whether ``signature`` is a valid signature of ``message`` by Fabric's rules, with SHA2 or SHA3."""
    try:
        if isinstance(public_key, ed25519.Ed25519PublicKey):
            public_key.verify(signature, message)
            return True
        if hash_family not in _HASH_FAMILIES or not is_low_s(signature, public_key.curve):
            return False
        public_key.verify(signature, message, _HASH_FAMILIES[hash_family])
    except (InvalidSignature, ValueError):
        return False
    return True


def is_low_s(signature: bytes, curve: ec.EllipticCurve | None = None) -> bool:
    """Return whether S is at most half the group order of ``curve``, by default P-256.

    Raises:
        ValueError: The signature is not DER, or the curve is not one that Fabric's certificates use.
    """
    _, s = decode_dss_signature(signature)
    return s <= _curve_group_order(curve) // 2


def to_low_s(signature: bytes, curve: ec.EllipticCurve | None = None) -> bytes:
    """Normalise a DER-encoded ECDSA signature to its equivalent with the lower S value, as Fabric requires.

    Raises:
        ValueError: The signature is not DER, or the curve is not one that Fabric's certificates use.
    """
    r, s = decode_dss_signature(signature)
    order = _curve_group_order(curve)
    if s <= order // 2:
        return signature
    return encode_dss_signature(r, order - s)


def to_fabric(signature: bytes, curve: ec.EllipticCurve) -> bytes:
    """Convert a signature from an HSM or other external signer to Fabric's format, DER with low S.

    Such signers do not normalise S, and many (PKCS#11, JOSE) return R and S concatenated instead of DER.

    Raises:
        ValueError: The input is not an ECDSA signature, or the curve is not one that Fabric's certificates use.
    """
    length = (curve.key_size + 7) // 8
    try:
        return to_low_s(signature, curve)
    except ValueError:
        if len(signature) != 2 * length:
            raise
    r, s = (int.from_bytes(part) for part in (signature[:length], signature[length:]))
    return to_low_s(encode_dss_signature(r, s), curve)


def _curve_group_order(curve: ec.EllipticCurve | None) -> int:
    known = curve or ec.SECP256R1()
    if known.name not in _CURVES:
        raise ValueError(f"curve {known.name} is not supported: use P-256 or P-384")
    return known.group_order
