"""`Proposal`: a signable request to execute a chaincode function, for evaluation or endorsement."""

from __future__ import annotations

from collections.abc import Sequence

from fabric_protos.gateway import gateway_pb2

from hlf import protoutil
from hlf.gateway.client import GatewayClient
from hlf.gateway.signable import Signable, Signer
from hlf.gateway.transaction import Transaction


class Proposal(Signable):
    """A transaction proposal, which can be evaluated as a query or endorsed to obtain a `Transaction`."""

    def __init__(self, client: GatewayClient, signer: Signer, proposed: gateway_pb2.ProposedTransaction) -> None:
        super().__init__(signer)
        self._client = client
        self._proposed = proposed
        self._channel_name = protoutil.unpack_proposal(proposed.proposal.proposal_bytes).channel_id

    @property
    def transaction_id(self) -> str:
        """The ID of the transaction that this proposal starts."""
        return str(self._proposed.transaction_id)

    def get_bytes(self) -> bytes:
        """Return the proposal as serialised protobuf, for example for offline signing."""
        return bytes(self._proposed.SerializeToString())

    def evaluate(self, *, timeout: float | None = None) -> bytes:
        """Run the proposed chaincode call as a query on one peer, and return its result without changing the ledger.

        Raises:
            EvaluateError: No peer answered, or the chaincode returned an error.
        """
        self._sign_if_unsigned()
        request = gateway_pb2.EvaluateRequest(
            transaction_id=self.transaction_id,
            channel_id=self._channel_name,
            proposed_transaction=self._proposed.proposal,
            target_organizations=self._proposed.endorsing_organizations,
        )
        return bytes(self._client.evaluate(request, timeout).result.payload)

    def endorse(self, *, timeout: float | None = None, organizations: Sequence[str] = ()) -> Transaction:
        """Collect the endorsements that the chaincode's policy requires, and return the transaction to submit.

        Args:
            timeout: Seconds to wait; by default the gateway's.
            organizations: MSP ids of the endorsers to ask in this call, in place of the proposal's own choice.

        Raises:
            EndorseError: Too few organisations endorsed, their results differ, or the chaincode returned an error.
        """
        self._sign_if_unsigned()
        request = gateway_pb2.EndorseRequest(
            transaction_id=self.transaction_id,
            channel_id=self._channel_name,
            proposed_transaction=self._proposed.proposal,
            endorsing_organizations=organizations or self._proposed.endorsing_organizations,
        )
        response = self._client.endorse(request, timeout)
        prepared = gateway_pb2.PreparedTransaction(
            transaction_id=self.transaction_id, envelope=response.prepared_transaction
        )
        return Transaction(self._client, self._signer, prepared)

    def _bytes_to_sign(self) -> bytes:
        return bytes(self._proposed.proposal.proposal_bytes)

    def _attached_signature(self) -> bytes:
        return bytes(self._proposed.proposal.signature)

    def _attach_signature(self, signature: bytes) -> None:
        self._proposed.proposal.signature = signature

    def __repr__(self) -> str:
        return f"Proposal({self.transaction_id})"
