"""The topology of a Fabric network: its CAs, orderers and peers, and the address on which each listens."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Self

from fabric_fl.network.consortium import ORDERER_MSP_ID, Address, Consortium
from fabric_fl.network.fabric.layout import Layout
from hlf.mspdir import make_private
from hlf.osutil.atomic_write import write_atomically
from hlf.osutil.ports import free_ports

ORDERER_ORGANISATION = "orderer"
_LOCAL_ENDPOINTS = ("operations", "admin")  # an orderer's endpoints that listen only on loopback
_LOOPBACK = "127.0.0.1"
_LOCAL = ("localhost", _LOOPBACK)


@dataclass(frozen=True)
class Authority:
    """An organisation's Fabric CA."""

    name: str
    organisation: str
    msp_id: str
    address: Address
    operations: Address


@dataclass(frozen=True)
class Peer:
    """An organisation's peer. `place` is its index among all the consortium's peers, the same on every machine."""

    name: str
    organisation: str
    msp_id: str
    address: Address
    operations: Address
    place: int


@dataclass(frozen=True)
class Orderer:
    """A Raft orderer; `admin` is where osnadmin reaches it."""

    name: str
    organisation: str
    msp_id: str
    address: Address
    operations: Address
    admin: Address


@dataclass(frozen=True)
class Topology:
    """The CAs, peers and orderers of a Fabric network, with their names and addresses."""

    authorities: tuple[Authority, ...]
    peers: tuple[Peer, ...]
    orderers: tuple[Orderer, ...]

    @classmethod
    def of(cls, consortium: Consortium, ports: Mapping[str, int]) -> Self:
        """Build the list of a consortium's CAs, peers and orderers. `ports` has a port for each local endpoint."""

        def local(name: str) -> Address:
            """Return the loopback address of the endpoint with this name."""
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


def load_topology(consortium: Consortium, layout: Layout) -> Topology:
    """Return the topology of the network in a directory, with every port decided."""
    return Topology.of(consortium, assign_ports(layout, consortium))


def assign_ports(layout: Layout, consortium: Consortium) -> dict[str, int]:
    """Return a port for each of the nodes' loopback-only endpoints, such as a peer's operations service, by name.

    Free ports are chosen at the first call and saved in ports.json, so that later calls return the same ports.
    """
    names = local_ports(consortium)
    known: dict[str, int] = json.loads(layout.ports.read_text()) if layout.ports.exists() else {}
    missing = [name for name in names if name not in known]
    if missing:
        taken = {address.port for address in consortium.addresses().values()}
        fresh = [port for port in free_ports(len(missing) + len(taken)) if port not in taken]
        known |= dict(zip(missing, fresh, strict=False))
        make_private(layout.root)
        write_atomically(layout.ports, json.dumps(known, indent=2) + "\n")
    return {name: known[name] for name in names}


def listen_host(address: Address) -> str:
    """Return the interface to listen on: loopback for a localhost address, otherwise all interfaces."""
    return _LOOPBACK if address.host in _LOCAL else "0.0.0.0"  # noqa: S104 -- other companies' machines connect here


def names_of(address: Address) -> tuple[str, ...]:
    """Return the subject alternative names for a node's TLS certificate: its host, localhost and the loopback IP."""
    return tuple(dict.fromkeys((address.host, *_LOCAL)))
