"""Assemble one organisation's devnet peer: its endorser, system chaincodes and gRPC services."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

import grpc.aio
from fabric_protos.gateway import gateway_pb2_grpc
from fabric_protos.peer import events_pb2_grpc, peer_pb2_grpc

from hlf.chaincode import Chaincode
from hlf.channel.signaturecache import SignatureCache
from hlf.devnet.acl import ACL
from hlf.devnet.chaincode import ChaincodeSupport
from hlf.devnet.channel import Channel
from hlf.devnet.deliver import DeliverService
from hlf.devnet.deployment import Deployment
from hlf.devnet.endorser import Endorser, EndorserService
from hlf.devnet.gateway import GatewayService
from hlf.devnet.identity import Organization
from hlf.devnet.initial_chaincodes import ConfiguredChaincode
from hlf.devnet.lifecycle import LifecycleSCC
from hlf.devnet.packages import ChaincodeStore
from hlf.devnet.syscc import CSCC, QSCC


class Peer:
    """An organisation's peer on the channel.

    Args:
        organization: The organisation that runs the peer.
        address: ``host:port`` of its endpoint.
        channel: The channel.
        configured: The chaincodes that devnet's configuration defines, by name.
        packages: Folder of the packages that the organisation installs; None keeps them in memory.
        signatures: The signature cache that all components share.
        execute_timeout: Seconds that a chaincode process may take.
        inside: Function that returns an in-process chaincode, given the ``module:name`` of its factory.
    """

    def __init__(
        self,
        organization: Organization,
        address: str,
        channel: Channel,
        configured: Mapping[str, ConfiguredChaincode],
        packages: Path | None,
        signatures: SignatureCache,
        execute_timeout: float,
        inside: Callable[[str], Chaincode],
    ) -> None:
        self.msp_id = organization.msp_id
        self.address = address
        self._channel = channel
        self._acl = ACL(channel.config, self.msp_id, signatures)
        self.deployment = Deployment(
            self.msp_id, channel.ledger, channel.definitions, configured, ChaincodeStore(packages)
        )
        builtins = (
            QSCC(channel.ledger, self._acl, lambda: channel.height(self.msp_id)),
            CSCC(channel.ledger, channel.config, self._acl),
            LifecycleSCC(self.deployment, channel.config.organizations, self._acl),
        )
        self.support = ChaincodeSupport(
            self.deployment.endorsement_info,
            {each.name: each for each in builtins},
            inside=inside,
            execute_timeout=execute_timeout,
        )
        self.endorser = Endorser(
            msp_id=self.msp_id,
            address=address,
            signer=organization.node,
            ledger=channel.ledger,
            config=channel.config,
            signatures=signatures,
            acl=self._acl,
            support=self.support,
            endorsement_info=self.deployment.endorsement_info,
            faults=channel.faults,
        )

    def add_services(self, server: grpc.aio.Server, peers: Mapping[str, Peer], *, once: bool) -> None:
        """Register the peer's Gateway, Endorser and Deliver services with its gRPC server.

        Args:
            server: The gRPC server of this peer's organisation.
            peers: Every organisation's peer by MSP id. The gateway calls these objects directly, without gRPC.
            once: Whether only the first endorser of a proposal runs the chaincode, and the others sign its result.
        """
        gateway = GatewayService(
            msp_id=self.msp_id,
            channel=self._channel,
            endorsers={msp_id: peer.endorser for msp_id, peer in peers.items()},
            acl=self._acl,
            can_run=lambda msp_id, definition: peers[msp_id].deployment.can_run(definition),
            is_in_process=self.deployment.is_in_process,
            once=once,
            faults=self._channel.faults,
        )
        gateway_pb2_grpc.add_GatewayServicer_to_server(gateway, server)
        peer_pb2_grpc.add_EndorserServicer_to_server(EndorserService(self.endorser), server)
        deliver = DeliverService(self._channel, self.msp_id, self._acl.check)
        events_pb2_grpc.add_DeliverServicer_to_server(deliver, server)
