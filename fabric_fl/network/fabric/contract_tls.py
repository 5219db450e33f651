"""Issue certificates for mutual TLS between an organisation's peers and its chaincode process."""

from __future__ import annotations

import datetime
import json
import re
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from fabric_fl.network.consortium import HOST_AND_PORT, address_rule
from fabric_fl.network.errors import NetworkError
from hlf.certificates import alternative_name, certificate_pem, private_key_pem
from hlf.mspdir import write_private

_VALID = datetime.timedelta(days=3650)
_CLOCK_SKEW = datetime.timedelta(minutes=15)
_ROOT = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "fabric-fl contract root")])
_LAST_PORT = 65535


def issue(address: str, folder: Path) -> dict[str, object]:
    """Create a chaincode process's TLS key and certificates in a folder, and return its peers' `connection.json`.

    A new root CA signs one server certificate for the process and one client certificate for the peers. The root's key
    is then discarded, so no other client can ever connect.

    Args:
        address: The `host:port` at which the peers reach the process.
        folder: The folder to which `server.key`, `server.crt` and `ca.crt` are written.

    Raises:
        NetworkError: The address is not valid, or the folder cannot be written.
    """
    host, _, port = address.rpartition(":")
    if not re.fullmatch(HOST_AND_PORT, address) or not 0 < int(port) <= _LAST_PORT:
        rule = address_rule(address)
        raise NetworkError(
            f"{address!r} is not the address of a contract's process" + (f": {rule}" if rule else ""),
            remedy="Write the host and port at which your peers reach it, such as contract.example:9999.",
        )
    root, server, client = (ec.generate_private_key(ec.SECP256R1()) for _ in range(3))
    root_pem = _sign_certificate(_ROOT, root, root, x509.BasicConstraints(ca=True, path_length=0))
    server_pem = _sign_certificate(
        _x509_name("contract"),
        server,
        root,
        x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]),
        x509.SubjectAlternativeName([alternative_name(host)]),
    )
    client_pem = _sign_certificate(
        _x509_name("peer"), client, root, x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
    )
    try:
        for name, text in {
            "server.key": private_key_pem(server).decode(),
            "server.crt": server_pem,
            "ca.crt": root_pem,
        }.items():
            write_private(folder / name, text.encode())
    except OSError as error:
        raise NetworkError(
            f"cannot write to {folder}: {error.strerror or error}", remedy="Name a folder that you can write to."
        ) from error
    return {
        "address": address,
        "dial_timeout": "10s",
        "tls_required": True,
        "client_auth_required": True,
        "client_key": private_key_pem(client).decode(),
        "client_cert": client_pem,
        "root_cert": root_pem,
    }


def write_connection(file: Path, address: str, folder: Path) -> None:
    """Create certificates in a folder, as `issue` does, and write the peers' `connection.json` to a private file.

    Raises:
        NetworkError: The address is not valid, or the file or the folder cannot be written.
    """
    try:
        file.parent.mkdir(parents=True, exist_ok=True)  # Not private, because peers run the builder from a copy.
        write_private(file, json.dumps(issue(address, folder), indent=2).encode())
    except OSError as error:
        raise NetworkError(
            f"cannot write to {file.parent}: {error.strerror or error}", remedy="Name a folder that you can write to."
        ) from error


def read_connection(file: Path) -> dict[str, object]:
    """Return the peers' `connection.json` from a file that `network package` or its user has written.

    Raises:
        NetworkError: The file cannot be read, or names no address.
    """
    try:
        connection = json.loads(file.read_bytes())
    except OSError as error:
        raise NetworkError(
            f"cannot read {file}, which says where your peers reach the contract: {error.strerror}",
            remedy="The first time, add --address HOST:PORT. For an upgrade, name the folder of the earlier package.",
        ) from error
    except ValueError:
        connection = None
    if not isinstance(connection, dict) or not connection.get("address"):
        raise NetworkError(
            f"{file} is not a JSON object with an address",
            remedy="Write it as Fabric's connection.json, or delete it and add --address HOST:PORT.",
        )
    return connection


def _sign_certificate(
    subject: x509.Name,
    key: ec.EllipticCurvePrivateKey,
    root: ec.EllipticCurvePrivateKey,
    *extensions: x509.ExtensionType,
) -> str:
    now = datetime.datetime.now(datetime.UTC)
    builder = x509.CertificateBuilder(
        _ROOT, subject, key.public_key(), x509.random_serial_number(), now - _CLOCK_SKEW, now + _VALID
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
    return certificate_pem(builder.sign(root, hashes.SHA256())).decode()


def _x509_name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
