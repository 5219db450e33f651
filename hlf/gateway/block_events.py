"""Requests for streams of committed blocks, full or filtered, from a peer's Deliver service."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator
from typing import Any

import grpc
from fabric_protos.common import common_pb2
from fabric_protos.orderer import ab_pb2

from hlf import protoutil
from hlf.gateway.client import GatewayClient, Stream
from hlf.gateway.errors import BlockMissing, EventsError
from hlf.gateway.event_stream import EventStream
from hlf.gateway.signable import Signable, Signer

# The Deliver service uses HTTP status codes. Only this one is transient.
_GRPC_CODES = {common_pb2.SERVICE_UNAVAILABLE: grpc.StatusCode.UNAVAILABLE}


class _DeliverRequest(Signable):
    """A signable request for the blocks from a start position onwards."""

    def __init__(self, client: GatewayClient, signer: Signer, envelope: common_pb2.Envelope) -> None:
        super().__init__(signer)
        self._client = client
        self._envelope = envelope

    def get_bytes(self) -> bytes:
        """Return the request for blocks as serialised protobuf, for example for offline signing."""
        return bytes(self._envelope.SerializeToString())

    def get_events(self) -> EventStream[Any]:
        """Return a stream of blocks. It does not reconnect, because resuming would need a newly signed request.

        Raises:
            EventsError: During iteration, if the peer rejects the request or the connection breaks.
        """
        return EventStream(self._client, self.open, blocks, lambda _: None, resume=False)

    @abstractmethod
    def open(self) -> Stream:
        """Sign the request for blocks if necessary, send it to the peer, and return the gRPC response stream."""

    def _bytes_to_sign(self) -> bytes:
        return bytes(self._envelope.payload)

    def _attached_signature(self) -> bytes:
        return bytes(self._envelope.signature)

    def _attach_signature(self, signature: bytes) -> None:
        self._envelope.signature = signature


class BlockEventsRequest(_DeliverRequest):
    """A request for full blocks (`common.Block`)."""

    def open(self) -> Stream:
        """Sign the request if necessary, send it to the peer, and return the gRPC stream of full blocks."""
        self._sign_if_unsigned()
        return self._client.deliver(self._envelope)


class FilteredBlockEventsRequest(_DeliverRequest):
    """A request for filtered blocks (`protos.FilteredBlock`): transaction ids and codes without contents."""

    def open(self) -> Stream:
        """Sign the request if necessary, send it to the peer, and return the gRPC stream of filtered blocks."""
        self._sign_if_unsigned()
        return self._client.deliver_filtered(self._envelope)


def block_events_envelope(channel_name: str, signer: Signer, start: ab_pb2.SeekPosition) -> common_pb2.Envelope:
    """Return an unsigned request for all blocks from `start` onwards, with no end."""
    seek = ab_pb2.SeekInfo(start=start, stop=protoutil.seek_specified(protoutil.MAX_BLOCK))
    header = common_pb2.Header(
        channel_header=protoutil.channel_header(
            common_pb2.DELIVER_SEEK_INFO, channel_name, tls_cert_hash=signer.tls_certificate_hash
        ).SerializeToString(),
        signature_header=protoutil.signature_header(signer.creator).SerializeToString(),
    )
    payload = common_pb2.Payload(header=header, data=seek.SerializeToString())
    return common_pb2.Envelope(payload=payload.SerializeToString())


def blocks(response: Any) -> Iterator[Any]:
    """Yield the full or filtered block in one response from a peer's Deliver service.

    Raises:
        BlockMissing: The response holds the status NOT_FOUND, because the peer has no such block.
        EventsError: The response holds any other status instead of a block.
    """
    kind = response.WhichOneof("Type")
    if kind == "status" and response.status == common_pb2.NOT_FOUND:
        raise BlockMissing("the peer does not have the block to begin with")
    if kind == "status":
        raise EventsError(
            f"the peer ended the stream: {common_pb2.Status.Name(response.status)}",
            grpc_code=_GRPC_CODES.get(response.status, grpc.StatusCode.UNKNOWN),
        )
    if kind is not None:
        yield getattr(response, kind)
