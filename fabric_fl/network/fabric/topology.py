"""The topology of a Fabric network: its CAs, orderers and peers, and the address on which each listens."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Self, TypeVar

from fabric_fl.network.consortium import ORDERER_MSP_ID, Address, Consortium
from fabric_fl.network.fabric.layout import FabricLayout
from hlf.mspdir import make_private
from hlf.osutil.atomic_write import READABLE
from hlf.osutil.json_files import json_object, read_json, write_json
from hlf.osutil.ports import free_ports

ORDERER_ORGANISATION = "orderer"
EVERY_INTERFACE = "0.0.0.0"  # noqa: S104 -- other companies' machines connect here
_LOCAL_ENDPOINTS = ("operations", "admin")  # an orderer's endpoints that listen only on loopback
_LOOPBACK = "127.0.0.1"
_LOCAL = ("localhost", _LOOPBACK)

_Node = TypeVar("_Node", bound="Node")


@dataclass(frozen=True)
class Placement:
    """Where a server is, apart from its published address: the one in consortium.yaml, which other machines use.

    Attributes:
        listen: The interface and port on which it listens.
        local: The address at which this machine's programs reach it.
        former: Its earlier published addresses, which the channel's configuration may still name.
    """

    listen: Address
    local: Address
    former: tuple[Address, ...] = ()

    @classmethod
    def usual(cls, published: Address) -> Placement:
        """Return the placement of a server that is where its address says: on loopback, or else on all interfaces."""
        return cls(Address(_LOOPBACK if published.host in _LOCAL else EVERY_INTERFACE, published.port), published)

    def to_json(self) -> dict[str, Any]:
        """Return the placement as a dictionary that can be stored as JSON."""
        return {"listen": str(self.listen), "local": str(self.local), "former": list(map(str, self.former))}

    @classmethod
    def from_json(cls, record: Mapping[str, Any]) -> Placement:
        """Build a placement from the dictionary that `to_json` returns."""
        listen, local, *former = map(Address.parse, (record["listen"], record["local"], *record["former"]))
        return cls(listen, local, tuple(former))


@dataclass(frozen=True)
class Node:
    """A server of Fabric's. `address` is the published one, and `placement` is None if it is the usual one."""

    name: str
    organisation: str
    msp_id: str
    address: Address
    operations: Address
    placement: Placement | None = field(default=None, kw_only=True)

    @property
    def listen(self) -> Address:
        """The interface and port on which the node listens."""
        return (self.placement or Placement.usual(self.address)).listen

    @property
    def local(self) -> Address:
        """The address at which this machine's programs reach the node."""
        return self.placement.local if self.placement else self.address

    @property
    def former(self) -> tuple[Address, ...]:
        """The node's earlier published addresses."""
        return self.placement.former if self.placement else ()

    @property
    def hosts(self) -> tuple[str, ...]:
        """The names that the node's TLS certificate must have."""
        return names_of(self.address, self.local)


@dataclass(frozen=True)
class Authority(Node):
    """An organisation's Fabric CA."""


@dataclass(frozen=True)
class Peer(Node):
    """An organisation's peer. `place` is its index among all the consortium's peers, the same on every machine."""

    place: int


@dataclass(frozen=True)
class Orderer(Node):
    """A Raft orderer; `admin` is where osnadmin reaches it."""

    admin: Address


