"""No message, log, repr or traceback quotes a key, a password or a token that a function was given.

The functions are found by the names and types of their parameters: a new one fails the first test until it is called
below, with a secret that is right, cut off, or of no known form.
"""

import importlib
import inspect
import logging
import pkgutil
import re
import traceback
from contextlib import closing
from pathlib import Path

import pytest
from approvals import STATEMENT
from cryptography.hazmat.primitives import serialization

import fabric_fl
import hlf
from fabric_fl.aggregation.masking.keys import MaskingKey
from fabric_fl.analyses.linked import mpc, record_linkage
from fabric_fl.blobs import BlobStore
from fabric_fl.data.random_rounding import keyed_uniform
from fabric_fl.devices.registry import Register
from fabric_fl.scoring.exchange import field
from fabric_fl.web.auth.login_client import Login
from fabric_fl.web.auth.sessions import Authenticator
from fabric_fl.web.server import load_tls
from fabric_fl.web.views.onboarding import create_join_app
from fabric_fl.workspace.approval_text import ApprovalDigests
from fabric_fl.workspace.approvals import ApprovalRequest
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import UserStore
from hlf import clientfiles, profile
from hlf.ca import CAClient
from hlf.chaincode import TLSConfig
from hlf.devnet.ca.fabricca import FabricCA
from hlf.devnet.ca.registry import RegisteredIdentity, Registry
from hlf.devnet.ca.token import verify_token
from hlf.devnet.chaincode import ChaincodeServer
from hlf.devnet.clientfiles import Addresses
from hlf.devnet.identity import Organization, TLSCertificate
from hlf.gateway import connect_from_environment
from hlf.identity import SigningIdentity

SECRET_NAMES = re.compile(r"password|passphrase|secret|token|private_key_pem|client_key|registrar")
MAYBE = re.compile(r"key|private|client")  # a secret where it is given as bytes
LEFT_OUT = re.compile(
    r"\.flower\.|tff|take_part|__main__|pytest_plugin|hlf\.ledger|policydsl|\.ca\.attributes|network\.fabric"
)
"""TensorFlow, PyTorch; keys of the state; and what writes files with secrets, which test_network_secrets.py reads."""

ORG = Organization.create("org1", "Org1MSP")
CERTIFICATE = ORG.client.identity.certificate_pem
KEY = ORG.client.private_key.private_bytes(
    serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
)
BODY = KEY.decode().splitlines()[1]
SECRETS = {
    "a key": KEY,
    "a key that is cut off": KEY[:120],
    "a key in one line": KEY.replace(b"\n", b" "),
    "a password": BODY.encode(),
}


def nowhere():
    return CAClient(profile.Authority("ca", "http://127.0.0.1:1", "", None), "Org1MSP", timeout=1)


def recognises(folder, secret):
    with closing(Register(folder)) as register:
        return register.recognises("press-7", secret)


def ca(secret):
    registry = Registry(":memory:")
    try:
        authority = FabricCA("ca", ORG.ca, ORG.tls_ca, registry)
        authority.add_registrar("admin", secret)
        registry.put_identity(RegisteredIdentity("user", "client", "", (), max_enrollments=1), secret)
        assert registry.secret_matches("user", secret)
        return repr(authority), repr(registry.identity("admin"))
    finally:
        registry.close()


def environment(secret, folder):
    ORG.write_msp(folder / "msp", ORG.client)
    (folder / "ca.pem").write_bytes(CERTIFICATE)
    variables = {
        "CORE_PEER_MSPCONFIGPATH": str(folder / "msp"),
        "CORE_PEER_LOCALMSPID": "Org1MSP",
        "CORE_PEER_ADDRESS": "localhost:1",
        "CORE_PEER_TLS_ENABLED": "true",
        "CORE_PEER_TLS_ROOTCERT_FILE": str(folder / "ca.pem"),
        "CORE_PEER_TLS_CLIENTCERT_FILE": str(folder / "ca.pem"),
        "CORE_PEER_TLS_CLIENTKEY_FILE": secret.decode(),
    }
    with connect_from_environment(variables) as gateway:
        return repr(gateway)


