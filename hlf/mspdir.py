"""Write MSP directories in Fabric's layout: certificates, a private key and the NodeOU configuration."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from hlf.certificates import private_key_pem
from hlf.identity import SigningIdentity

CONFIG_YAML = """NodeOUs:
  Enable: true
  ClientOUIdentifier:
    OrganizationalUnitIdentifier: client
  PeerOUIdentifier:
    OrganizationalUnitIdentifier: peer
  AdminOUIdentifier:
    OrganizationalUnitIdentifier: admin
  OrdererOUIdentifier:
    OrganizationalUnitIdentifier: orderer
"""


def write_msp_dir(
    path: str | Path,
    *,
    ca_certs: Sequence[bytes],
    tls_ca_certs: Sequence[bytes] = (),
    signer: SigningIdentity | None = None,
    crls: Sequence[bytes] = (),
) -> Path:
    """Write an MSP directory in Fabric's layout from PEM certificates and revocation lists, and return its path.

    With a `signer`, the directory also gets that identity's certificate and private key.
    """
    directory = Path(path)
    _write_numbered_pem_files(directory / "cacerts", "ca", ca_certs)
    _write_numbered_pem_files(directory / "tlscacerts", "tlsca", tls_ca_certs)
    _write_numbered_pem_files(directory / "crls", "crl", crls)
    (directory / "config.yaml").write_text(CONFIG_YAML)
    if signer is not None:
        _write_numbered_pem_files(directory / "signcerts", "cert", [signer.identity.certificate_pem])
        key = private_key_pem(signer.private_key)
        write_private(directory / "keystore" / "priv_sk", key)
    return directory


def write_private(path: Path, content: bytes) -> None:
    """Write a file that only its owner can read, from the moment it is created. An existing file is replaced.

    A missing parent directory is created for the owner only. An existing one keeps its permissions, because an operator
    may have given a web server access to it, to serve models and updates.
    """
    make_private(path.parent)
    path.unlink(missing_ok=True)
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(content)


def make_private(directory: Path) -> None:
    """Create a directory, and any missing parents, that only the owner can access."""
    if not directory.is_dir():
        make_private(directory.parent)
        directory.mkdir(exist_ok=True, mode=0o700)


def _write_numbered_pem_files(directory: Path, name: str, contents: Sequence[bytes]) -> None:
    """Write each PEM to a file in `directory`: `<name>.pem`, `<name>-1.pem` and so on.

    If there is nothing to write, only the directory's parent is created.
    """
    for number, content in enumerate(contents):
        make_private(directory)
        suffix = "" if number == 0 else f"-{number}"
        (directory / f"{name}{suffix}.pem").write_bytes(content)
    if not contents:
        make_private(directory.parent)
