"""`Gateway`, the client's entry point: an identity and a connection to a peer of its organisation."""

from __future__ import annotations

import types
from typing import Self

import grpc
from fabric_protos.common import common_pb2
from fabric_protos.gateway import gateway_pb2

from hlf.gateway.block_events import BlockEventsRequest, FilteredBlockEventsRequest
from hlf.gateway.chaincode_events import ChaincodeEventsRequest
from hlf.gateway.client import GatewayClient
from hlf.gateway.commit import Commit
from hlf.gateway.network import Network
from hlf.gateway.proposal import Proposal
from hlf.gateway.signable import Sign, Signer
from hlf.gateway.timeouts import Timeouts
from hlf.gateway.transaction import Transaction
from hlf.identity import Identity, SigningIdentity


class Gateway:
    """A connection to a Fabric network on behalf of one identity.

    The caller owns the gRPC channel and closes it; several gateways may share it. A gateway is thread-safe.

    Args:
        channel: A gRPC connection to a gateway peer of the identity's own organisation.
        identity: The client's identity. It needs no private key if `sign` or offline signing is used.
        sign: Function that signs a SHA-256 digest, for keys that this process must not hold.
        timeouts: The timeouts for queries, endorsement, submission, commit status and resuming event streams.
        tls_client_certificate_hash: SHA-256 of the connection's TLS client certificate (DER), if it has one. Peers that
            require mutual TLS deliver blocks only to requests that include this hash.
    """

    def __init__(
        self,
        channel: grpc.Channel,
        identity: SigningIdentity | Identity,
        *,
        sign: Sign | None = None,
        timeouts: Timeouts | None = None,
        tls_client_certificate_hash: bytes = b"",
    ) -> None:
        if isinstance(identity, SigningIdentity):
            sign, identity = sign or identity.sign_digest, identity.identity
        self._signer = Signer(identity, sign, tls_client_certificate_hash)
        self._client = GatewayClient(channel, timeouts or Timeouts())

    @property
    def identity(self) -> Identity:
        """The MSP ID and certificate with which this gateway's requests are made."""
        return self._signer.identity

    def network(self, channel_name: str) -> Network:
        """Return the `Network` object that gives access to the named channel's contracts and events."""
        return Network(self._client, self._signer, channel_name)

    def new_proposal(self, data: bytes) -> Proposal:
        """Recreate a transaction proposal from the bytes that `Proposal.get_bytes()` returned."""
        return Proposal(self._client, self._signer, gateway_pb2.ProposedTransaction.FromString(data))

    def new_signed_proposal(self, data: bytes, signature: bytes) -> Proposal:
        """Recreate a proposal from its serialised bytes, and attach a signature that was made offline."""
        return self.new_proposal(data).with_signature(signature)

    def new_transaction(self, data: bytes) -> Transaction:
        """Recreate an endorsed transaction from the bytes that `Transaction.get_bytes()` returned."""
        return Transaction(self._client, self._signer, gateway_pb2.PreparedTransaction.FromString(data))

    def new_signed_transaction(self, data: bytes, signature: bytes) -> Transaction:
        """Recreate an endorsed transaction from its serialised bytes, and attach a signature that was made offline."""
        return self.new_transaction(data).with_signature(signature)

    def new_commit(self, data: bytes) -> Commit:
        """Recreate a commit status request from the bytes that its `get_bytes()` returned."""
        return Commit(self._client, self._signer, gateway_pb2.SignedCommitStatusRequest.FromString(data))

    def new_signed_commit(self, data: bytes, signature: bytes) -> Commit:
        """Recreate a commit status request from its serialised bytes, and attach a signature that was made offline."""
        return self.new_commit(data).with_signature(signature)

    def new_signed_chaincode_events_request(self, data: bytes, signature: bytes) -> ChaincodeEventsRequest:
        """Recreate a request for chaincode events from its bytes, and attach a signature that was made offline."""
        request = gateway_pb2.SignedChaincodeEventsRequest.FromString(data)
        return ChaincodeEventsRequest(self._client, self._signer, request).with_signature(signature)

    def new_signed_block_events_request(self, data: bytes, signature: bytes) -> BlockEventsRequest:
        """Recreate a request for blocks from its bytes, and attach a signature that was made offline."""
        request = common_pb2.Envelope.FromString(data)
        return BlockEventsRequest(self._client, self._signer, request).with_signature(signature)

    def new_signed_filtered_block_events_request(self, data: bytes, signature: bytes) -> FilteredBlockEventsRequest:
        """Recreate a request for filtered blocks from its bytes, and attach a signature that was made offline."""
        request = common_pb2.Envelope.FromString(data)
        return FilteredBlockEventsRequest(self._client, self._signer, request).with_signature(signature)

    def close(self) -> None:
        """Close all of this gateway's event streams. The gRPC channel stays open, and its creator must close it."""
        self._client.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: types.TracebackType | None,
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"Gateway({self._signer.identity.msp_id!r})"
