"""Signing keys in SoftHSM, and key files that cannot sign."""

import hashlib
import re
import shlex
import shutil
import subprocess
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pkcs11
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from drawn_msps import authority, issue
from soft_hsm import LABEL, LIBRARY, PIN, needs_softhsm, new_token, softhsm

from hlf import hsm
from hlf.certificates import private_key_pem
from hlf.errors import FabricError
from hlf.profile import ConnectionProfile

pytestmark = needs_softhsm

PREFIX = "CORE_PEER_BCCSP_PKCS11_"


def write_identity(folder, key):
    """Write a profile with a certificate for the key, and return the key's file."""
    for name in ("signcerts", "keystore"):
        (folder / "msp" / name).mkdir(parents=True, exist_ok=True)
    (folder / "connection.json").write_text('{"organizations": {"bank": {"mspid": "BankMSP"}}}')
    (folder / "msp/signcerts/cert.pem").write_bytes(issue(authority(None, "root"), "fl", ("client",), key=key).pem)
    (folder / "msp/keystore/key_sk").write_bytes(private_key_pem(key))
    return folder / "msp/keystore/key_sk"


@pytest.fixture
def folder(request, tmp_path, monkeypatch):
    """An organisation's folder, whose key is only in a token."""
    key = ec.generate_private_key(getattr(request, "param", ec.SECP256R1)())
    file, settings = write_identity(tmp_path, key), new_token(tmp_path)
    point = key.public_key().public_bytes(serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint)
    softhsm(settings, "--import", file, "--token", LABEL, "--label", "fl", "--id", hashlib.sha256(point).hexdigest())
    file.unlink()
    monkeypatch.setenv("SOFTHSM2_CONF", str(settings))
    for name, value in {"LIBRARY": LIBRARY, "LABEL": LABEL, "PIN": PIN}.items():
        monkeypatch.setenv(PREFIX + name, value)
    monkeypatch.setattr(hsm, "_rejected", set())
    yield tmp_path
    hsm._disconnect(LIBRARY)


def load(folder):
    return ConnectionProfile.load(folder).identity


def can_sign(signer, message=b"message"):
    signatures = signer.sign(message), signer.sign_digest(hashlib.sha256(message).digest())
    return all(signer.identity.verify(message, each) for each in signatures)


def failure(folder):
    """Return all that a log could show of the error."""
    with pytest.raises(FabricError) as caught:
        load(folder)
    return "".join([*traceback.format_exception(caught.value), repr(caught.value)])


@pytest.mark.parametrize("folder", [ec.SECP256R1, ec.SECP384R1], indirect=True)
def test_a_key_in_a_token_signs_as_fabric_requires_in_several_threads(folder):
    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(lambda number: can_sign(load(folder), bytes([number])), range(16)))
    assert PIN not in repr(vars(load(folder).private_key))
    with pytest.raises(hsm.HSMError, match="can only sign"):
        private_key_pem(load(folder).private_key)


def test_a_wrong_pin_is_tried_once_even_by_a_restarted_process(folder, monkeypatch, caplog):
    monkeypatch.setenv(PREFIX + "PIN", "mistyped")
    first = failure(folder)
    program = "import sys, hlf.profile; hlf.profile.ConnectionProfile.load(sys.argv[1]).identity"
    restarted = subprocess.run([sys.executable, "-c", program, folder], capture_output=True, text=True, check=False)
    Path(re.search(r"delete (\S+) if", first)[1]).unlink()
    again = failure(folder)

    assert "rejects the PIN" in first
    assert "another try could lock it" in restarted.stderr
    assert "another try could lock it" in again
    assert "mistyped" not in first + restarted.stderr + again + caplog.text
    monkeypatch.setenv(PREFIX + "PIN", PIN)
    assert can_sign(load(folder))


SLOW_LOGIN = """
import sys, time, pkcs11, hlf.profile
library = pkcs11.lib
pkcs11.lib = lambda path: time.sleep(0.3) or library(path)  # as slow as a token on the network
print(flush=True)
sys.stdin.read()
hlf.profile.ConnectionProfile.load(sys.argv[1]).identity
"""


def test_processes_that_start_together_try_a_wrong_pin_once(folder, monkeypatch):
    monkeypatch.setenv(PREFIX + "PIN", "mistyped")
    command = [sys.executable, "-c", SLOW_LOGIN, folder]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, **pipes) as job, subprocess.Popen(command, **pipes) as store:
        for process in (job, store):
            process.stdout.readline()
        for process in (job, store):
            process.stdin.close()
        errors = job.stderr.read() + store.stderr.read()

    assert (errors.count(b"'fabric' rejects the PIN"), errors.count(b"'fabric' has rejected a PIN")) == (1, 1)


@pytest.mark.parametrize(
    ("name", "value", "cause"),
    [
        ("LIBRARY", "", "For a key in an HSM, set CORE_PEER_BCCSP_PKCS11_LIBRARY"),
        ("LIBRARY", "/no/library.so", "while loading /no/library.so"),
        ("LABEL", "other", "No token matching"),
        ("PIN", "", "PKCS11_PIN is not set"),
        ("PIN", f"{PIN}\n", "line break"),
        ("PIN", f"{PIN}\udcff", "has a character"),
    ],
)
def test_a_wrong_setting_is_named(folder, monkeypatch, name, value, cause):
    monkeypatch.setenv(PREFIX + name, value)

    assert cause in failure(folder)
    assert PIN not in failure(folder)


