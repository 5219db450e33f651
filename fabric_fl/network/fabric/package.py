"""Build reproducible chaincode-as-a-service packages: the same source gives the same bytes and package ID."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import shutil
import tarfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network.errors import NetworkError, UpgradeError
from fl_chaincode.release import VERSION as RELEASED_VERSION
from fl_chaincode.release import rules_digest, version_in, version_of
from hlf.mspdir import write_private

VERSION = "1.0"
"""The fixed definition version: for other chaincodes, on devnet, and for the contract of fabric-fl 0.3.0 or earlier."""
BUILDER = Path(__file__).parent / "ccaas_builder"


@dataclass(frozen=True)
class Package:
    """A chaincode package.

    Attributes:
        name: The chaincode's name.
        content: The bytes that peers install.
        version: The version of its definition.
        source: The digest of the contract's source code; "" for any other chaincode.
    """

    name: str
    content: bytes
    version: str = VERSION
    source: str = ""

    @classmethod
    def read(cls, path: Path) -> Package:
        """Read a package file that `package` has built."""
        content = path.read_bytes()
        settings = json.loads(_file_in(_file_in(content, "code.tar.gz"), "chaincode.json"))
        version = version_in(json.loads(_file_in(content, "metadata.json"))["label"])
        return cls(settings["name"], content, version, settings.get("source", ""))

    @property
    def label(self) -> str:
        """The chaincode package's label: its name and version, joined by an underscore."""
        return f"{self.name}_{self.version}"

    @property
    def id(self) -> str:
        """The chaincode package ID (label and SHA-256), under which peers install it and its process registers."""
        return f"{self.label}:{hashlib.sha256(self.content).hexdigest()}"


def package(name: str, source: str | None = None, connection: Mapping[str, object] | None = None) -> Package:
    """Build a reproducible Fabric package for a chaincode that runs as an external service.

    Args:
        name: The chaincode's name, under which each peer looks up the address of the chaincode's server.
        source: Digest of the fabric-fl chaincode's source code, so that changed code gets a new version and package ID.
            None for other chaincodes.
        connection: Contents of a `connection.json` to include, for peers that have Fabric's standard builder instead of
            fabric-fl's. The package then holds a server address and a TLS key, so only one organisation may use it.
    """
    settings = {"name": name} | ({"source": source} if source else {})
    code = _reproducible_tar_gz(
        {"chaincode.json": _sorted_json_bytes(settings)}
        | ({"connection.json": _sorted_json_bytes(connection)} if connection else {})
    )
    version = version_of(source) if source else VERSION
    metadata = _sorted_json_bytes({"label": f"{name}_{version}", "type": "ccaas"})
    return Package(name, _reproducible_tar_gz({"metadata.json": metadata, "code.tar.gz": code}), version, source or "")


def write_for_peers(folder: Path, connection: Mapping[str, object] | None = None) -> str:
    """Write what Fabric peers need to run the fabric-fl chaincode into a folder, and return the package ID.

    These are the chaincode package, `fl.tgz`, and its definition's `version`.

    Args:
        folder: The folder to write to.
        connection: Contents of the `connection.json` that Fabric's standard builder needs in the package, which then
            holds a key. Without it, the folder also gets fabric-fl's external builder, `ccaas_builder`.

    Raises:
        NetworkError: The folder cannot be written.
    """
    contract = package("fl", rules_digest(), connection)
    try:
        if connection:
            write_private(folder / "fl.tgz", contract.content)
        else:
            shutil.copytree(BUILDER, folder / BUILDER.name, dirs_exist_ok=True)
            (folder / "fl.tgz").write_bytes(contract.content)
        (folder / "version").write_text(f"{contract.version}\n")
    except OSError as error:
        raise NetworkError(
            f"cannot write to {folder}: {error.strerror or error}", remedy="Name a folder that you can write to."
        ) from error
    return contract.id


def _file_in(archive: bytes, name: str) -> bytes:
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        file = files.extractfile(name)
        assert file is not None
        return file.read()


def _sorted_json_bytes(value: Mapping[str, object]) -> bytes:
    """Serialise a mapping as JSON bytes with sorted keys, so that a chaincode package is reproducible."""
    return json.dumps(value, sort_keys=True).encode()


def _reproducible_tar_gz(files: Mapping[str, bytes]) -> bytes:
    """Pack files so that equal files give equal bytes."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o644
            archive.addfile(entry, io.BytesIO(content))
    # level 0, because compressed output differs between versions of zlib
    return gzip.compress(packed.getvalue(), compresslevel=0, mtime=0)


def release_of(version: str) -> tuple[int, ...]:
    """Return the release in the version of a chaincode definition; () up to 0.3.0, which named none."""
    match = RELEASED_VERSION.fullmatch(version)
    return tuple(map(int, match["release"].split("."))) if match else ()


def described(version: str) -> str:
    """Return the version of a chaincode definition as people read it, such as "0.5.0 (15550f94)"."""
    match = RELEASED_VERSION.fullmatch(version)
    if match is None:
        return "0.3.0 or earlier" if version == VERSION else version
    return f"{match['release']} ({match['digest'][:8]})"


def refuse_downgrade(running: str, installed: str) -> None:
    """Raise `UpgradeError` if the installed contract's version is of an earlier release than the channel's."""
    if release_of(installed) < release_of(running):
        raise UpgradeError(
            f"the channel runs the contract {described(running)}, and the installed one is earlier: "
            f"{described(installed)}",
            remedy="Install the later release. An earlier contract cannot read all records of a later one, and its "
            "transactions would fail every audit.",
        )
