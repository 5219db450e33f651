"""`Devnet`, a Fabric-compatible development network that runs all peers, CAs and the orderer in one process.

It has no fault tolerance and no decentralisation: the one process holds every key.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

import grpc
import grpc.aio
from fabric_protos.orderer import ab_pb2_grpc
from fabric_protos.peer import transaction_pb2

from hlf.chaincode.grpcserver import new_server
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.signaturecache import SignatureCache
from hlf.channel.txvalidator import TxValidator
from hlf.devnet.acl import ACL
from hlf.devnet.add_organisation import admission_block
from hlf.devnet.ca.fabricca import FabricCA
from hlf.devnet.ca.server import CAServer
from hlf.devnet.channel import Channel
from hlf.devnet.clientfiles import REGISTRAR, Addresses, write_client_files
from hlf.devnet.committer import Committer
from hlf.devnet.config import DevnetConfig, InvalidConfig, OrganizationConfig
from hlf.devnet.control import ControlServer
from hlf.devnet.definitions import Definitions
from hlf.devnet.deliver import orderer_deliver
from hlf.devnet.faults import Faults
from hlf.devnet.genesis import AnchorPeers, genesis_block
from hlf.devnet.identity import Organization
from hlf.devnet.initial_chaincodes import (
    commit_definitions,
    configured_chaincodes,
    import_factories,
    missing_definitions,
)
from hlf.devnet.orderer import AtomicBroadcastService, Orderer
from hlf.devnet.peer import Peer
from hlf.devnet.storage import Storage
from hlf.devnet.transport import SERVER_OPTIONS
from hlf.devnet.unmarshalling import UnmarshallingInterceptor
from hlf.ledger.kvledger import KVLedger

_log = logging.getLogger(__name__)

DEVELOPMENT_WARNING = (
    "devnet is a ledger for development: one process that holds every key, "
    "with no fault tolerance and no decentralisation."
)

_PUBLISHED_SECRET = "adminpw"  # noqa: S105 -- Up to 0.10.0, every registrar had it. A start replaces it.
_UNIMPLEMENTED_MESSAGE = (
    "devnet does not offer this service: for gossip, discovery, snapshots, operations and the like, "
    "run Hyperledger Fabric"
)
_ORDERER = "orderer"
_CHANNEL_READERS = "/Channel/Readers"
_SHUTDOWN_GRACE_S = 0.5
"""Seconds that running calls get to finish when the devnet stops. Event streams would otherwise never end."""


class PortTaken(OSError):  # noqa: N818
    """A port that the devnet needs is already in use."""


@dataclass(frozen=True)
class Endpoint:
    """An organisation's peer and CA addresses (``host:port``), and the folder of its client files."""

    name: str
    msp_id: str
    peer: str
    ca: str
    directory: Path


@dataclass(frozen=True)
class _Node:
    """An organisation's settings, keys, and its peer's gRPC server and address, kept together while devnet starts."""

    config: OrganizationConfig
    organization: Organization
    server: grpc.aio.Server
    address: str


