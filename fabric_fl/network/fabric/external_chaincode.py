"""Deploy a third-party chaincode on a running network."""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path

from fabric_fl.network.fabric import connections
from fabric_fl.network.fabric.deployment import Deployment
from fabric_fl.network.fabric.open_network import open_network
from fabric_fl.network.fabric.package import package
from fabric_fl.network.runner import runner_of


def chaincode_id(name: str) -> str:
    """Return the CHAINCODE_ID with which a process of that chaincode must register."""
    return package(name).id


def deploy(
    name: str,
    addresses: Mapping[str, str],
    *,
    home: str | Path = ".network",
    policy: str | None = None,
    timeout_s: float = 60.0,
) -> int:
    """Install, approve and commit a chaincode that runs as an external service; return its sequence number.

    Args:
        name: The chaincode's name.
        addresses: For each organisation, the ``host:port`` of its chaincode server, which may be started later.
            Organisations that are not listed neither install nor approve the chaincode, and their gateways send
            proposals to the listed organisations' peers.
        home: The network's directory.
        policy: Endorsement policy in Fabric's syntax; None for the channel's default.
        timeout_s: Time limit for the whole deployment, in seconds.

    Raises:
        NoNetworkError: There is no network in `home`.
        EngineError: The network does not run on Fabric, or Fabric's programs are not found.
        NotReadyError: A step did not succeed in time.
    """
    network = open_network(home, "peer")
    for organisation, address in addresses.items():
        connections.write_external(name, organisation, address, network.layout)
    deployment = Deployment(
        network.tools,
        network.plan.consortium.channel,
        network.topology,
        network.home,
        time.monotonic() + timeout_s,
        runner_of(network.home).startup_error,
        network.topology.part(addresses.keys()),
    )
    return deployment.deploy(package(name), policy)
