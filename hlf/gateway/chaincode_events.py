"""Chaincode events from valid, committed transactions, and requests for streams of them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from fabric_protos.gateway import gateway_pb2
from fabric_protos.orderer import ab_pb2

from hlf.gateway.client import GatewayClient, Stream
from hlf.gateway.event_stream import EventStream
from hlf.gateway.signable import Signable, Signer


@dataclass(frozen=True)
class ChaincodeEvent:
    """An event emitted by a chaincode. A transaction has at most one."""

    block_number: int
    transaction_id: str
    chaincode_name: str
    event_name: str
    payload: bytes = field(repr=False)


class ChaincodeEventsRequest(Signable):
    """A signable request for a chaincode's events from a start position onwards."""

    def __init__(
        self, client: GatewayClient, signer: Signer, request: gateway_pb2.SignedChaincodeEventsRequest
    ) -> None:
        super().__init__(signer)
        self._client = client
        self._request = request

    def get_bytes(self) -> bytes:
        """Return the request for events as serialised protobuf, for example for offline signing."""
        return bytes(self._request.SerializeToString())

    def get_events(self) -> EventStream[ChaincodeEvent]:
        """Return a stream of events. It does not reconnect, because resuming would need a newly signed request.

        Raises:
            EventsError: During iteration, if the peer rejects the request or the connection breaks.
        """
        return EventStream(self._client, self.open, chaincode_events, lambda _: None, resume=False)

    def open(self) -> Stream:
        """Sign the request if necessary, send it to the peer, and return the gRPC stream of chaincode events."""
        self._sign_if_unsigned()
        return self._client.chaincode_events(self._request)

    def _bytes_to_sign(self) -> bytes:
        return bytes(self._request.request)

    def _attached_signature(self) -> bytes:
        return bytes(self._request.signature)

    def _attach_signature(self, signature: bytes) -> None:
        self._request.signature = signature


def chaincode_events_request(
    channel_name: str, chaincode_name: str, creator: bytes, start: ab_pb2.SeekPosition, after: str | None
) -> gateway_pb2.SignedChaincodeEventsRequest:
    """Return an unsigned request for events from `start`, skipping all up to and including transaction `after`."""
    request = gateway_pb2.ChaincodeEventsRequest(
        channel_id=channel_name,
        chaincode_id=chaincode_name,
        identity=creator,
        start_position=start,
        after_transaction_id=after or "",
    )
    return gateway_pb2.SignedChaincodeEventsRequest(request=request.SerializeToString())


def chaincode_events(response: Any) -> Iterator[ChaincodeEvent]:
    """Yield a `ChaincodeEvent` for each event in the gateway's response for one block."""
    for event in response.events:
        yield ChaincodeEvent(
            block_number=response.block_number,
            transaction_id=event.tx_id,
            chaincode_name=event.chaincode_id,
            event_name=event.event_name,
            payload=event.payload,
        )
