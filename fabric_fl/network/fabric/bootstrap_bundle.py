"""Pack and unpack the public certificates and genesis block that machines exchange to set up a shared channel.

An organisation's *part* holds its root certificate and its orderers' TLS certificates, which go into the channel's
configuration. The first organisation's bundle also holds the genesis block. It is not taken on trust: every other
founder renders the configuration from consortium.yaml and the parts, and accepts the block only if both are equal. A
newcomer cannot do that, because the channel may have changed since, and checks the founders' certificates.
"""

from __future__ import annotations

import base64
import datetime
import hashlib
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from fabric_protos.common import common_pb2, configtx_pb2

from fabric_fl.network.errors import ExchangeError
from fabric_fl.network.fabric.configupdate import config_of, with_change
from fabric_fl.network.fabric.enrolment import write_dir_atomically
from fabric_fl.network.fabric.genesis import make_genesis
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.listed_policies import unlist
from fabric_fl.network.fabric.tools import Tools
from fabric_fl.network.fabric.topology import Authority, Topology
from fabric_fl.network.plan import NetworkPlan
from hlf.channel.channelconfig import ChannelConfig, InvalidChannelConfig
from hlf.mspdir import make_private, write_msp_dir
from hlf.osutil.atomic_write import write_atomically

SCHEMA = 1


def missing_organisations(topology: Topology, layout: FabricLayout) -> list[str]:
    """Return the organisations whose certificates have been neither created nor imported on this machine."""
    return [
        authority.organisation
        for authority in topology.authorities
        if not _has_certificates(authority, topology, layout)
    ]


def creates_genesis(plan: NetworkPlan) -> bool:
    """Return whether this machine creates the genesis block, as it runs the first organisation in consortium.yaml."""
    return not plan.here or plan.consortium.organisations[0].name in plan.here


def pack(plan: NetworkPlan, topology: Topology, layout: FabricLayout) -> bytes:
    """Return a JSON file with the local organisations' public certificates, to send to the other members' machines.

    On the machine that creates the channel's genesis block, the file includes that block once it exists.

    Raises:
        ExchangeError: The certificates do not exist yet, or all organisations run on this machine.
    """
    if not plan.here:
        raise ExchangeError(
            "this network runs every organisation here",
            remedy="`fabric-fl network up --org ORGANISATION` runs one on a separate machine.",
        )
    own = [authority for authority in topology.authorities if authority.organisation in plan.here]
    missing = [authority.organisation for authority in own if not _has_certificates(authority, topology, layout)]
    if missing:
        raise ExchangeError(
            f"{', '.join(missing)} has no certificates yet",
            remedy=f"`fabric-fl network up --org {missing[0]}` creates them.",
        )
    genesis = base64.b64encode(layout.genesis.read_bytes()).decode() if layout.genesis.exists() else None
    document = {
        "schema": SCHEMA,
        "consortium": _consortium_digest(plan),
        "parts": [part_of(authority, topology, layout) for authority in own],
        "genesis": genesis if creates_genesis(plan) else None,
    }
    return (json.dumps(document, indent=2, sort_keys=True) + "\n").encode()


def unpack(content: bytes, plan: NetworkPlan, topology: Topology, layout: FabricLayout, tools: Tools) -> list[str]:
    """Import the certificates in another machine's bootstrap bundle, and return its organisations' names.

    Raises:
        ExchangeError: The bundle does not fit this network, or conflicts with files that were imported before.
    """
    document = _parse_bundle(content)
    if document["consortium"] != _consortium_digest(plan):
        raise ExchangeError(
            "it was made with another consortium.yaml", remedy="All organisations start from the same file."
        )
    names = [str(part["organisation"]) for part in document["parts"]]
    for name in names:
        if name not in {authority.organisation for authority in topology.authorities}:
            raise ExchangeError(f"it holds {name}, which is not in consortium.yaml")
    for part in document["parts"]:
        if part["organisation"] not in plan.here:
            store_certificates(part, topology, layout)
    if document["genesis"] is not None:
        store_genesis(document["genesis"], plan, topology, layout, tools)
    return names


def fingerprint(content: bytes) -> str:
    """Return a file's SHA-256 digest in groups of four digits, for two people to compare."""
    digest = hashlib.sha256(content).hexdigest()
    return " ".join(digest[index : index + 4] for index in range(0, 64, 4))


