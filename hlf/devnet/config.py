"""Devnet's configuration and its JSON file: organisations, addresses, chaincodes, batch settings and storage.

Parsing is strict: an unknown field or version is rejected, because a typing error would otherwise select a default.
"""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from hlf.channel.channelconfig import BatchSettings
from hlf.devnet.chaincode import ChaincodeServer
from hlf.devnet.orderer import WHEN_IDLE
from hlf.devnet.packages import InvalidPackage, server_of
from hlf.osutil.strictyaml import Field, loads_json

SCHEMA = 1
_NAME = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?")
_MSP_ID = re.compile(r"[A-Za-z0-9.-]+")
_CHANNEL = re.compile(r"[a-z][a-z0-9.-]{0,248}")
_MAX_INTEGER, _MAX_PORT = 2**53, 2**16 - 1
_OPTIONAL = (
    *("chaincodes", "channel", "orderer", "state", "client_attributes", "endorsement", "batch", "execution"),
    *("execute_timeout", "control_port"),
)
_INSIDE = re.compile(r"inside(?::([A-Za-z_][\w.]*:[A-Za-z_]\w*))?")
_DEFAULT_INSIDE_FACTORY = "fl_chaincode.server:FLChaincode"
"""The factory for the bare address ``inside``. It creates fabric-fl's federated learning chaincode."""
_BATCH = {
    "max_messages": "max_message_count",
    "max_bytes": "absolute_max_bytes",
    "preferred_bytes": "preferred_max_bytes",
    "timeout_ms": "timeout",
}


class InvalidConfig(ValueError):  # noqa: N818 -- what it is
    """An invalid devnet configuration. The message names the field."""


@dataclass(frozen=True)
class OrganizationConfig:
    """The name, MSP ID, host and ports of one devnet organisation. For port 0, the first start chooses a free port."""

    name: str
    msp_id: str
    host: str = "localhost"
    peer_port: int = 0
    ca_port: int = 0


@dataclass(frozen=True)
class OrdererConfig:
    """The MSP ID, host and port of devnet's orderer. With port 0, a free port is chosen at the first start."""

    msp_id: str = "OrdererMSP"
    host: str = "localhost"
    port: int = 0


@dataclass(frozen=True)
class ChaincodeConfig:
    """A chaincode that is defined when the channel starts.

    Attributes:
        name: The name by which clients call the chaincode.
        servers: The chaincode's process for each organisation that runs one, by MSP id. With the address
            ``inside:module:name``, devnet creates the chaincode with that factory and runs it in-process.
        version: The chaincode's version, which every transaction carries.
        sequence: The definition's sequence number, raised by one with every change of version or policy.
        endorsement: An endorsement policy that overrides `DevnetConfig.endorsement`.
        init_required: Whether the chaincode's first transaction must be an initialisation (Fabric's `--isInit`).
    """

    name: str
    servers: Mapping[str, ChaincodeServer]
    version: str = "1.0"
    sequence: int = 1
    endorsement: str | None = None
    init_required: bool = False