def people(folder):
    return Authenticator("Org1MSP", folder / "sessions.key", dict)


def wallet(secret, folder):
    (folder / "user.id").write_text('{"credentials": {"certificate": "x", "privateKey": "' + secret.decode() + '"')
    return SigningIdentity.from_wallet(folder)


CALLS = {
    "keyed_uniform": [lambda secret, _: keyed_uniform(secret)],
    "names": [lambda secret, _: record_linkage.names([], secret, secret, "opened", "names.1")],
    "places": [lambda secret, _: record_linkage.places(secret, 2)],
    "stream": [lambda secret, _: mpc.stream(secret, "label", (2,))],
    "keystream": [lambda secret, _: field.keystream(secret, 8)],
    "pseudorandom": [lambda secret, _: field.pseudorandom(secret, 2)],
    "MaskingKey": [lambda secret, _: MaskingKey(secret)],
    "FabricCA.add_registrar": [lambda secret, _: ca(secret.decode())],
    "Registry.put_identity": [lambda secret, _: ca(secret.decode())],
    "Registry.secret_matches": [lambda secret, _: ca(secret.decode())],
    "Register.recognises": [lambda secret, folder: recognises(folder, secret.decode())],
    "verify_token": [
        lambda secret, _: verify_token(secret.decode(), "GET", "/", b""),
        lambda secret, _: verify_token(f"{secret.decode()}.{secret.decode()}", "GET", "/", b""),
    ],
    "ChaincodeServer": [lambda secret, _: ChaincodeServer("localhost:1", "id", "root", "cert", secret.decode())],
    "TLSCertificate": [lambda secret, _: TLSCertificate(b"", secret)],
    "CAClient.enroll": [lambda secret, _: nowhere().enroll("user", secret.decode())],
    "CAClient.register": [lambda secret, _: nowhere().register(ORG.admin, "user", secret=secret.decode())],
    "CAClient.revoke": [lambda _, __: nowhere().revoke(ORG.client, "user")],
    "CAClient.generate_crl": [lambda _, __: nowhere().generate_crl(ORG.client)],
    "Transport.generateAuthToken": [],  # passes its argument on
    "Addresses": [lambda secret, _: Addresses(ORG, "localhost:1", "localhost:2", secret.decode())],
    "clientfiles.Authority": [
        lambda secret, _: clientfiles.Authority("ca", "localhost:1", b"", ("admin", secret.decode()))
    ],
    "profile.Authority": [lambda secret, _: profile.Authority("ca", "", "", None, ("admin", secret.decode()))],
    "Endpoint": [lambda secret, _: profile.Endpoint("p", "localhost:1", None, None, (b"", secret))],
    "SigningIdentity.from_pem": [
        lambda secret, _: SigningIdentity.from_pem("Org1MSP", CERTIFICATE, secret),
        lambda secret, _: SigningIdentity.from_pem("Org1MSP", CERTIFICATE, secret.decode()),
        lambda secret, _: SigningIdentity.from_pem("Org1MSP", secret.decode(), CERTIFICATE),
        lambda secret, _: SigningIdentity.from_pem("Org1MSP", CERTIFICATE, KEY, secret),
    ],
    "TLSConfig": [
        lambda secret, _: TLSConfig(secret, CERTIFICATE),
        lambda secret, _: TLSConfig(KEY, secret),
        lambda secret, _: TLSConfig.from_env({"CHAINCODE_TLS_KEY": secret.decode(), "CHAINCODE_TLS_CERT": "/x"}),
        lambda _, __: TLSConfig.from_env({"CHAINCODE_TLS_KEY": f"{BODY}\n{BODY}", "CHAINCODE_TLS_CERT": "/x"}),
    ],
    "connect_from_environment": [environment],
    "ApprovalRequest": [
        lambda secret, _: (
            ApprovalRequest("heart", STATEMENT, ApprovalDigests("", "", ""), "Max", "today", secret.decode()).digest
        )
    ],
    "Login": [lambda secret, _: Login("https://localhost:1", secret.decode(), 1)],
    "Authenticator.person": [lambda secret, folder: people(folder).person(secret.decode())],
    "Authenticator.register_passkey": [
        lambda secret, folder: people(folder).register_passkey(secret.decode(), "{}", "https://localhost:1")
    ],
    "UserStore.find_invited": [lambda secret, folder: UserStore(Workspace(folder)).find_invited(secret.decode())],
    "UserStore.replace_token": [lambda secret, folder: UserStore(Workspace(folder)).replace_token(secret.decode())],
    "UserStore.accept": [lambda secret, folder: UserStore(Workspace(folder)).accept(secret.decode(), None)],
    "invitation_path": [],  # returns the link that contains the token
    "create_join_app": [lambda secret, _: create_join_app(None, secret.decode())],
    "Authenticator.bind": [lambda secret, folder: people(folder).bind(secret.decode(), 1000)],
    "Authenticator.bound_user": [lambda secret, folder: people(folder).bound_user(secret.decode())],
    "load_tls": [lambda secret, _: load_tls(Path(__file__), Path(__file__), secret.decode())],
    "Authenticator.end": [lambda secret, folder: people(folder).end(secret.decode())],
    "Authenticator.is_form_token": [
        lambda secret, folder: people(folder).is_form_token(secret.decode(), secret.decode())
    ],
    "Authenticator.is_metrics_token": [lambda secret, folder: people(folder).is_metrics_token(secret.decode())],
    # what names and types do not tell
    "SigningIdentity.from_wallet": [wallet],
    "BlobStore": [
        lambda _, __: BlobStore(f"http://user:{BODY.replace('/', '%2F')}@127.0.0.1:1/blobs").has("0" * 64),
        lambda _, __: BlobStore(f"nothing://user:{BODY}@host/blobs").has("0" * 64),
    ],
}


