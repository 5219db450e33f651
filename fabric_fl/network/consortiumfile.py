"""Read and validate consortium.yaml, the file in which an operator describes the network."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from fabric_protos.msp.msp_principal_pb2 import MSPRole

from fabric_fl.network.consortium import (
    CHAINCODE_NAME,
    GUEST_QUOTA_GB,
    HOST_AND_PORT,
    ORDERER_MSP_ID,
    Address,
    Batch,
    Consortium,
    Guest,
    Organisation,
    Versions,
    address_rule,
)
from fabric_fl.network.doctor.policy import check_policy
from fabric_fl.network.errors import ConsortiumError
from hlf import policydsl
from hlf.osutil.strictyaml import Field, load, loads

SCHEMA = 1
_IMPLICIT = ("majority", "all", "any")
_OLDEST = (2, 5)
_VERSION = r"(0|[1-9][0-9]{0,3})(\.(0|[1-9][0-9]{0,3})){2}"
_MAX_BYTES = 99 * 1024 * 1024  # Fabric's own ceiling: what fits into one gRPC message
_NAME = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"  # must be valid in a host name
_URL = r"[a-z][a-z0-9+.-]*://[^\s@]+"  # no password: all members have this file
_RESERVED_NAMES = {"devnet", "fabric", "logs", "orderer"}  # folders in .network, and the ordering organisation


def load_consortium(path: Path) -> Consortium:
    """Read and validate the consortium.yaml file at `path`.

    Raises:
        ConsortiumError: The file is invalid. The message names file, line and field.
    """
    return _parse_consortium(load(path, ConsortiumError))


def read_consortium(text: str) -> Consortium:
    """Parse the text of a consortium.yaml. If it is invalid, raise `ConsortiumError`, which names line and field."""
    return _parse_consortium(loads(text, "consortium.yaml", ConsortiumError))


def _parse_consortium(document: Field) -> Consortium:
    """Build a `Consortium` from the YAML document of consortium.yaml, validating all of its fields."""
    fields = document.mapping(
        ("schema", "channel", "organisations"), ("orderers", "chaincode", "endorsement", "batch", "fabric", "guests")
    )
    if fields["schema"].integer(0, 2**31) != SCHEMA:
        raise fields["schema"].error(f"this version of fabric-fl reads schema {SCHEMA}")
    optional: dict[str, Any] = {}
    if "chaincode" in fields:
        optional["chaincode"] = fields["chaincode"].string(CHAINCODE_NAME, "a chaincode name")
    if "endorsement" in fields:
        optional["endorsement"] = _parse_endorsement_policy(fields["endorsement"])
    if "batch" in fields:
        optional["batch"] = _parse_block_batch_settings(fields["batch"])
    if "fabric" in fields:
        optional["fabric"] = _parse_fabric_versions(fields["fabric"])
    addresses = _Addresses()
    if "orderers" in fields:
        optional["orderers"] = tuple(map(addresses.read, fields["orderers"].sequence(1, 5)))
    consortium = Consortium(
        organisations=_parse_organisations(fields["organisations"], addresses),
        channel=fields["channel"].string(r"[a-z][a-z0-9.-]{0,248}", "a channel name in lower case"),
        **{"orderers": (), **optional},
    )
    if "guests" in fields:
        consortium = dataclasses.replace(consortium, guests=_parse_guests(fields["guests"], consortium.organisations))
    if consortium.orderers and len(consortium.ordering) > len(consortium.orderers):
        raise fields["orderers"].error("orderers are listed here or by the organisations that run them, not both")
    # Members add and remove their orderers one at a time, so these can be any number.
    if len(consortium.orderers) not in (0, 1, 3, 5) or not consortium.ordering:
        where = fields.get("orderers", document)
        raise where.error(f"Raft needs 1, 3 or 5 orderers, found {len(consortium.ordering)}")
    _check_endorsement(consortium, fields)
    _check_names(consortium, fields)
    return consortium


class _Addresses:
    """Parses the host:port entries of one consortium.yaml, and rejects an address that occurs twice in the file."""

    def __init__(self) -> None:
        self._seen: dict[Address, str] = {}

    def read(self, entry: Field) -> Address:
        """Parse a host:port entry of consortium.yaml; reject one that is malformed or already in use in the file."""
        meaning = "host:port (port 0 for any free one)"
        text = entry.string(".*", meaning)
        if re.fullmatch(HOST_AND_PORT, text) is None:
            rule = address_rule(text)
            raise entry.error(f"expected {meaning}, found {text!r}" + (f"; {rule}" if rule else ""))
        address = Address.parse(text)
        if address.port > 65535:
            raise entry.error(f"expected {meaning}, found {text!r}")
        normalised = Address("localhost" if address.host == "127.0.0.1" else address.host.lower(), address.port)
        if address.port and normalised in self._seen:
            raise entry.error(f"{address} is also that of {self._seen[normalised]}")
        self._seen[normalised] = entry.path
        return address


def _parse_organisations(entries: Field, addresses: _Addresses) -> tuple[Organisation, ...]:
    """Parse and validate consortium.yaml's `organisations`, rejecting reserved or duplicate names and MSP IDs."""
    organisations: list[Organisation] = []
    for entry in entries.sequence():
        fields = entry.mapping(("name", "msp_id", "peers", "ca", "chaincode"), ("orderers", "blobs"))
        organisation = Organisation(
            *_parse_names(fields, organisations),
            peers=tuple(map(addresses.read, fields["peers"].sequence(1, 9))),
            ca=addresses.read(fields["ca"]),
            chaincode=addresses.read(fields["chaincode"]),
            orderers=tuple(map(addresses.read, fields["orderers"].sequence(1, 5))) if "orderers" in fields else (),
            blobs=_parse_blobs(fields["blobs"]) if "blobs" in fields else None,
        )
        organisations.append(organisation)
    return tuple(organisations)