@dataclass(frozen=True)
class DevnetConfig:
    """The complete configuration of a devnet.

    Attributes:
        organizations: The organisations that run peers.
        chaincodes: The chaincodes that are defined when the channel starts.
        channel: The one channel's name.
        orderer: The ordering organisation.
        output: Folder to which each organisation's client files are written, ``<output>/<name>/``.
        state: Folder of keys, certificates and ledger; None keeps all in memory.
        client_attributes: Fabric CA attributes of each organisation's client certificate.
        endorsement: ``majority``, ``all``, ``any`` or a signature policy in Fabric's language.
        batch: When blocks are cut; a timeout of 0 means whenever the committer is idle.
        execution: ``organisation`` (each endorser runs the chaincode) or ``once``.
        execute_timeout: Seconds that a chaincode may take.
        control_port: Port of the loopback control interface for faults; None for none, 0 for a free one.
    """

    organizations: tuple[OrganizationConfig, ...]
    output: Path
    chaincodes: tuple[ChaincodeConfig, ...] = ()
    channel: str = "fl"
    orderer: OrdererConfig = OrdererConfig()
    state: Path | None = None
    client_attributes: Mapping[str, str] = field(default_factory=dict)
    endorsement: str = "majority"
    batch: BatchSettings = WHEN_IDLE
    execution: str = "organisation"
    execute_timeout: float = 30.0
    control_port: int | None = None

    def __post_init__(self) -> None:
        _require(bool(self.organizations), "organisations: at least one is needed")
        _require(_CHANNEL.fullmatch(self.channel) is not None, f"channel: {self.channel!r} is not a channel's name")
        _require(self.execution in ("organisation", "once"), "execution: either 'organisation' or 'once'")
        names = [each.name for each in self.organizations]
        msp_ids = [*(each.msp_id for each in self.organizations), self.orderer.msp_id]
        _require(len(set(names)) == len(names), "organisations: two have the same name")
        _require(len(set(msp_ids)) == len(msp_ids), "organisations: two have the same MSP id")
        for name in names:
            _require(_NAME.fullmatch(name) is not None, f"organisations: {name!r} is not a host name")
        for msp_id in msp_ids:
            _require(_MSP_ID.fullmatch(msp_id) is not None, f"organisations: {msp_id!r} is not an MSP id")
        ports = [port for each in self.organizations for port in (each.peer_port, each.ca_port)]
        taken = [port for port in (*ports, self.orderer.port) if port]
        _require(len(set(taken)) == len(taken), "ports: one is given twice")
        for chaincode in self.chaincodes:
            for msp_id in chaincode.servers:
                _require(
                    msp_id in msp_ids[:-1], f"chaincodes: {chaincode.name} names {msp_id}, which is not an organisation"
                )

    @classmethod
    def default(cls, home: Path, organizations: int = 2, *, memory: bool = False, **changes: Any) -> DevnetConfig:
        """Return the configuration of a devnet with organisations org1, org2, … on free ports, and files in `home`."""
        return cls(
            organizations=tuple(
                OrganizationConfig(f"org{number}", f"Org{number}MSP") for number in range(1, organizations + 1)
            ),
            output=home,
            state=None if memory else home / "devnet",
            **changes,
        )

    @classmethod
    def from_json(cls, text: str) -> DevnetConfig:
        """Parse and validate the JSON text of a devnet configuration file.

        Raises:
            InvalidConfig: The text is not a valid devnet configuration.
        """
        fields = loads_json(text, "", InvalidConfig).mapping(("schema", "organisations", "output"), _OPTIONAL)
        schema = fields["schema"].integer(0, _MAX_INTEGER)
        _require(schema == SCHEMA, f"schema: this devnet reads version {SCHEMA}, not {schema}")
        batch = fields["batch"].mapping((), tuple(_BATCH)) if "batch" in fields else {}
        plain: dict[str, Any] = {
            name: _field_as_string(fields[name]) for name in ("channel", "endorsement", "execution") if name in fields
        }
        if "orderer" in fields:
            plain["orderer"] = OrdererConfig(
                **_parse_ports_and_strings(fields["orderer"].mapping((), ("msp_id", "host", "port")))
            )
        if "execute_timeout" in fields:
            plain["execute_timeout"] = float(fields["execute_timeout"].number())
        if given := _optional_field(fields, "control_port"):
            plain["control_port"] = given.integer(0, _MAX_PORT)
        if given := _optional_field(fields, "state"):
            plain["state"] = Path(_field_as_string(given))
        if "client_attributes" in fields:
            named = fields["client_attributes"].named(".*", "a name")
            plain["client_attributes"] = {name: _field_as_string(value) for name, value in named}
        sizes = {_BATCH[name]: value.integer(0, _MAX_INTEGER) for name, value in batch.items()}
        return cls(
            organizations=tuple(
                OrganizationConfig(
                    **_parse_ports_and_strings(each.mapping(("name", "msp_id"), ("host", "peer_port", "ca_port")))
                )
                for each in fields["organisations"].sequence(minimum=0)
            ),
            output=Path(_field_as_string(fields["output"])),
            chaincodes=tuple(
                _parse_chaincode_config(each)
                for each in (fields["chaincodes"].sequence(minimum=0) if "chaincodes" in fields else ())
            ),
            batch=replace(WHEN_IDLE, timeout=sizes.pop("timeout", 0) / 1000, **sizes),
            **plain,
        )

    def to_json(self) -> str:
        """Return the configuration as the JSON text of a devnet configuration file."""
        return json.dumps(
            {
                "schema": SCHEMA,
                "channel": self.channel,
                "output": str(self.output),
                "state": str(self.state) if self.state is not None else None,
                "orderer": dataclasses.asdict(self.orderer),
                "organisations": [dataclasses.asdict(each) for each in self.organizations],
                "client_attributes": dict(self.client_attributes),
                "endorsement": self.endorsement,
                "batch": {
                    "max_messages": self.batch.max_message_count,
                    "max_bytes": self.batch.absolute_max_bytes,
                    "preferred_bytes": self.batch.preferred_max_bytes,
                    "timeout_ms": round(self.batch.timeout * 1000),
                },
                "execution": self.execution,
                "execute_timeout": self.execute_timeout,
                "control_port": self.control_port,
                "chaincodes": [_chaincode_config_to_json(each) for each in self.chaincodes],
            },
            indent=2,
        )


