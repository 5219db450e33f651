"""Write an organisation's client configuration: connection profile, TLS roots, shell variables and participant.json.

Except for participant.json, the files use Fabric's own formats, so Fabric's tools and SDKs can read them.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from hlf.mspdir import make_private
from hlf.osutil.atomic_write import write_atomically
from hlf.osutil.json_files import write_json

DEFAULT_MIN_COUNT = 10
"""The initial `least` in participant.json. The organisation joins a statistical analysis only if that sets at least
this minimum for the number of records behind a disclosed count, because smaller groups can identify people."""
_CORE_YAML = """# What the peer command reads before it looks at CORE_PEER_* and its flags.
peer:
  BCCSP:
    Default: SW
    SW:
      Hash: SHA2
      Security: 256
  client:
    connTimeout: 3s
"""


@dataclass(frozen=True)
class Server:
    """A peer or an orderer, as its clients reach it.

    Attributes:
        name: The server's name in the connection profile.
        address: ``host:port``.
        tls_ca: The root certificate of the server's TLS certificate, in PEM.
        server_name: The host name in the server's certificate, if it differs from the host in `address`.
    """

    name: str
    address: str
    tls_ca: bytes = field(repr=False)
    server_name: str | None = None

    def to_json(self) -> dict[str, Any]:
        """Return the peer's or orderer's entry in a Fabric connection profile."""
        record: dict[str, Any] = {"url": f"grpcs://{self.address}", "tlsCACerts": {"pem": self.tls_ca.decode()}}
        if self.server_name:
            # Fabric's SDKs read different keys for this, so write both.
            names = ("ssl-target-name-override", "hostnameOverride")
            record["grpcOptions"] = dict.fromkeys(names, self.server_name)
        return record


@dataclass(frozen=True)
class Authority:
    """A Fabric CA's name, address and TLS root certificate, to be written into a connection profile.

    `registrar` is the enrolment ID and secret of an identity that may register others. Set it only for clients that
    may know this secret.
    """

    name: str
    address: str
    tls_ca: bytes = field(repr=False)
    registrar: tuple[str, str] | None = field(default=None, repr=False)

    def to_json(self) -> dict[str, Any]:
        """Return the JSON object that describes this certificate authority in a Fabric connection profile."""
        record: dict[str, Any] = {
            "url": f"https://{self.address}",
            "caName": self.name,
            "tlsCACerts": {"pem": self.tls_ca.decode()},
            "httpOptions": {"verify": True},
        }
        if self.registrar is not None:
            record["registrar"] = [{"enrollId": self.registrar[0], "enrollSecret": self.registrar[1]}]
        return record


@dataclass(frozen=True)
class Member:
    """A channel member's name, MSP ID, peers and CA (None if it has no server), for a connection profile."""

    name: str
    msp_id: str
    peers: tuple[Server, ...]
    authority: Authority | None = None


def write_participant_file(
    folder: Path,
    msp_id: str,
    channel: str,
    chaincode: str,
    stores: Mapping[str, str],
    store: str = "blobs",
    spent: str = "",
    keep: str = "horizon",
    readers: Sequence[str] = (),
    upload_quota_gb: int = 0,
) -> None:
    """Write participant.json, the file beside an organisation's connection profile that holds fabric-fl's settings.

    Paths in the file are relative to its folder. A blob store is the folder or server in which an organisation keeps
    models and model updates, which are not stored on the ledger.

    Args:
        folder: The organisation's folder, in which the file is written.
        msp_id: The organisation's MSP id.
        channel: The name of the Fabric channel on which the organisation takes part in federated learning.
        chaincode: The name of fabric-fl's chaincode on that channel.
        stores: Locations of the other organisations' blob stores, by MSP id.
        store: Location of this organisation's blob store.
        spent: Path of the file that records how much of the differential privacy budget has been spent. With "", the
            default file in the user's state folder is used.
        keep: How long the store keeps blobs. "all" keeps them for ever. With "horizon", those from before a task's last
            `horizon_rounds` models may be deleted, except for the initial and the best model.
        readers: MSP ids of further organisations of the channel that may read the store.
        upload_quota_gb: How much the organisation's jobs on other machines may keep in the store.
    """
    record = {
        "schema": 1,  # the version of this file's format
        "msp_id": msp_id,
        "channel": channel,
        "chaincode": chaincode,
        "private": "private",  # the folder for the organisation's confidential working files
        "store": store,
        "stores": dict(stores),
        "keep": keep,
        "least": DEFAULT_MIN_COUNT,
        **({"spent": spent} if spent else {}),
        **({"readers": list(readers)} if readers else {}),
        **({"upload_quota_gb": upload_quota_gb} if upload_quota_gb else {}),
    }
    # Only the owner may read the file, because store credentials may be added to it later.
    write_json(folder / "participant.json", record, indent=2, sort_keys=True)


