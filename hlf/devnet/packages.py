"""Parse and store the chaincode packages that an organisation installs, which hold a chaincode server's address."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import re
import tarfile
import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from hlf.devnet.chaincode import ChaincodeServer
from hlf.osutil.atomic_write import write_atomically

_LABEL = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.+-]*")
# In devnet's configuration, `inside[:module:name]` runs code in devnet's process. A package may not have this address.
_INSIDE = re.compile(r"inside(:(?![0-9]+$).*)?")
_MAX_UNPACKED = 16 * 1024 * 1024
"""Maximum unpacked size. A ccaas package holds only an address and indexes, so more is a mistake or an attack."""

_ONLY_CCAAS = (
    "devnet runs chaincode as a service only: package the address of a running chaincode with type 'ccaas', "
    "or use Hyperledger Fabric"
)


class InvalidPackage(ValueError):  # noqa: N818 -- what it is
    """A chaincode package cannot be installed on a devnet peer: it is malformed, unsupported or already installed."""


@dataclass(frozen=True)
class ChaincodePackage:
    """An installed package.

    Attributes:
        label: The package's human-readable label.
        package_id: ``label:hash``, the CHAINCODE_ID of its process.
        server: Where its process listens.
    """

    label: str
    package_id: str
    server: ChaincodeServer

    @classmethod
    def parse(cls, data: bytes) -> ChaincodePackage:
        """Parse a chaincode package's tar.gz bytes into its label, package ID and server address.

        Raises:
            InvalidPackage: The bytes are not a package for a chaincode that runs as an external service.
        """
        files = _untar(data)
        metadata = _json_object(files, "metadata.json")
        label, kind = metadata.get("label"), metadata.get("type")
        if not isinstance(label, str) or _LABEL.fullmatch(label) is None:
            raise InvalidPackage(
                f"invalid label '{label}'. Label must be non-empty, can only consist of alphanumerics, symbols from "
                "'.+-_', and can only begin with alphanumerics"
            )
        if "code.tar.gz" not in files:
            raise InvalidPackage("did not find a code package inside the package")
        if not isinstance(kind, str) or kind.lower() not in ("ccaas", "external"):
            raise InvalidPackage(f"could not build chaincode of type {kind!r}: {_ONLY_CCAAS}")
        package_id = f"{label}:{hashlib.sha256(data).hexdigest()}"
        connection = _json_object(_untar(files["code.tar.gz"]), "connection.json")
        return cls(label, package_id, server_of(connection, package_id))


def server_of(connection: Mapping[str, object], package_id: str | None) -> ChaincodeServer:
    """Return a chaincode server's address and TLS settings, from the parsed `connection.json` of a chaincode package.

    Raises:
        InvalidPackage: A required field is missing or is not text.
    """

    def text(key: str) -> str:
        """Return a string field of `connection.json`, or "" if it is absent; reject any other type."""
        value = connection.get(key, "")
        if not isinstance(value, str):
            raise InvalidPackage(f"connection.json: {key} must be text")
        return value

    if not text("address"):
        raise InvalidPackage("chaincode address not provided")
    if not connection.get("tls_required", bool(text("root_cert"))):
        return ChaincodeServer(text("address"), package_id)
    if not text("root_cert"):
        raise InvalidPackage("chaincode tls root cert not provided")
    client = connection.get("client_auth_required", bool(text("client_key")))
    if client and not (text("client_key") and text("client_cert")):
        raise InvalidPackage("chaincode tls key and cert not provided")
    return ChaincodeServer(
        text("address"),
        package_id,
        root_cert=text("root_cert"),
        client_cert=text("client_cert") if client else None,
        client_key=text("client_key") if client else None,
    )


class ChaincodeStore:
    """The chaincode packages that one organisation has installed on its devnet peer.

    They are saved in `directory`, or kept only in memory if that is None.
    """

    def __init__(self, directory: Path | None) -> None:
        self._directory = directory
        self._packages: dict[str, tuple[ChaincodePackage, bytes]] = {}
        for file in sorted(directory.glob("*.tar.gz")) if directory is not None else ():
            data = file.read_bytes()
            package = ChaincodePackage.parse(data)
            self._packages[package.package_id] = (package, data)

    def save(self, data: bytes) -> ChaincodePackage:
        """Validate and store a chaincode package from its tar.gz bytes, and return the parsed package.

        Raises:
            InvalidPackage: The package cannot be parsed, or is installed already.
        """
        package = ChaincodePackage.parse(data)
        if _INSIDE.fullmatch(package.server.address):
            raise InvalidPackage(
                f"chaincode address {package.server.address!r}: only devnet's own configuration has devnet execute a "
                "chaincode; package the host:port where its process listens"
            )
        if package.package_id in self._packages:
            raise InvalidPackage(f"chaincode already successfully installed (package ID '{package.package_id}')")
        if self._directory is not None:
            self._directory.mkdir(parents=True, exist_ok=True)
            path = self._directory / f"{package.package_id.replace(':', '.')}.tar.gz"
            write_atomically(path, data, durable=True)
        self._packages[package.package_id] = (package, data)
        return package

    def get(self, package_id: str) -> ChaincodePackage | None:
        """Return the installed chaincode package with this ID, or None if there is none."""
        package = self._packages.get(package_id)
        return package[0] if package is not None else None

    def data(self, package_id: str) -> bytes | None:
        """Return the original tar.gz bytes of the installed chaincode package with this ID, or None."""
        package = self._packages.get(package_id)
        return package[1] if package is not None else None

    def packages(self) -> list[ChaincodePackage]:
        """Return all installed chaincode packages, sorted by package ID."""
        return [package for _, (package, _) in sorted(self._packages.items())]


def _untar(data: bytes) -> dict[str, bytes]:
    """Unpack a tar.gz archive in memory, within a size limit, and return its files' contents by name."""
    files: dict[str, bytes] = {}
    try:
        with gzip.GzipFile(fileobj=io.BytesIO(data)) as stream:
            unpacked = stream.read(_MAX_UNPACKED + 1)
        if len(unpacked) > _MAX_UNPACKED:
            raise InvalidPackage(f"the package unpacks to more than {_MAX_UNPACKED} bytes")
        with tarfile.open(fileobj=io.BytesIO(unpacked), mode="r:") as archive:
            for member in archive:
                if not member.isreg() and not member.isdir():
                    raise InvalidPackage(f"tar entry {member.name} is not a regular file")
                file = archive.extractfile(member)
                if file is not None:
                    files[member.name.removeprefix("./")] = file.read()
    except (OSError, EOFError, zlib.error, tarfile.TarError) as error:
        raise InvalidPackage(f"error reading as gzip stream: {error}") from error
    return files


def _json_object(files: dict[str, bytes], name: str) -> dict[str, object]:
    if name not in files:
        raise InvalidPackage(f"did not find file '{name}' in package")
    try:
        content = json.loads(files[name])
    except (ValueError, RecursionError) as error:
        raise InvalidPackage(f"could not unmarshal {name} as json: {error}") from error
    if not isinstance(content, dict):
        raise InvalidPackage(f"could not unmarshal {name} as json: it is not an object")
    return content