def _has_certificates(authority: Authority, topology: Topology, layout: FabricLayout) -> bool:
    orderers = topology.orderers_of(authority.organisation)
    needed = [
        layout.ca_certificate(authority.name),
        *(_orderer_tls_certificate_path(each.name, layout) for each in orderers),
    ]
    return layout.msp(authority.organisation).exists() and all(path.exists() for path in needed)


def _orderer_tls_certificate_path(orderer: str, layout: FabricLayout) -> Path:
    return layout.node(orderer) / "tls" / "server.crt"


def part_of(authority: Authority, topology: Topology, layout: FabricLayout) -> dict[str, Any]:
    """Return an organisation's entry in the bundle of public certificates that is sent to other members' machines.

    The entry has the organisation's name, MSP ID, root certificate and orderers' TLS certificates, and never a key.
    """
    orderers = topology.orderers_of(authority.organisation)
    return {
        "organisation": authority.organisation,
        "msp_id": authority.msp_id,
        "root": layout.ca_certificate(authority.name).read_text(),
        "orderers": {each.name: _orderer_tls_certificate_path(each.name, layout).read_text() for each in orderers},
    }


def _consortium_digest(plan: NetworkPlan) -> str:
    """Return the digest of the consortium's settings, which must be equal on all machines."""
    agreed = plan.consortium.to_json()
    agreed.pop("fabric", None)  # machines may be upgraded one after the other
    return hashlib.sha256(json.dumps(agreed, sort_keys=True).encode()).hexdigest()


def _parse_bundle(content: bytes) -> dict[str, Any]:
    """Parse a bootstrap bundle's JSON, and check its schema version and fields."""
    try:
        document = json.loads(content)
        if document["schema"] != SCHEMA:
            raise ExchangeError(f"it has schema {document['schema']}; this version reads {SCHEMA}")
        if set(document) != {"schema", "consortium", "parts", "genesis"}:
            raise ExchangeError("it has fields that this version does not know")
        for part in document["parts"]:
            if set(part) != {"organisation", "msp_id", "root", "orderers"}:
                raise ExchangeError("a part of it has fields that this version does not know")
            texts = [part["organisation"], part["msp_id"], part["root"], *part["orderers"].values()]
            if not all(isinstance(text, str) for text in texts):
                raise ExchangeError("`network share` has not written this file: a part holds more than text")
        if document["genesis"] is not None:
            document["genesis"] = base64.b64decode(document["genesis"], validate=True)
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise ExchangeError(f"`network share` has not written this file: {error!r}") from error
    return dict(document)


def store_certificates(
    part: Mapping[str, Any], topology: Topology, layout: FabricLayout, *, is_current: bool = True
) -> None:
    """Validate another organisation's public certificates, and save them in the network's directory.

    Args:
        part: The organisation's name, MSP ID, root certificate and orderers' TLS certificates, as `part_of` returns
            them.
        topology: The network's nodes.
        layout: Paths of the nodes' files.
        is_current: Whether the certificates come directly from the organisation that owns them. If false, expired
            orderer certificates are accepted: another member has passed on an old copy, and the owner renews these
            certificates with the same key.

    Raises:
        ExchangeError: A certificate is invalid, or differs from one that was stored earlier for the same node.
    """
    owner = topology.authority(part["organisation"])
    root = _parse_pem_certificate(part["root"], f"{owner.organisation}'s root")
    _check_certificate_not_expired(root, f"{owner.organisation}'s root")
    orderers = topology.orderers_of(owner.organisation)
    if part["msp_id"] != owner.msp_id or set(part["orderers"]) != {each.name for each in orderers}:
        raise ExchangeError(f"{owner.organisation} has another MSP id or other orderers than consortium.yaml says")
    try:
        authority = root.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        authority = False
    if not authority:
        raise ExchangeError(f"{owner.organisation}'s root is not the certificate of an authority")
    files = {layout.ca_certificate(owner.name): part["root"]}
    for each in orderers:
        certificate = _parse_pem_certificate(part["orderers"][each.name], each.name)
        _check_issued(certificate, root, each.name)
        if is_current:
            _check_certificate_not_expired(certificate, each.name)
        files[_orderer_tls_certificate_path(each.name, layout)] = part["orderers"][each.name]
    for path, text in files.items():
        if path.exists() and path.read_text() != text:
            raise ExchangeError(
                f"another certificate of {owner.organisation} is here already: {path}",
                remedy="Ask that organisation which one is correct. "
                "Once the channel exists, only a change of its configuration can replace it.",
            )
    for path, text in files.items():
        make_private(path.parent)
        path.write_text(text)
    pem = part["root"].encode()
    write_dir_atomically(
        layout.msp(owner.organisation), lambda to: write_msp_dir(to, ca_certs=[pem], tls_ca_certs=[pem])
    )