def takes_a_secret(function):
    try:
        parameters = inspect.signature(function).parameters.values()
    except (TypeError, ValueError):
        return False
    for parameter in parameters:
        kind = str(parameter.annotation)
        if SECRET_NAMES.fullmatch(parameter.name) and re.search("str|bytes|Signing", kind):
            return True
        if MAYBE.fullmatch(parameter.name) and "bytes" in kind:
            return True
    return False


def quoted():
    """Yield the public functions that take a secret, as `Class`, `Class.method` or `function`."""
    for package in (fabric_fl, hlf):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if LEFT_OUT.search(module.name):
                continue
            members = vars(importlib.import_module(module.name))
            for name, value in members.items():
                if getattr(value, "__module__", None) != module.name or name.startswith("_"):
                    continue
                if inspect.isfunction(value) and takes_a_secret(value):
                    yield name
                if inspect.isclass(value):
                    for method, raw in vars(value).items():
                        if method == "__init__" and takes_a_secret(raw):
                            yield f"{module.name.rpartition('.')[2]}.{name}" if name == "Authority" else name
                        elif not method.startswith("_") and takes_a_secret(getattr(raw, "__func__", raw)):
                            yield f"{name}.{method}"


def test_every_function_that_takes_a_secret_is_called_here():
    assert set(quoted()) - set(CALLS) == set()


@pytest.mark.parametrize("form", SECRETS)
@pytest.mark.parametrize("name", CALLS)
def test_no_message_log_or_repr_quotes_the_secret(name, form, caplog, capsys, tmp_path):
    said = []
    with caplog.at_level(logging.DEBUG):
        for call in CALLS[name]:
            try:
                result = call(SECRETS[form], tmp_path)
            except Exception as error:
                said += [str(error), repr(error), *traceback.format_exception(error)]
                said += [str(getattr(error, "remedy", "")), str(vars(error))]
            else:
                said.append(repr(result))
    said += [caplog.text, *capsys.readouterr()]

    everything = "\n".join(said)
    for part in (BODY, BODY[:24], BODY.replace("/", "%2F")):
        assert part not in everything
