"""Verify WebAuthn passkeys: registrations and signed assertions.

The browser supplies the public key directly at registration, so no CBOR is parsed. The make of the device is
irrelevant, so no attestation is requested.

References:
    Web Authentication, Level 3, sections 7.1 and 7.2. https://www.w3.org/TR/webauthn-3/
"""

from __future__ import annotations

import base64
import binascii
import datetime
import hashlib
import hmac
import ipaddress
import json
from typing import Any
from urllib.parse import urlsplit

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.serialization import load_der_public_key

from fabric_fl.errors import FabricFLError
from fabric_fl.workspace.users import Passkey

_PRESENT, _VERIFIED = 0x01, 0x04
_AUTH_DATA_BYTES = 37  # fixed part of the authenticator data: hash of the host, flags and signature counter
_MAX_RESPONSE_LENGTH = 20_000


class PasskeyError(FabricFLError):
    """A passkey's response is not valid."""

    code = "FL-PASSKEY"
    remedy = "Load the page again, and use the passkey that you made for it."


def works_at(origin: str) -> bool:
    """Return whether browsers allow passkeys at this origin: it must be localhost, or a host name with HTTPS."""
    parts = urlsplit(origin)
    host = parts.hostname or ""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost" or parts.scheme == "https"
    return False


def verify_registration(answer: str, origin: str, challenge: bytes) -> Passkey:
    """Verify a WebAuthn registration response, and return the new passkey.

    Args:
        answer: The response, as JSON from the page's script.
        origin: The page's origin, as the browser sees it.
        challenge: The challenge that was issued.

    Raises:
        PasskeyError: The origin or challenge is wrong, or the device did not verify the user.
    """
    response = _parse_webauthn_response(answer)
    _check_response(response, origin, challenge, "webauthn.create")
    key = _decode_field(response, "publicKey")
    _load_public_key(key)
    today = datetime.datetime.now(datetime.UTC).date().isoformat()
    return Passkey(_credential_id(response), base64.b64encode(key).decode(), _signature_counter(response), today)


def passkey_id(answer: str) -> str:
    """Return the credential ID in a WebAuthn response, without verifying the response."""
    return _credential_id(_parse_webauthn_response(answer))


def challenge_of(answer: str) -> str:
    """Return the challenge in a WebAuthn response, as text, without verifying the response."""
    try:
        return _decode_base64url(
            json.loads(_decode_field(_parse_webauthn_response(answer), "clientDataJSON"))["challenge"]
        ).decode()
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise PasskeyError("the browser sent no valid passkey response") from error


def verify_assertion(answer: str, passkey: Passkey, origin: str, challenge: bytes) -> int:
    """Verify a WebAuthn assertion, and return the device's signature counter.

    Raises:
        PasskeyError: The signature is not valid for this origin, challenge and key.
    """
    response = _parse_webauthn_response(answer)
    _check_response(response, origin, challenge, "webauthn.get")
    text = (
        _decode_field(response, "authenticatorData")
        + hashlib.sha256(_decode_field(response, "clientDataJSON")).digest()
    )
    key, signature = _load_public_key(base64.b64decode(passkey.public_key)), _decode_field(response, "signature")
    try:
        if isinstance(key, ec.EllipticCurvePublicKey):
            key.verify(signature, text, ec.ECDSA(hashes.SHA256()))
        elif isinstance(key, rsa.RSAPublicKey):
            key.verify(signature, text, padding.PKCS1v15(), hashes.SHA256())
        else:
            key.verify(signature, text)
    except InvalidSignature as error:
        raise PasskeyError("the passkey's signature is not valid") from error
    return _signature_counter(response)


def _parse_webauthn_response(answer: str) -> dict[str, Any]:
    try:
        response = json.loads(answer[:_MAX_RESPONSE_LENGTH])
    except ValueError as error:
        raise PasskeyError("the browser sent no valid passkey response") from error
    if not isinstance(response, dict):
        raise PasskeyError("the browser sent no valid passkey response")
    return response


def _check_response(response: dict[str, Any], origin: str, challenge: bytes, kind: str) -> None:
    """Reject a WebAuthn response with the wrong type, origin or challenge, or without user verification."""
    try:
        client = json.loads(_decode_field(response, "clientDataJSON"))
        given = (
            client["type"],
            client["origin"].lower(),
            _decode_base64url(client["challenge"]),
            client.get("crossOrigin"),
        )
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise PasskeyError("the browser sent no valid passkey response") from error
    if given[0] != kind or given[1] != origin or given[3]:
        raise PasskeyError(f"the passkey was used at another page than {origin}")
    if not hmac.compare_digest(given[2], challenge):
        raise PasskeyError("the passkey signed another challenge: the page has changed")
    data = _decode_field(response, "authenticatorData")
    host = (urlsplit(origin).hostname or "").encode()
    if len(data) < _AUTH_DATA_BYTES or data[:32] != hashlib.sha256(host).digest():
        raise PasskeyError(f"the passkey was made for another page than {origin}")
    if data[32] & (_PRESENT | _VERIFIED) != _PRESENT | _VERIFIED:
        remedy = "Set up a PIN or a fingerprint on it, and try again."
        raise PasskeyError("the device did not verify the user", remedy=remedy)


def _signature_counter(response: dict[str, Any]) -> int:
    return int.from_bytes(_decode_field(response, "authenticatorData")[33:_AUTH_DATA_BYTES], "big")


def _credential_id(response: dict[str, Any]) -> str:
    return base64.urlsafe_b64encode(_decode_field(response, "id")).decode().rstrip("=")


def _decode_field(response: dict[str, Any], name: str) -> bytes:
    try:
        return _decode_base64url(response[name])
    except (KeyError, TypeError, ValueError) as error:
        raise PasskeyError("the browser sent no valid passkey response") from error


def _decode_base64url(text: str) -> bytes:
    """Read base64url without its padding, as browsers write it."""
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except binascii.Error as error:
        raise ValueError(str(error)) from error


def _load_public_key(
    der: bytes,
) -> ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey:
    try:
        key = load_der_public_key(der)
    except ValueError as error:
        raise PasskeyError("the browser sent no public key") from error
    if isinstance(key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey):
        return key
    raise PasskeyError("the passkey is of a kind that this page does not know", remedy="Make one with another device.")