class Devnet:
    """A Fabric-compatible development network whose orderer, peers and CAs all run in this process.

    An instance can be started and stopped only once, and both must happen in the same event loop.

    Args:
        config: The devnet's configuration.

    Attributes:
        faults: The interface for injecting faults.
        orderer_address: ``host:port`` of the orderer, once started.
        control_port: Port of the control interface for faults, once started; 0 if there is none.
        endpoints: Each organisation's addresses and client folder, once started.
    """

    def __init__(self, config: DevnetConfig) -> None:
        self.config = config
        self.faults = Faults()
        self.orderer_address = ""
        self.control_port = 0
        self.endpoints: tuple[Endpoint, ...] = ()
        self._stack = contextlib.AsyncExitStack()
        self._ports: dict[str, int] = {}

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    async def start(self) -> None:
        """Start the orderer, peers and CAs, and return once they serve clients.

        Raises:
            PortTaken: A port is in use.
            InvalidConfig: The configuration conflicts with the state that an earlier run stored.
            LedgerInUse: Another devnet runs on the same files.
        """
        _log.warning(DEVELOPMENT_WARNING)
        try:
            await self._start_all_services()
        except BaseException:
            await self.stop()  # do not leave a partly started devnet running
            raise

    async def stop(self) -> None:
        """Stop the orderer, peers and CAs in the reverse order of their start, and close the ledger."""
        await self._stack.aclose()

    async def _start_all_services(self) -> None:
        """Bind the ports, open the ledger, start the orderer, peers and CAs, and write the clients' files."""
        config = self.config
        storage = Storage(config.state)
        self._stack.callback(storage.close)
        orderer = storage.organization(_ORDERER, config.orderer.msp_id, _ORDERER, {})
        orderer_server, self.orderer_address = await self._bind_grpc_server(
            storage, _ORDERER, config.orderer.host, config.orderer.port, orderer
        )
        nodes = [await self._bind_peer(storage, each) for each in config.organizations]
        ledger = self._open_ledger(storage, nodes, orderer)
        self._admit_new_organisations(ledger, nodes, orderer)
        signatures, channel = await self._open_channel(ledger, orderer)
        await self._start_peers(storage, channel, nodes, orderer, signatures)
        self._serve_orderer(orderer_server, channel, orderer, signatures)
        authorities = await self._start_authorities(storage, channel.config, nodes)
        storage.save_ports(self._ports)
        addresses = [
            Addresses(each.organization, each.address, authority, storage.registrar_secret(each.config.name))
            for each, authority in zip(nodes, authorities, strict=True)
        ]
        write_client_files(config.output, config.channel, addresses, orderer, self.orderer_address)
        if config.control_port is not None:
            await self._start_control(config.control_port)
        for server in (orderer_server, *(each.server for each in nodes)):
            await server.start()
            # Registered last, so that the servers stop before the components that they call.
            self._stack.push_async_callback(server.stop, _SHUTDOWN_GRACE_S)
        self.endpoints = tuple(
            Endpoint(
                each.config.name,
                each.config.msp_id,
                each.address,
                authority,
                (config.output / each.config.name).resolve(),
            )
            for each, authority in zip(nodes, authorities, strict=True)
        )

    async def _bind_peer(self, storage: Storage, config: OrganizationConfig) -> _Node:
        organization = storage.organization(config.name, config.msp_id, "peer", self.config.client_attributes)
        server, address = await self._bind_grpc_server(
            storage, config.name, config.host, config.peer_port, organization
        )
        return _Node(config, organization, server, address)

    async def _bind_grpc_server(
        self, storage: Storage, name: str, host: str, port: int, organization: Organization
    ) -> tuple[grpc.aio.Server, str]:
        """Create a TLS gRPC server, bind its port, and return it with its address.

        It is not started yet, because the genesis block must first be built from all ports.
        """
        wanted = port or storage.ports.get(name, 0)
        server = new_server([UnmarshallingInterceptor()], SERVER_OPTIONS, unknown=_UNIMPLEMENTED_MESSAGE)
        self._stack.push_async_callback(server.stop, None)
        if wanted:
            _check_free(_bind_address(host), wanted, host, name)
        tls = organization.tls
        credentials = grpc.ssl_server_credentials([(tls.private_key_pem, tls.certificate_pem)])
        try:
            bound = server.add_secure_port(f"{_bind_address(host)}:{wanted}", credentials)
        except RuntimeError as error:
            raise _port_taken_error(wanted, host, name) from error
        self._ports[name] = bound
        return server, f"{host}:{bound}"

    def _open_ledger(self, storage: Storage, nodes: list[_Node], orderer: Organization) -> KVLedger:
        """Open the channel's ledger, and commit a genesis block if it is empty."""
        ledger = KVLedger.open(storage.ledger, self.config.channel)
        self._stack.callback(ledger.close)
        if ledger.height == 0:
            host = self.config.orderer.host
            genesis = genesis_block(
                self.config.channel,
                [each.organization for each in nodes],
                orderer,
                orderer_address=(host, self._ports[_ORDERER]),
                anchor_peers=self._anchor_peers(nodes),
                # Real Fabric peers may read this block, and they reject a timeout of zero.
                batch=replace(self.config.batch, timeout=max(self.config.batch.timeout, 0.001)),
            )
            ledger.commit(genesis, [transaction_pb2.VALID])
        return ledger

    def _anchor_peers(self, nodes: list[_Node]) -> AnchorPeers:
        return {each.config.msp_id: (each.config.host, self._ports[each.config.name]) for each in nodes}

    def _admit_new_organisations(self, ledger: KVLedger, nodes: list[_Node], orderer: Organization) -> None:
        """Add to the channel each organisation that is in devnet's configuration file but is not yet a member.

        They are added by committing one configuration block.

        Raises:
            InvalidConfig: The file omits an existing member, or conflicts with a committed chaincode definition.
        """
        config = _latest_channel_config(ledger)
        known = [each.organization for each in nodes if each.config.msp_id in config.organizations]
        new = [each.organization for each in nodes if each.config.msp_id not in config.organizations]
        if len(known) < len(config.organizations):
            raise InvalidConfig(
                f"organisations: the channel that is stored has {', '.join(config.organizations)}: "
                "configure these and any new ones, or another state folder"
            )
        if new:
            missing_definitions(
                configured_chaincodes(self.config), Definitions(ledger)
            )  # check first: admission is irreversible
            block = admission_block(config, ledger, orderer.node, known, new, self._anchor_peers(nodes))
            ledger.commit(block, [transaction_pb2.VALID])
            _log.info("new on the channel: %s", ", ".join(each.msp_id for each in new))

    async def _open_channel(self, ledger: KVLedger, orderer: Organization) -> tuple[SignatureCache, Channel]:
        """Start the channel's committer and orderer, and return (cache of verified signatures, `Channel`)."""
        config = _latest_channel_config(ledger)
        signatures = SignatureCache(config.msps)
        committer = Committer(ledger, TxValidator(config, ledger, signatures))
        self._stack.push_async_callback(committer.close)
        ordering = Orderer(config, ledger, committer, orderer.node, batch=self.config.batch, signatures=signatures)
        await ordering.start()
        self._stack.push_async_callback(ordering.stop)
        self.faults.attach(ledger, committer, ordering)
        self._stack.callback(self.faults.clear)
        return signatures, Channel(
            config=config,
            ledger=ledger,
            definitions=Definitions(ledger),
            committer=committer,
            orderer=ordering,
            orderer_address=self.orderer_address,
            orderer_msp_id=orderer.msp_id,
            faults=self.faults,
        )

    async def _start_peers(
        self,
        storage: Storage,
        channel: Channel,
        nodes: list[_Node],
        orderer: Organization,
        signatures: SignatureCache,
    ) -> None:
        """Commit the configured chaincode definitions, then create each peer and register its gRPC services."""
        configured = configured_chaincodes(self.config)
        factories = import_factories(configured)
        msp_ids = [each.msp_id for each in self.config.organizations]
        await commit_definitions(channel, configured, orderer.node, [each.organization for each in nodes])
        peers = {}
        for node in nodes:
            peer = Peer(
                node.organization,
                node.address,
                channel,
                configured,
                storage.packages(node.config.name),
                signatures,
                self.config.execute_timeout,
                lambda path: factories[path](msp_ids),
            )
            peers[peer.msp_id] = peer
            self._stack.push_async_callback(peer.support.close)
        for node in nodes:
            peers[node.config.msp_id].add_services(node.server, peers, once=self.config.execution == "once")

    def _serve_orderer(
        self, server: grpc.aio.Server, channel: Channel, orderer: Organization, signatures: SignatureCache
    ) -> None:
        acl = ACL(channel.config, orderer.msp_id, signatures)
        deliver = orderer_deliver(channel, orderer.msp_id, lambda signed: acl.check_policy(_CHANNEL_READERS, signed))
        service = AtomicBroadcastService(channel.orderer, deliver)
        ab_pb2_grpc.add_AtomicBroadcastServicer_to_server(service, server)

    async def _start_control(self, port: int) -> None:
        """Start the loopback server through which other processes inject faults."""
        control = ControlServer(self.faults, tuple(each.msp_id for each in self.config.organizations))
        try:
            await control.start(port)
        except OSError as error:
            raise _port_taken_error(port, "localhost", "the control interface") from error
        self._stack.push_async_callback(control.stop)
        self.control_port = control.port

    async def _start_authorities(self, storage: Storage, config: ChannelConfig, nodes: list[_Node]) -> list[str]:
        """Start each organisation's certificate authority server, and return their `host:port` addresses in order."""
        authorities = [self._authority(storage, config, each) for each in nodes]
        servers: list[CAServer] = []

        async def stop() -> None:  # concurrently, because each server takes a while to stop
            await asyncio.gather(*(each.stop() for each in servers))

        self._stack.push_async_callback(stop)
        addresses = []
        for node, authority in zip(nodes, authorities, strict=True):
            name = node.config.name
            wanted = node.config.ca_port or storage.ports.get(f"ca.{name}", 0)
            server = CAServer(authority, _bind_address(node.config.host), wanted, *storage.tls_files(name))
            try:
                await server.start()
            except OSError as error:
                raise _port_taken_error(wanted, node.config.host, f"ca.{name}") from error
            servers.append(server)
            self._ports[f"ca.{name}"] = server.port
            addresses.append(f"{node.config.host}:{server.port}")
        return addresses

    def _authority(self, storage: Storage, config: ChannelConfig, node: _Node) -> FabricCA:
        """Create and return an organisation's Fabric CA, with its first registrar and the organisation's identities.

        The CA's certificate revocation list is passed to the organisation's MSP now and after every revocation, so that
        the channel rejects revoked certificates.
        """
        name, organization = node.config.name, node.organization
        registry = storage.registry(name)
        self._stack.callback(registry.close)
        authority = FabricCA(f"ca.{name}", organization.ca, organization.tls_ca, registry)
        secret = storage.registrar_secret(name)
        if (registrar := registry.identity(REGISTRAR)) and registry.secret_matches(REGISTRAR, _PUBLISHED_SECRET):
            registry.put_identity(registrar, secret)
        authority.add_registrar(REGISTRAR, secret)
        for identity in (organization.client, organization.admin, organization.node):
            authority.adopt(identity.identity)
        msp = config.msps[organization.msp_id]
        msp.update_crls([authority.crl()])
        authority.on_revocation(lambda crl: msp.update_crls([crl]))
        return authority


def _latest_channel_config(ledger: KVLedger) -> ChannelConfig:
    block = ledger.last_config_block()
    assert block is not None  # There is always a genesis block.
    return ChannelConfig.from_block(block)


def _check_free(interface: str, port: int, host: str, name: str) -> None:
    """Check that the port is free before gRPC binds it, because gRPC would log a verbose error."""
    with socket.socket(socket.AF_INET6 if ":" in interface else socket.AF_INET) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((interface, port))
            probe.listen(1)
        except OSError as error:
            raise _port_taken_error(port, host, name) from error


def _port_taken_error(port: int, host: str, name: str) -> PortTaken:
    return PortTaken(f"port {port} on {host}, which {name} should listen on, is taken")


def _bind_address(host: str) -> str:
    """Return the address on which to listen for a host name: 127.0.0.1 for "localhost", otherwise the name."""
    return "127.0.0.1" if host == "localhost" else host
