"""`fabric-fl network share` and `import`: exchange certificates and the genesis block with other machines."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network.fabric import bootstrap_bundle
from fabric_fl.network.fabric.genesis import write_genesis
from fabric_fl.network.fabric.open_network import open_network


@dataclass(frozen=True)
class Received:
    """The result of importing a file with the public certificates of organisations on another machine.

    Attributes:
        organisations: Organisations whose certificates the file held.
        lacking: Organisations whose certificates are still missing.
        founded: Whether this machine has now created the genesis block, which the other machines need.
    """

    organisations: tuple[str, ...]
    lacking: tuple[str, ...]
    founded: bool


def share(home: str | Path = ".network") -> bytes:
    """Return the bootstrap bundle with the local organisations' public certificates, to send to other machines.

    Raises:
        NoNetworkError: There is no network in `home`.
        EngineError: The network does not run on Fabric.
        ExchangeError: The certificates do not exist yet.
    """
    network = open_network(home)
    return bootstrap_bundle.pack(network.plan, network.topology, network.layout)


def receive(content: bytes, home: str | Path = ".network") -> Received:
    """Import a file with the public certificates of organisations that run on another machine.

    Once all organisations' certificates are present, the machine of the first organisation in consortium.yaml also
    creates the channel's genesis block.

    Raises:
        NoNetworkError: There is no network in `home`.
        ExchangeError: The file does not fit this network.
        EngineError: The network does not run on Fabric, or Fabric's programs are not found.
    """
    network = open_network(home, "configtxgen", "peer")
    plan, layout, topology, tools = network.plan, network.layout, network.topology, network.tools
    with network.home.locked():
        organisations = bootstrap_bundle.unpack(content, plan, topology, layout, tools)
        lacking = bootstrap_bundle.missing_organisations(topology, layout)
        founded = bootstrap_bundle.creates_genesis(plan) and not lacking
        if founded:
            write_genesis(tools, plan.consortium, topology, layout)
    return Received(tuple(organisations), tuple(lacking), founded)