def _parse_pem_certificate(text: str, description: str) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificate(text.encode())
    except ValueError as error:
        raise ExchangeError(f"{description} is not a certificate") from error


def _check_certificate_not_expired(certificate: x509.Certificate, description: str) -> None:
    if certificate.not_valid_after_utc < datetime.datetime.now(datetime.UTC):
        raise ExchangeError(f"{description} expired on {certificate.not_valid_after_utc:%Y-%m-%d}")


def _check_issued(certificate: x509.Certificate, root: x509.Certificate, description: str) -> None:
    try:
        certificate.verify_directly_issued_by(root)
    except (ValueError, TypeError, InvalidSignature) as error:
        raise ExchangeError(f"the TLS certificate of {description} is not issued by its organisation") from error


def store_genesis(
    block: bytes, plan: NetworkPlan, topology: Topology, layout: FabricLayout, tools: Tools, *, is_invited: bool = False
) -> None:
    """Store the channel's genesis block, if it agrees with consortium.yaml and the organisations' certificates.

    If it comes from an invitation (`is_invited`), for which the six words vouch, all founders may have left.

    Raises:
        ExchangeError: The block disagrees with consortium.yaml or with the certificates.
    """
    if layout.genesis.exists():
        if layout.genesis.read_bytes() != block:
            raise ExchangeError(
                "a different first block has already been imported",
                remedy="A channel has only one. Ask the founder which one is correct.",
            )
        return
    if missing := missing_organisations(topology, layout):
        raise ExchangeError(
            f"the first block cannot be checked before the files of {', '.join(missing)} are imported",
            remedy="Import those, then this file again.",
        )
    founded = config_of(block)
    members = founded.channel_group.groups["Application"].groups
    # A machine that runs only orderers has no application organisation, but counts as a founder.
    if not plan.organisations or any(organisation.msp_id in members for organisation in plan.organisations):
        _check_agreed(founded, plan, topology, layout, tools)
    else:
        _check_founders(block, plan, topology, layout, is_invited=is_invited)
    write_atomically(layout.genesis, block)


def _check_agreed(
    founded: configtx_pb2.Config, plan: NetworkPlan, topology: Topology, layout: FabricLayout, tools: Tools
) -> None:
    """Raise `ExchangeError` unless a received genesis block's configuration equals one generated on this machine.

    A founding member uses this check so that it need not trust the machine that created the block. That machine may
    have an earlier release, whose implicit policies accept the same signers as today's lists.
    """
    rendered = layout.root / "rendered.block"
    make_genesis(tools, plan.consortium, topology, layout, rendered)
    agreed = config_of(rendered.read_bytes())
    if founded not in (agreed, with_change(agreed, unlist)):
        raise ExchangeError(
            "the first block holds another configuration than consortium.yaml and the parts here give",
            remedy="Do not join: compare consortium.yaml, the fingerprints of all parts, and the versions of Fabric "
            "and fabric-fl.",
        )
    rendered.unlink()


def _check_founders(
    block: bytes, plan: NetworkPlan, topology: Topology, layout: FabricLayout, *, is_invited: bool
) -> None:
    """Check, as a newcomer, that a genesis block has the expected channel name and founders' root certificates.

    Only the founders that are still members are compared.

    Everything else may have changed since: members, orderers, policies and Fabric's capabilities.
    """
    remedy = "Do not join yet: ask the sender for a new file, and compare its fingerprint or the six words."
    try:
        founded = ChannelConfig.from_block(common_pb2.Block.FromString(block))
    except InvalidChannelConfig as error:
        raise ExchangeError(f"the first block cannot be read: {error}", remedy=remedy) from error
    remaining = [authority for authority in topology.authorities if authority.msp_id in founded.msps.msps]
    if not (remaining or is_invited) or founded.channel_id != plan.consortium.channel:
        raise ExchangeError("the first block belongs to another channel than consortium.yaml describes", remedy=remedy)
    for authority in remaining:
        root = x509.load_pem_x509_certificate(layout.ca_certificate(authority.name).read_bytes())
        if founded.msps[authority.msp_id].root_certs != (root,):
            raise ExchangeError(
                f"the first block has another root certificate of {authority.organisation}", remedy=remedy
            )