def test_a_key_file_comes_first_and_a_key_that_the_token_lacks_is_named(folder):
    file = write_identity(folder, ec.generate_private_key(ec.SECP256R1()))
    assert can_sign(load(folder))
    file.unlink()
    assert "holds no private key with the ID" in failure(folder)


def key_outside_the_token(folder):
    """Give the profile a new certificate, and return its key, which is stored nowhere, and that key's hash."""
    key = ec.generate_private_key(ec.SECP256R1())
    write_identity(folder, key).unlink()
    point = key.public_key().public_bytes(serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint)
    return key, hashlib.sha256(point).digest()


def import_key(folder, key, key_id):
    (folder / "key.pem").write_bytes(private_key_pem(key))
    options = "--token", LABEL, "--label", "fl", "--id", key_id.hex(), "--force"
    softhsm(folder / "softhsm2.conf", "--import", folder / "key.pem", *options)


@pytest.mark.parametrize(
    ("own_ids", "alt_id", "key_ids"),
    [
        ([b"client"], "client", ""),
        ([b"client"], "client", "00ff admin"),
        ([b"client"], "admin", "00ff admin, odd, {hash} client"),
        ([b"admin"], "admin", ""),  # Fabric gives AltID to every key that it creates.
        ([None], "admin", "{hash} admin"),
        ([None, None], "", ""),
    ],
    ids=["AltID", "not in KeyIDs", "KeyIDs before AltID", "a shared ID", "the hash first", "two copies"],
)
def test_a_key_is_found_by_its_hash_or_by_the_variables_of_peer(folder, monkeypatch, own_ids, alt_id, key_ids):
    key, key_hash = key_outside_the_token(folder)
    import_key(folder, ec.generate_private_key(ec.SECP256R1()), b"admin")
    for key_id in own_ids:
        import_key(folder, key, key_id or key_hash)
    monkeypatch.setenv(PREFIX + "ALTID", alt_id)
    monkeypatch.setenv(PREFIX + "KEYIDS", key_ids.format(hash=key_hash.hex()))

    assert can_sign(load(folder))


@pytest.mark.parametrize("curve", [ec.SECP256R1, ec.SECP384R1])
@pytest.mark.parametrize("alt_id", ["", "admin"])
def test_a_wrong_key_is_rejected_when_it_is_loaded(folder, monkeypatch, alt_id, curve):
    _, key_hash = key_outside_the_token(folder)
    import_key(folder, ec.generate_private_key(curve()), alt_id.encode() or key_hash)
    monkeypatch.setenv(PREFIX + "ALTID", alt_id)

    assert "does not sign for the certificate" in failure(folder)


def test_two_tokens_may_have_one_label(folder):
    key, key_hash = key_outside_the_token(folder)
    (second := folder / "second").mkdir()
    new_token(second)
    for each in (folder, second):
        import_key(each, key, key_hash)
    shutil.copytree(second / "tokens", folder / "tokens", dirs_exist_ok=True)

    assert can_sign(load(folder))


def test_a_lost_connection_is_reopened(folder, monkeypatch, caplog):
    signer, pauses = load(folder), []
    (token,) = (folder / "tokens").iterdir()
    pkcs11.lib(LIBRARY).finalize()
    assert can_sign(signer)

    token.rename(folder / "away")
    with monkeypatch.context() as patch:
        patch.setattr(hsm, "_PATIENCE_S", 0)
        with pytest.raises(hsm.HSMError, match="cannot be used"):
            signer.sign(b"message")

    def return_after_three(seconds):
        pauses.append(seconds)
        if len(pauses) == 3:
            (folder / "away").rename(token)

    monkeypatch.setattr("time.sleep", return_after_three)
    assert can_sign(load(folder))  # Reading the profile again waits for the token, too.
    assert can_sign(signer)
    assert "connecting again" in caplog.text
    assert PIN not in caplog.text


@pytest.mark.skipif(not shutil.which("openssl"), reason="openssl is not on PATH")
@pytest.mark.parametrize("form", [serialization.PrivateFormat.PKCS8, serialization.PrivateFormat.TraditionalOpenSSL])
def test_an_encrypted_key_gets_a_remedy_that_works(tmp_path, form):
    key, folder = ec.generate_private_key(ec.SECP256R1()), tmp_path / "our bank"
    encrypted = key.private_bytes(serialization.Encoding.PEM, form, serialization.BestAvailableEncryption(b"word"))
    write_identity(folder, key).write_bytes(encrypted)

    command = re.search(r"is encrypted.*\nDecrypt it with `(.*?)`", failure(folder))[1]
    subprocess.run([*shlex.split(command), "-passin", "pass:word"], check=True)

    assert can_sign(load(folder))


def test_an_ed25519_key_is_named(tmp_path):
    write_identity(tmp_path, ed25519.Ed25519PrivateKey.generate())

    assert re.search("has an Ed25519 key.*\nEnrol the identity again with an ECDSA key", failure(tmp_path))
