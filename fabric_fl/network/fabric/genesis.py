"""Generate configtx.yaml, and create the channel's genesis block from it with configtxgen."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml

from fabric_fl.network.consortium import ORDERER_MSP_ID, Consortium
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.listed_policies import mark_of, new_list
from fabric_fl.network.fabric.tools import Tools
from fabric_fl.network.fabric.topology import Authority, Topology
from hlf.mspdir import make_private
from hlf.osutil.atomic_write import replacing

PROFILE = "Channel"
IDLE_TIMEOUT_MS = 10
"""Batch timeout used if `timeout_ms` is 0, because Fabric's orderer cannot detect that the committers are idle."""


def write_genesis(tools: Tools, consortium: Consortium, topology: Topology, layout: FabricLayout) -> None:
    """Create the genesis block unless it exists. A second one would define a different channel."""
    if layout.genesis.exists():
        return
    make_private(layout.genesis.parent)
    with replacing(layout.genesis, mode=0o640) as temporary:
        make_genesis(tools, consortium, topology, layout, temporary)


def make_genesis(tools: Tools, consortium: Consortium, topology: Topology, layout: FabricLayout, path: Path) -> None:
    """Write configtx.yaml, and run Fabric's `configtxgen` to create the channel's genesis block at `path`."""
    make_private(layout.configtx)
    text = render(consortium, topology, layout, consortium.fabric.minor if consortium.fabric else tools.version()[:2])
    (layout.configtx / "configtx.yaml").write_text(text)
    tools.run(
        "configtxgen",
        *("-profile", PROFILE),
        *("-channelID", consortium.channel),
        *("-outputBlock", path),
        *("-configPath", layout.configtx),
    )


def render(consortium: Consortium, topology: Topology, layout: FabricLayout, fabric_version: tuple[int, int]) -> str:
    """Return the text of configtx.yaml, from which configtxgen creates the channel's genesis block.

    Args:
        consortium: The channel's organisations and settings.
        topology: The network's nodes, with all ports assigned.
        layout: Paths of the organisations' MSP directories and the orderers' TLS certificates.
        fabric_version: Major and minor version, which determine the channel's capabilities.
    """
    return yaml.safe_dump(settings(consortium, topology, layout, fabric_version), sort_keys=False)


def settings(
    consortium: Consortium, topology: Topology, layout: FabricLayout, fabric_version: tuple[int, int]
) -> dict[str, Any]:
    """Return the contents of configtx.yaml as a dictionary."""
    channel_capability = "V3_0" if fabric_version >= (3, 0) else "V2_0"
    application_capability = "V2_5" if fabric_version >= (2, 5) else "V2_0"
    return {
        "Profiles": {
            PROFILE: {
                "Policies": _meta_policies(),
                "Capabilities": {channel_capability: True},
                "Orderer": _orderer_section(consortium, topology, layout),
                "Application": {
                    "Organizations": _application_organisation_entries(consortium, layout),
                    "Policies": _application_policies(consortium),
                    "Capabilities": {application_capability: True},
                },
            }
        }
    }


def _orderer_section(consortium: Consortium, topology: Topology, layout: FabricLayout) -> dict[str, Any]:
    """Return the Orderer section of configtx.yaml: Raft consenters, batch settings and ordering organisations."""
    batch = consortium.batch
    ordering = {orderer.organisation for orderer in topology.orderers}
    return {
        "OrdererType": "etcdraft",
        "EtcdRaft": {
            "Consenters": [
                {
                    "Host": orderer.address.host,
                    "Port": orderer.address.port,
                    "ClientTLSCert": str(layout.node(orderer.name) / "tls" / "server.crt"),
                    "ServerTLSCert": str(layout.node(orderer.name) / "tls" / "server.crt"),
                }
                for orderer in topology.orderers
            ],
            "Options": {
                "TickInterval": "100ms",
                "ElectionTick": 10,
                "HeartbeatTick": 1,
                "MaxInflightBlocks": 5,
                "SnapshotIntervalSize": "16 MB",
            },
        },
        "BatchTimeout": f"{batch.timeout_ms or IDLE_TIMEOUT_MS}ms",
        "BatchSize": {
            "MaxMessageCount": batch.max_messages,
            "AbsoluteMaxBytes": batch.max_bytes,
            "PreferredMaxBytes": batch.preferred_bytes,
        },
        "MaxChannels": 0,
        "Organizations": [
            _orderer_organisation_entry(authority, topology, layout)
            for authority in topology.authorities
            if authority.organisation in ordering
        ],
        "Policies": {**_meta_policies(), "BlockValidation": _implicit_meta_policy("ANY Writers")},
        "Capabilities": {"V2_0": True},
    }


