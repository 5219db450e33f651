"""Ask a channel's orderers directly how many blocks they have."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial

import grpc
from fabric_protos.common import common_pb2
from fabric_protos.orderer import ab_pb2, ab_pb2_grpc

from hlf import protoutil
from hlf.gateway.connection import client_certificate_hash, open_channel
from hlf.identity import SigningIdentity
from hlf.profile import ConnectionProfile, Endpoint

_TIMEOUT_S = 5.0
_WAIT_S = 120.0  # A request for the next block then ends, in case its connection has silently failed.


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
        self._awaited: dict[Endpoint, _AwaitedBlock] = {}

    def heights(self, profile: ConnectionProfile, expected: int = 0) -> dict[str, int]:
        """Return what `orderer_heights` does.

        Fabric 2.5 answers each question with a whole block. So while all answers are the `expected` height, one request
        for the next block stays open at each orderer. All are asked again as soon as one of these has ended.
        """
        request = partial(self._request, profile.identity, profile.participant.channel)
        if any(block.number != expected or block.has_ended for block in self._awaited.values()):
            self._stop_waiting()
        for orderer in set(profile.orderers) - self._open.keys():
            self._open[orderer] = open_channel(orderer)
        with ThreadPoolExecutor(len(profile.orderers) or 1, "orderer") as pool:
            answers = zip(profile.orderers, pool.map(partial(self._height, request), profile.orderers), strict=True)
            heights = {orderer: height for orderer, height in answers if height is not None}
        for orderer in self._open.keys() - heights.keys():  # A new connection does not wait for gRPC's backoff.
            self._open.pop(orderer).close()
        if set(heights.values()) == {expected}:
            for orderer in heights.keys() - self._awaited.keys():
                call = request(orderer, protoutil.seek_specified(expected), _WAIT_S)
                self._awaited[orderer] = _AwaitedBlock(expected, call)
        else:
            self._stop_waiting()
        return {orderer.name: height for orderer, height in heights.items()}

    def close(self) -> None:
        """Close all connections."""
        self._stop_waiting()
        while self._open:
            self._open.popitem()[1].close()

    def _stop_waiting(self) -> None:
        while self._awaited:
            self._awaited.popitem()[1].cancel()

    def _height(self, request: Callable[..., grpc.Call], orderer: Endpoint) -> int | None:
        if orderer in self._awaited:
            return self._awaited[orderer].number
        try:
            answers = list(request(orderer, protoutil.seek_newest(), _TIMEOUT_S))
        except grpc.RpcError:
            return None
        # An orderer that has no leader, or rejects the request, sends only a status.
        return next((each.block.header.number + 1 for each in answers if each.HasField("block")), None)

    def _request(
        self, identity: SigningIdentity, channel: str, orderer: Endpoint, position: ab_pb2.SeekPosition, timeout: float
    ) -> grpc.Call:
        """Request the header of one block, and return the stream of answers."""
        seek = ab_pb2.SeekInfo(start=position, stop=position, content_type=ab_pb2.SeekInfo.HEADER_WITH_SIG)
        request = protoutil.create_signed_envelope(
            common_pb2.DELIVER_SEEK_INFO, channel, identity, seek, tls_cert_hash=client_certificate_hash(orderer)
        )
        return ab_pb2_grpc.AtomicBroadcastStub(self._open[orderer]).Deliver(iter([request]), timeout=timeout)


class _AwaitedBlock:
    """An open request for a block that does not exist yet. It ends with that block, or with any failure."""

    def __init__(self, number: int, call: grpc.Call) -> None:
        self.number = number
        self._call = call
        self._reader = threading.Thread(target=self._read, name="orderer", daemon=True)
        self._reader.start()

    @property
    def has_ended(self) -> bool:
        """Whether the orderer has answered, or the request has failed."""
        return not self._reader.is_alive()

    def cancel(self) -> None:
        """End the request."""
        self._call.cancel()

    def _read(self) -> None:
        with suppress(grpc.RpcError):
            list(self._call)
