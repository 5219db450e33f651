"""Write the connection files with which peers reach their chaincode processes: address and TLS credentials."""

from __future__ import annotations

import json
from pathlib import Path

from fabric_fl.network.consortium import Address
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.package import Package
from fabric_fl.network.fabric.topology import Peer
from hlf.mspdir import make_private
from hlf.osutil.atomic_write import PRIVATE, write_atomically

_DIAL_TIMEOUT = "5s"


def write_trusted(name: str, organisation: str, address: Address, layout: FabricLayout) -> None:
    """Write the address and mutual TLS credentials with which an organisation's peers reach its chaincode server.

    They go into a JSON connection file for the chaincode `name`, which only the file's owner can read. A peer copies
    this file when it installs a package.
    """
    _write_connection_file(_connection_file_path(name, organisation, layout), _trusted(organisation, address, layout))


def redirect(peer: Peer, package: Package, address: Address, layout: FabricLayout) -> None:
    """Point a peer at another address for an installed package, as when an upgrade's process takes over.

    The peer copies the connection file only at installation, but reads its copy at each connect, so this replaces it.
    """
    builds = layout.node(peer.name) / "data" / "externalbuilder" / "builds"
    for path in builds.glob(f"*{package.id.rpartition(':')[2]}/release/chaincode/server/connection.json"):
        _write_connection_file(path, _trusted(peer.organisation, address, layout))


def write_external(name: str, organisation: str, address: str, layout: FabricLayout) -> None:
    """Write the connection file with which an organisation's peers reach an external chaincode, without TLS."""
    _write_connection_file(
        _connection_file_path(name, organisation, layout),
        {"address": address, "dial_timeout": _DIAL_TIMEOUT, "tls_required": False},
    )


def process_environment(organisation: str) -> dict[str, str]:
    """Return the TLS settings of an organisation's chaincode process, as Fabric's documentation names them."""
    server = FabricLayout.relative().chaincode(organisation) / "server"
    return {
        "CHAINCODE_TLS_DISABLED": "false",
        "CHAINCODE_TLS_KEY": str(server / "server.key"),
        "CHAINCODE_TLS_CERT": str(server / "server.crt"),
        "CHAINCODE_CLIENT_CA_CERT": str(server / "ca.crt"),
    }


def _trusted(organisation: str, address: Address, layout: FabricLayout) -> dict[str, object]:
    client = layout.chaincode(organisation) / "client"
    return {
        "address": str(address),
        "dial_timeout": _DIAL_TIMEOUT,
        "tls_required": True,
        "client_auth_required": True,
        "client_key": (client / "server.key").read_text(),
        "client_cert": (client / "server.crt").read_text(),
        "root_cert": (client / "ca.crt").read_text(),
    }


def _connection_file_path(name: str, organisation: str, layout: FabricLayout) -> Path:
    return layout.chaincode(organisation) / "connections" / f"{name}.json"


def _write_connection_file(path: Path, connection: dict[str, object]) -> None:
    make_private(path.parent)
    write_atomically(path, json.dumps(connection, indent=2), mode=PRIVATE)