def resolve_server(server: ChaincodeServer) -> ChaincodeServer:
    """Return the settings for reaching a chaincode, converting the special address ``inside`` to in-process settings.

    The address ``inside`` or ``inside:module:name`` means that the chaincode runs in devnet's own process, created by
    the default Python factory function or by the named one. Settings with any other address are returned unchanged. Use
    this only for devnet's configuration file, never for installed packages, because the address names code to import.
    """
    inside = _INSIDE.fullmatch(server.address)
    return ChaincodeServer.in_process(inside[1] or _DEFAULT_INSIDE_FACTORY, server.package_id) if inside else server


def _field_as_string(field: Field) -> str:
    return field.string("(?s).*", "a text")


def _parse_ports_and_strings(fields: Mapping[str, Field]) -> dict[str, Any]:
    """Return fields of devnet's configuration file as plain Python values, by field name.

    A field whose name ends in `port` must be a TCP port number, and every other field must be a string.
    """
    return {
        name: value.integer(0, _MAX_PORT) if name.endswith("port") else _field_as_string(value)
        for name, value in fields.items()
    }


def _optional_field(fields: Mapping[str, Field], name: str) -> Field | None:
    return fields[name] if name in fields and not fields[name].is_null else None


def _parse_chaincode_config(field: Field) -> ChaincodeConfig:
    """Parse one chaincode's entry in devnet's configuration file into its definition and its servers by MSP ID."""
    fields = field.mapping(("name",), ("addresses", "id", "version", "sequence", "endorsement", "init_required"))
    package_id = _optional_field(fields, "id")
    endorsement = _optional_field(fields, "endorsement")
    addresses = fields["addresses"].named(".*", "an organisation") if "addresses" in fields else ()
    return ChaincodeConfig(
        name=_field_as_string(fields["name"]),
        servers={
            msp_id: _parse_chaincode_server(msp_id, address, _field_as_string(package_id) if package_id else None)
            for msp_id, address in addresses
        },
        version=_field_as_string(fields["version"]) if "version" in fields else "1.0",
        sequence=fields["sequence"].integer(1, _MAX_INTEGER) if "sequence" in fields else 1,
        endorsement=_field_as_string(endorsement) if endorsement else None,
        init_required="init_required" in fields and fields["init_required"].boolean(),
    )


def _parse_chaincode_server(msp_id: str, field: Field, package_id: str | None) -> ChaincodeServer:
    if not field.is_mapping:
        return resolve_server(ChaincodeServer(field.string("(?s).*", "'host:port' or an object"), package_id))
    words = {
        name: value.boolean() if name.endswith("_required") else _field_as_string(value)
        for name, value in field.named(".*", "a name")
    }
    try:
        return resolve_server(server_of(words, package_id))
    except InvalidPackage as error:
        raise InvalidConfig(f"chaincodes: {msp_id}: {error}") from error


def _chaincode_config_to_json(config: ChaincodeConfig) -> dict[str, Any]:
    """Return one chaincode's settings as the JSON object that devnet's configuration file holds for it."""
    ids = {server.package_id for server in config.servers.values()}
    addresses = {}
    for msp_id, server in config.servers.items():
        parts = {key: value for key, value in dataclasses.asdict(server).items() if value and key != "package_id"}
        addresses[msp_id] = parts if server.root_cert else server.address
    return {
        "name": config.name,
        "version": config.version,
        "sequence": config.sequence,
        "id": ids.pop() if len(ids) == 1 else None,
        "endorsement": config.endorsement,
        "init_required": config.init_required,
        "addresses": addresses,
    }


def _require(condition: bool, reason: str) -> None:
    if not condition:
        raise InvalidConfig(reason)
