"""Work out where this machine's nodes listen and are reached locally; behind NAT, that is not where others see them.

A node's published address is the one in consortium.yaml. In the usual placement, it listens on that port, is reached at
that address, and has never moved. `plan.listen` gives other listening addresses, by published port.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from fabric_protos.common import configuration_pb2

from fabric_fl.network.consortium import Address
from fabric_fl.network.fabric.configupdate import config_of
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.topology import (
    EVERY_INTERFACE,
    Authority,
    Placement,
    Topology,
    assign_ports,
    known_orderers,
    load_topology,
)
from fabric_fl.network.plan import NetworkPlan
from hlf.mspdir import make_private
from hlf.osutil.atomic_write import READABLE
from hlf.osutil.json_files import write_json
from hlf.osutil.tunnel import is_this_machine


def write_placements(plan: NetworkPlan, layout: FabricLayout) -> None:
    """Save each placement that is not the usual one, with the node's former addresses, for `load_topology`."""
    topology = Topology.of(plan.consortium, assign_ports(layout, plan.consortium))
    known_orderers(layout, *plan.consortium.ordering)
    fields = {address: field for field, address in plan.consortium.addresses().items()}
    founded = dict(_founding_addresses(topology, layout))
    placements, before = {}, {each.name: each for each in load_topology(plan.consortium, layout).authorities}
    for node in topology.nodes:
        former = [founded.get(node.name, node.address), *map(Address.parse, plan.former_of(fields.get(node.address)))]
        is_own = not plan.here or node.organisation in plan.here
        usual = Placement.usual(node.address)
        now = placement_of(node.address, plan) if is_own else usual
        if plan.here and is_own and node.name in before and _is_for_this_machine(before[node.name], plan, layout):
            now = Placement.usual(Address("localhost", node.address.port))
        placement = replace(now, former=tuple(each for each in dict.fromkeys(former) if each != node.address))
        if placement != usual:
            placements[node.name] = placement.to_json()
    if placements or layout.placements.exists():
        make_private(layout.root)
        write_json(layout.placements, placements, mode=READABLE, indent=2)


def _is_for_this_machine(authority: Authority, plan: NetworkPlan, layout: FabricLayout) -> bool:
    """Return whether a company's CA listens only on loopback. No other member needs it.

    A CA that an earlier release has opened stays open, because the company's other machines may enrol there.
    """
    if authority.address.port in dict(plan.listen) or Placement.usual(authority.address).listen.host != EVERY_INTERFACE:
        return False
    return authority.listen.host != EVERY_INTERFACE or not layout.ca_certificate(authority.name).exists()


def placement_of(published: Address, plan: NetworkPlan) -> Placement:
    """Return where a server of this machine listens, and where this machine's programs reach it."""
    listen = dict(plan.listen).get(published.port)
    if listen is None:
        usual = Placement.usual(published)
        return (
            usual if is_this_machine(published.host) else Placement(usual.listen, Address("localhost", published.port))
        )
    return Placement(listen, Address("localhost", listen.port) if listen.host == EVERY_INTERFACE else listen)


def _founding_addresses(topology: Topology, layout: FabricLayout) -> Iterator[tuple[str, Address]]:
    """Yield each orderer's name with its address in the channel's first block, at which a new peer starts."""
    if not layout.genesis.exists():
        return
    groups = config_of(layout.genesis.read_bytes()).channel_group.groups["Orderer"].groups
    for authority in topology.authorities:
        if authority.msp_id in groups:
            endpoints = configuration_pb2.OrdererAddresses.FromString(
                groups[authority.msp_id].values["Endpoints"].value
            )
            for orderer, address in zip(
                topology.orderers_of(authority.organisation), endpoints.addresses, strict=False
            ):
                yield orderer.name, Address.parse(address)