def _orderer_organisation_entry(member: Authority, topology: Topology, layout: FabricLayout) -> dict[str, Any]:
    """Return the configtx.yaml entry of an organisation that runs orderers: MSP, endpoints and policies."""
    msp_id = member.msp_id
    return {
        "Name": msp_id,
        "ID": msp_id,
        "MSPDir": str(layout.msp(member.organisation)),
        "OrdererEndpoints": [str(orderer.address) for orderer in topology.orderers_of(member.organisation)],
        "Policies": {name: _signature_policy(rule) for name, rule in orderer_policies(msp_id).items()},
    }


def orderer_policies(msp_id: str) -> dict[str, str]:
    """Return the policies of an organisation that runs orderers, by name, in Fabric's syntax."""
    # If an organisation also has clients, only its orderers may sign blocks.
    roles = {"Readers": "member", "Writers": "member" if msp_id == ORDERER_MSP_ID else "orderer", "Admins": "admin"}
    return {name: f"OR('{msp_id}.{role}')" for name, role in roles.items()}


def _application_organisation_entries(consortium: Consortium, layout: FabricLayout) -> list[dict[str, Any]]:
    """Return the configtx.yaml entries of the channel's members: MSP, anchor peer and policies."""
    return [
        {
            "Name": organisation.msp_id,
            "ID": organisation.msp_id,
            "MSPDir": str(layout.msp(organisation.name)),
            # Set in the genesis block, so that gossip between organisations works from the start.
            "AnchorPeers": [{"Host": organisation.peers[0].host, "Port": organisation.peers[0].port}],
            "Policies": {
                "Readers": _signature_policy(
                    f"OR('{organisation.msp_id}.admin', '{organisation.msp_id}.peer', '{organisation.msp_id}.client')"
                ),
                "Writers": _signature_policy(f"OR('{organisation.msp_id}.admin', '{organisation.msp_id}.client')"),
                "Admins": _signature_policy(f"OR('{organisation.msp_id}.admin')"),
                "Endorsement": _signature_policy(f"OR('{organisation.msp_id}.peer')"),
            },
        }
        for organisation in consortium.organisations
    ]


def _application_policies(consortium: Consortium) -> dict[str, dict[str, str]]:
    """Return the policies of the Application section. Those that peers evaluate most often list the members."""
    policies = {**_meta_policies(), "LifecycleEndorsement": _implicit_meta_policy("MAJORITY Endorsement")}
    if consortium.endorsement in ("majority", "all", "any"):
        policies |= _list_with_mark("Endorsement", consortium.endorsement.upper(), consortium)
    else:
        policies["Endorsement"] = _signature_policy(consortium.endorsement)
    return policies


def _list_with_mark(name: str, rule: str, consortium: Consortium) -> dict[str, dict[str, str]]:
    members, mark = new_list(name, rule, consortium.msp_ids)
    return {name: _signature_policy(members), mark_of(name): _implicit_meta_policy(mark)}


def _meta_policies() -> dict[str, dict[str, str]]:
    return {
        "Readers": _implicit_meta_policy("ANY Readers"),
        "Writers": _implicit_meta_policy("ANY Writers"),
        "Admins": _implicit_meta_policy("MAJORITY Admins"),
    }


def _implicit_meta_policy(rule: str) -> dict[str, str]:
    return {"Type": "ImplicitMeta", "Rule": rule}


def _signature_policy(rule: str) -> dict[str, str]:
    return {"Type": "Signature", "Rule": rule}
