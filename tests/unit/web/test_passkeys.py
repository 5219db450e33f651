"""Verification of passkey (WebAuthn) registrations and signatures."""

import json

import pytest
from authenticator import SoftPasskey, letters
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from fabric_fl.web.auth.passkeys import PasskeyError, verify_assertion, verify_registration, works_at

HERE = "http://localhost:8686"


@pytest.mark.parametrize(
    "key",
    [
        ec.generate_private_key(ec.SECP256R1()),
        ed25519.Ed25519PrivateKey.generate(),
        rsa.generate_private_key(65537, 2048),
    ],
    ids=["ecdsa", "ed25519", "rsa"],
)
def test_passkey_signature_is_valid_only_for_its_challenge_and_key(key):
    device = SoftPasskey(HERE, key)
    passkey = verify_registration(device.make(b"come in"), HERE, b"come in")

    assert verify_assertion(device.sign(b"may we?"), passkey, HERE, b"may we?") == 1
    assert verify_assertion(device.sign(b"may we?"), passkey, HERE, b"may we?") == 2
    with pytest.raises(PasskeyError, match="another challenge"):
        verify_assertion(device.sign(b"may we?"), passkey, HERE, b"may they?")
    other = verify_registration(SoftPasskey(HERE).make(b"come in"), HERE, b"come in")
    with pytest.raises(PasskeyError, match="is not valid"):
        verify_assertion(device.sign(b"may we?"), other, HERE, b"may we?")


@pytest.mark.parametrize("origin", ["http://localhost:8687", "https://localhost:8686", "https://evil.example"])
def test_passkey_response_from_another_origin_is_rejected(origin):
    device = SoftPasskey(HERE)
    passkey = verify_registration(device.make(b"x"), HERE, b"x")

    device.origin = origin
    for answer, judge in (
        (device.make(b"x"), verify_registration),
        (device.sign(b"x"), lambda *said: verify_assertion(said[0], passkey, *said[1:])),
    ):
        with pytest.raises(PasskeyError, match="another page"):
            judge(answer, HERE, b"x")
    with pytest.raises(PasskeyError, match="another page"):
        verify_assertion(SoftPasskey(HERE).sign(b"x", crossOrigin=True), passkey, HERE, b"x")


def test_passkey_without_user_verification_is_rejected():
    device = SoftPasskey(HERE)
    device.flags = 0x01  # somebody touched it

    with pytest.raises(PasskeyError, match="did not verify") as refused:
        verify_registration(device.make(b"x"), HERE, b"x")
    assert "PIN" in refused.value.remedy


def test_registration_response_is_not_accepted_as_a_signature():
    device = SoftPasskey(HERE)
    passkey = verify_registration(device.make(b"x"), HERE, b"x")

    with pytest.raises(PasskeyError):
        verify_assertion(device.make(b"x"), passkey, HERE, b"x")


@pytest.mark.parametrize(
    "answer", ["", "{", "[]", "null", "{}", '{"id": 1}', json.dumps({"clientDataJSON": letters(b"[]")})]
)
def test_malformed_passkey_response_is_rejected(answer):
    with pytest.raises(PasskeyError):
        verify_registration(answer, HERE, b"x")


@pytest.mark.parametrize(
    ("origin", "works"),
    [
        ("http://localhost:8686", True),
        ("https://fl.hospital.example", True),
        ("http://127.0.0.1:8686", False),
        ("https://192.0.2.1", False),
        ("https://[::1]:8686", False),
        ("http://fl.hospital.example", False),
    ],
)
def test_passkeys_work_only_on_localhost_or_an_https_host_name(origin, works):
    assert works_at(origin) is works