def write_client_files(
    folder: Path, own: Member, members: Sequence[Member], orderers: Sequence[Server], channel: str
) -> None:
    """Write the files with which an organisation's clients connect to the network into its folder.

    These are the connection profile, the TLS root certificates, and `core.yaml`, `env` and `admin.env` for Fabric's
    `peer` command. The clients' own certificates and keys are not written.
    """
    make_private(folder / "tls")
    (folder / "tls" / "ca.pem").write_bytes(own.peers[0].tls_ca)
    (folder / "tls" / "orderer.pem").write_bytes(orderers[0].tls_ca)
    # The profile may hold the registrar's secret, so it is private. It is replaced atomically for concurrent readers.
    profile = connection_profile(own, members, orderers, channel)
    write_json(folder / "connection.json", profile, indent=2)
    (folder / "core.yaml").write_text(_CORE_YAML)
    variables = dict(peer_variables(folder.resolve(), own, orderers[0], channel))
    _write_shell_exports(folder / "env", variables)
    _write_shell_exports(
        folder / "admin.env", variables | {"CORE_PEER_MSPCONFIGPATH": str(folder.resolve() / "admin" / "msp")}
    )


def _write_shell_exports(path: Path, variables: Mapping[str, str]) -> None:
    path.write_text("".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items()))


def extend_path(folder: Path, programs: Sequence[str]) -> None:
    """Edit the shell scripts `env` and `admin.env` in an organisation's folder, so that they append `programs` to PATH.

    `programs` lists the folders that hold Fabric's binaries, such as `peer`. If it is empty, nothing changes.
    """
    for path in (folder / "env", folder / "admin.env") if programs else ():
        lines = [line for line in path.read_text().splitlines() if not line.startswith("export PATH=")]
        write_atomically(path, "\n".join([*lines, f'export PATH="$PATH":{shlex.quote(":".join(programs))}', ""]))


def peer_variables(folder: Path, own: Member, orderer: Server, channel: str) -> Mapping[str, str]:
    """Return the environment variables with which Fabric's `peer` command acts as an organisation's ordinary user."""
    return {
        "FABRIC_CFG_PATH": str(folder),
        "FABRIC_LOGGING_SPEC": "info:grpc=error",
        "CORE_PEER_ID": f"cli.{own.name}",
        "CORE_PEER_LOCALMSPID": own.msp_id,
        "CORE_PEER_MSPCONFIGPATH": str(folder / "msp"),
        "CORE_PEER_ADDRESS": own.peers[0].address,
        "CORE_PEER_TLS_ENABLED": "true",
        "CORE_PEER_TLS_ROOTCERT_FILE": str(folder / "tls" / "ca.pem"),
        "ORDERER_ADDRESS": orderer.address,
        "ORDERER_CA": str(folder / "tls" / "orderer.pem"),
        "CHANNEL": channel,
    }


def connection_profile(
    own: Member, members: Sequence[Member], orderers: Sequence[Server], channel: str
) -> dict[str, Any]:
    """Return Fabric's common connection profile for one organisation."""
    peers = {peer.name: peer for each in members for peer in each.peers}
    return {
        "name": f"{channel}-{own.name}",
        "version": "1.0.0",
        "client": {
            "organization": own.name,
            "connection": {"timeout": {"peer": {"endorser": "300"}, "orderer": "300"}},
        },
        "channels": {
            channel: {
                "orderers": [each.name for each in orderers],
                "peers": {
                    name: {"endorsingPeer": True, "chaincodeQuery": True, "ledgerQuery": True, "eventSource": True}
                    for name in peers
                },
            }
        },
        "organizations": {
            each.name: {
                "mspid": each.msp_id,
                "peers": [peer.name for peer in each.peers],
                "certificateAuthorities": [each.authority.name] if each.authority else [],
            }
            for each in members
        },
        "orderers": {each.name: each.to_json() for each in orderers},
        "peers": {name: peer.to_json() for name, peer in peers.items()},
        "certificateAuthorities": {each.authority.name: each.authority.to_json() for each in members if each.authority},
    }
