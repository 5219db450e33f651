"""Ask a channel's orderers directly how many blocks they have."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import grpc
from fabric_protos.common import common_pb2
from fabric_protos.orderer import ab_pb2, ab_pb2_grpc

from hlf import protoutil
from hlf.gateway.connection import client_certificate_hash, open_channel
from hlf.identity import SigningIdentity
from hlf.profile import ConnectionProfile, Endpoint

_TIMEOUT_S = 5.0


def ordered_height(profile: ConnectionProfile) -> int | None:
    """Return the most blocks that one of the profile's orderers has of its channel; None if none answers."""
    return max(orderer_heights(profile).values(), default=None)


def orderer_heights(profile: ConnectionProfile) -> dict[str, int]:
    """Return how many blocks of its channel each of the profile's orderers has, by name, if it answers."""
    with closing(OrdererConnections()) as connections:
        return connections.heights(profile)


class OrdererConnections:
    """Connections to orderers that stay open while they work, for a caller that asks often. Not thread-safe."""

    def __init__(self) -> None:
        self._open: dict[Endpoint, grpc.Channel] = {}

    def heights(self, profile: ConnectionProfile) -> dict[str, int]:
        """Return what `orderer_heights` does."""
        ask = partial(self._height, profile.identity, profile.participant.channel)
        for orderer in set(profile.orderers) - self._open.keys():
            self._open[orderer] = open_channel(orderer)
        with ThreadPoolExecutor(len(profile.orderers) or 1, "orderer") as pool:
            answers = zip(profile.orderers, pool.map(ask, profile.orderers), strict=True)
            heights = {orderer: height for orderer, height in answers if height is not None}
        for orderer in self._open.keys() - heights.keys():  # A new connection does not wait for gRPC's backoff.
            self._open.pop(orderer).close()
        return {orderer.name: height for orderer, height in heights.items()}

    def close(self) -> None:
        """Close all connections."""
        while self._open:
            self._open.popitem()[1].close()

    def _height(self, identity: SigningIdentity, channel: str, orderer: Endpoint) -> int | None:
        newest = protoutil.seek_newest()
        seek = ab_pb2.SeekInfo(start=newest, stop=newest, content_type=ab_pb2.SeekInfo.HEADER_WITH_SIG)
        request = protoutil.create_signed_envelope(
            common_pb2.DELIVER_SEEK_INFO, channel, identity, seek, tls_cert_hash=client_certificate_hash(orderer)
        )
        stub = ab_pb2_grpc.AtomicBroadcastStub(self._open[orderer])
        try:
            answers = list(stub.Deliver(iter([request]), timeout=_TIMEOUT_S))
        except grpc.RpcError:
            return None
        # An orderer that has no leader, or rejects the request, sends only a status.
        return next((each.block.header.number + 1 for each in answers if each.HasField("block")), None)
