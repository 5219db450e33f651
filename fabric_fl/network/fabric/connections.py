"""Write the connection files with which peers reach their chaincode processes: address and TLS credentials."""

from __future__ import annotations

import json
from pathlib import Path

from fabric_fl.network.consortium import Organisation
from fabric_fl.network.fabric.layout import Layout
from hlf.mspdir import write_private

_DIAL_TIMEOUT = "5s"


def write_trusted(name: str, organisation: Organisation, layout: Layout) -> None:
    """Write the address and mutual TLS credentials with which an organisation's peers reach its chaincode server.

    They go into a JSON connection file for the chaincode `name`, which only the file's owner can read.
    """
    client = layout.chaincode(organisation.name) / "client"
    _write_connection_file(
        _connection_file_path(name, organisation.name, layout),
        {
            "address": str(organisation.chaincode),
            "dial_timeout": _DIAL_TIMEOUT,
            "tls_required": True,
            "client_auth_required": True,
            "client_key": (client / "server.key").read_text(),
            "client_cert": (client / "server.crt").read_text(),
            "root_cert": (client / "ca.crt").read_text(),
        },
    )


def write_external(name: str, organisation: str, address: str, layout: Layout) -> None:
    """Write the connection file with which an organisation's peers reach an external chaincode, without TLS."""
    _write_connection_file(
        _connection_file_path(name, organisation, layout),
        {"address": address, "dial_timeout": _DIAL_TIMEOUT, "tls_required": False},
    )


def process_environment(organisation: str) -> dict[str, str]:
    """Return the TLS settings of an organisation's chaincode process, as Fabric's documentation names them."""
    server = Layout.relative().chaincode(organisation) / "server"
    return {
        "CHAINCODE_TLS_DISABLED": "false",
        "CHAINCODE_TLS_KEY": str(server / "server.key"),
        "CHAINCODE_TLS_CERT": str(server / "server.crt"),
        "CHAINCODE_CLIENT_CA_CERT": str(server / "ca.crt"),
    }


def _connection_file_path(name: str, organisation: str, layout: Layout) -> Path:
    """Return the path of the JSON file that tells an organisation's peers how to reach a chaincode process."""
    return layout.chaincode(organisation) / "connections" / f"{name}.json"


def _write_connection_file(path: Path, connection: dict[str, object]) -> None:
    """Write a chaincode's connection settings as a JSON file that only its owner can read."""
    write_private(path, json.dumps(connection, indent=2).encode())