def _parse_guests(entries: Field, organisations: Sequence[Organisation]) -> tuple[Guest, ...]:
    """Parse and validate consortium.yaml's `guests`, each of which names one of the organisations as its operator."""
    guests: list[Guest] = []
    operators = [organisation.name for organisation in organisations]
    for entry in entries.sequence():
        fields = entry.mapping(("name", "msp_id", "operator", "blobs"), ("quota_gb",))
        guest = Guest(
            *_parse_names(fields, [*organisations, *guests]),
            operator=fields["operator"].string("|".join(operators), f"one of {', '.join(operators)}"),
            blobs=_parse_blobs(fields["blobs"]),
            quota_gb=fields["quota_gb"].integer(0, 10**6) if "quota_gb" in fields else GUEST_QUOTA_GB,
        )
        guests.append(guest)
    return tuple(guests)


def _parse_names(fields: Mapping[str, Field], others: Sequence[Organisation | Guest]) -> tuple[str, str]:
    """Return a member's name and MSP ID; reject one that is reserved, or that another member has."""
    name = fields["name"].string(_NAME, "a name of lower-case letters, digits and hyphens")
    msp_id = fields["msp_id"].string(
        r"[A-Za-z0-9][A-Za-z0-9.-]{0,62}", "an MSP id of letters, digits, dots and hyphens"
    )
    if name in _RESERVED_NAMES:
        raise fields["name"].error(f"{name} is the name of a directory of the network itself")
    if msp_id == ORDERER_MSP_ID:
        raise fields["msp_id"].error(f"{ORDERER_MSP_ID} is the orderers' own")
    for attribute, value in (("name", name), ("msp_id", msp_id)):
        if value in [getattr(other, attribute) for other in others]:
            raise fields[attribute].error("another organisation already uses it")
    return name, msp_id


def _parse_blobs(entry: Field) -> str:
    url = entry.string(_URL, "a URL such as https://blobs.org1.example")
    try:
        _ = url.startswith("https://") and urlsplit(url).port
    except ValueError as error:
        raise entry.error(f"{url!r} has no valid port") from error
    return url


def _parse_endorsement_policy(entry: Field) -> str:
    meaning = "majority, all, any or a signature policy such as AND('Org1MSP.peer', 'Org2MSP.peer')"
    return entry.string(rf"{'|'.join(_IMPLICIT)}|(AND|OR|OutOf)\(.{{1,4096}}\)", meaning)


def _parse_block_batch_settings(entry: Field) -> Batch:
    """Parse and validate consortium.yaml's `batch` field: the size and time limits at which orderers cut a block."""
    limits = {
        "max_messages": (1, 100_000),
        "max_bytes": (1024, _MAX_BYTES),
        "preferred_bytes": (1024, _MAX_BYTES),
        "timeout_ms": (0, 60_000),
    }
    fields = entry.mapping((), tuple(limits))
    batch = Batch(**{name: value.integer(*limits[name]) for name, value in fields.items()})
    if batch.preferred_bytes > batch.max_bytes:
        where = fields.get("preferred_bytes", entry)
        raise where.error(f"{batch.preferred_bytes} is more than max_bytes, which is {batch.max_bytes}")
    return batch


def _parse_fabric_versions(entry: Field) -> Versions:
    fields = entry.mapping(("version", "ca"))
    versions = Versions(
        version=fields["version"].string(_VERSION, "a release of Fabric such as 3.1.5"),
        ca=fields["ca"].string(_VERSION, "a release of Fabric CA such as 1.5.21"),
    )
    if versions.minor < _OLDEST:
        raise fields["version"].error("Fabric 2.5 or newer is required")
    return versions


def _check_endorsement(consortium: Consortium, fields: Mapping[str, Field]) -> None:
    """Reject a signature policy that is invalid, names a non-member, or cannot be satisfied."""
    if consortium.endorsement in _IMPLICIT:
        return
    try:
        identities = policydsl.parse(consortium.endorsement).identities
    except policydsl.PolicySyntaxError as error:
        raise fields["endorsement"].error(str(error)) from error
    for principal in identities:
        msp_id = MSPRole.FromString(principal.principal).msp_identifier
        if msp_id not in consortium.msp_ids:
            raise fields["endorsement"].error(f"{msp_id} is not an organisation of this consortium")
    for finding in check_policy(consortium):
        raise fields["endorsement"].error(finding.problem)


def _check_names(consortium: Consortium, fields: Mapping[str, Field]) -> None:
    """Reject a consortium.yaml in which a chaincode process would get the same name as a peer, orderer or CA.

    A chaincode process is named `<chaincode>-<organisation>`, so a chaincode called "ca", for example, would clash.
    """
    taken = ["devnet", "orderer-ca"]
    for organisation in consortium.organisations:
        taken += [
            f"ca-{organisation.name}",
            *(f"peer{index}-{organisation.name}" for index in range(len(organisation.peers))),
        ]
        taken += [f"orderer{index}-{organisation.name}" for index in range(len(organisation.orderers))]
    for organisation in consortium.organisations:
        if f"{consortium.chaincode}-{organisation.name}" in taken:
            where = fields.get("chaincode", fields["organisations"])
            raise where.error(
                f"{consortium.chaincode}-{organisation.name} is also the name of another program of the network"
            )
