"""Giving the other organisations' machines what they need of this one's part, and taking theirs."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network.fabric import bootstrap_bundle
from fabric_fl.network.fabric.genesis import write_genesis
from fabric_fl.network.fabric.open_network import open_network


@dataclass(frozen=True)
class Received:
    """What a file held, and what is still missing.

    Attributes:
        organisations: Whose parts it held.
        lacking: Whose parts are not here yet.
        founded: Whether the channel's first block, which the others wait for, lies here now to be shared.
    """

    organisations: tuple[str, ...]
    lacking: tuple[str, ...]
    founded: bool


def share(home: str | Path = ".network") -> bytes:
    """Return what the others need of the organisations here; it holds no secret.

    Raises:
        NoNetworkError: There is no network in `home`.
        EngineError: The network is not one of Fabric's.
        ExchangeError: Its part is not made yet.
    """
    network = open_network(home)
    return bootstrap_bundle.pack(network.plan, network.topology, network.layout)


def receive(content: bytes, home: str | Path = ".network") -> Received:
    """Take what another machine's `share` gave; with the last part, the founder's machine makes the first block.

    Raises:
        NoNetworkError: There is no network in `home`.
        ExchangeError: It does not fit.
        EngineError: The network is not one of Fabric's, or its programs are not found.
    """
    network = open_network(home, "configtxgen", "peer")
    plan, layout, topology, tools = network.plan, network.layout, network.topology, network.tools
    with network.home.locked():
        organisations = bootstrap_bundle.unpack(content, plan, topology, layout, tools)
        lacking = bootstrap_bundle.lacking(topology, layout)
        founded = bootstrap_bundle.founds(plan) and not lacking
        if founded:
            write_genesis(tools, plan.consortium, topology, layout)
    return Received(tuple(organisations), tuple(lacking), founded)