@dataclass(frozen=True)
class Topology:
    """The CAs, peers and orderers of a Fabric network, with their names and addresses.

    `retired` has the addresses of orderers that have left, which the channel's older blocks still name.
    """

    authorities: tuple[Authority, ...]
    peers: tuple[Peer, ...]
    orderers: tuple[Orderer, ...]
    retired: tuple[Address, ...] = ()

    @classmethod
    def of(cls, consortium: Consortium, ports: Mapping[str, int]) -> Self:
        """Build the list of a consortium's CAs, peers and orderers. `ports` has a port for each local endpoint."""

        def local(name: str) -> Address:
            return Address(_LOOPBACK, ports[name])

        members = [
            Authority(
                f"ca-{organisation.name}",
                organisation.name,
                organisation.msp_id,
                organisation.ca,
                local(f"ca-{organisation.name} operations"),
            )
            for organisation in consortium.organisations
        ]
        orderers = [
            Orderer(
                f"orderer{index + 1}",
                ORDERER_ORGANISATION,
                ORDERER_MSP_ID,
                each,
                *(local(f"orderer{index + 1} {end}") for end in _LOCAL_ENDPOINTS),
            )
            for index, each in enumerate(consortium.orderers)
        ]
        for organisation in consortium.organisations:
            orderers += [
                Orderer(
                    name,
                    organisation.name,
                    organisation.msp_id,
                    each,
                    *(local(f"{name} {end}") for end in _LOCAL_ENDPOINTS),
                )
                for name, each in (
                    (f"orderer{index}-{organisation.name}", each) for index, each in enumerate(organisation.orderers)
                )
            ]
        if consortium.orderers:
            # used only by the orderers' operator, to enrol them and renew their certificates
            members.append(
                Authority(
                    "orderer-ca",
                    ORDERER_ORGANISATION,
                    ORDERER_MSP_ID,
                    Address("localhost", ports["orderer-ca"]),
                    local("orderer-ca operations"),
                )
            )
        return cls(
            authorities=tuple(members),
            peers=tuple(
                Peer(name, organisation.name, organisation.msp_id, address, local(f"{name} operations"), place)
                for place, (organisation, name, address) in enumerate(
                    (organisation, f"peer{index}-{organisation.name}", address)
                    for organisation in consortium.organisations
                    for index, address in enumerate(organisation.peers)
                )
            ),
            orderers=tuple(orderers),
        )

    @property
    def nodes(self) -> tuple[Node, ...]:
        """All CAs, peers and orderers."""
        return (*self.authorities, *self.peers, *self.orderers)

    def part(self, organisations: Collection[str]) -> Self:
        """Return a copy of the topology with only the CAs, peers and orderers of the named organisations."""
        return type(self)(
            tuple(authority for authority in self.authorities if authority.organisation in organisations),
            tuple(peer for peer in self.peers if peer.organisation in organisations),
            tuple(orderer for orderer in self.orderers if orderer.organisation in organisations),
        )

    def authority(self, organisation: str) -> Authority:
        """Return an organisation's Fabric CA."""
        return next(authority for authority in self.authorities if authority.organisation == organisation)

    def orderers_of(self, organisation: str) -> tuple[Orderer, ...]:
        """Return the orderers that an organisation runs."""
        return tuple(orderer for orderer in self.orderers if orderer.organisation == organisation)

    def peers_of(self, organisation: str) -> tuple[Peer, ...]:
        """Return the peers that an organisation runs."""
        return tuple(peer for peer in self.peers if peer.organisation == organisation)


def local_ports(consortium: Consortium) -> list[str]:
    """Return the names of the nodes' loopback-only endpoints, such as "ca-org1 operations", that need a port.

    consortium.yaml does not specify these ports, so they are chosen automatically.
    """
    names = ["orderer-ca", "orderer-ca operations"] if consortium.orderers else []
    for index in range(len(consortium.orderers)):
        names += [f"orderer{index + 1} {end}" for end in _LOCAL_ENDPOINTS]
    for organisation in consortium.organisations:
        names += [
            f"orderer{index}-{organisation.name} {end}"
            for index in range(len(organisation.orderers))
            for end in _LOCAL_ENDPOINTS
        ]
        names.append(f"ca-{organisation.name} operations")
        names += [f"peer{index}-{organisation.name} operations" for index in range(len(organisation.peers))]
    return names


def load_topology(consortium: Consortium, layout: FabricLayout) -> Topology:
    """Return the topology of the network in a directory, with every port decided."""
    usual = Topology.of(consortium, assign_ports(layout, consortium))
    placements: dict[str, Placement] = read_json(
        layout.placements, lambda nodes: {name: Placement.from_json(each) for name, each in nodes.items()}, missing={}
    )

    def placed(nodes: tuple[_Node, ...]) -> tuple[_Node, ...]:
        return tuple(
            replace(node, placement=placements[node.name]) if node.name in placements else node for node in nodes
        )

    orderers = placed(usual.orderers)
    present = {address for orderer in orderers for address in (orderer.address, *orderer.former)}
    retired = tuple(address for address in known_orderers(layout) if address not in present)
    return Topology(placed(usual.authorities), placed(usual.peers), orderers, retired)


def known_orderers(layout: FabricLayout, *further: Address) -> list[Address]:
    """Return all addresses that the channel's orderers are known to have had, after recording `further` ones."""
    path = layout.known_orderers
    known: list[Address] = read_json(path, lambda texts: list(map(Address.parse, texts)), missing=[])
    if new := [address for address in dict.fromkeys(further) if address not in known]:
        make_private(layout.root)
        write_json(path, list(map(str, known + new)), mode=READABLE, indent=2)
    return known + new


def assign_ports(layout: FabricLayout, consortium: Consortium, *further: str) -> dict[str, int]:
    """Return a port for each of the nodes' loopback-only endpoints, such as a peer's operations service, by name.

    Free ports are chosen at the first call and saved in ports.json, so that later calls return the same ports.
    `further` names other endpoints that need a port.
    """
    names = [*local_ports(consortium), *further]
    known: dict[str, int] = read_json(layout.ports, json_object, missing={})
    missing = [name for name in names if name not in known]
    if missing:
        taken = {*known.values(), *(address.port for address in consortium.addresses().values())}
        fresh = [port for port in free_ports(len(missing) + len(taken)) if port not in taken]
        known |= dict(zip(missing, fresh, strict=False))
        make_private(layout.root)
        write_json(layout.ports, known, mode=READABLE, indent=2)
    return {name: known[name] for name in names}


def names_of(*addresses: Address) -> tuple[str, ...]:
    """Return the subject alternative names for a server's TLS certificate: its hosts, localhost and the loopback IP."""
    return tuple(dict.fromkeys((*(address.host for address in addresses), *_LOCAL)))
