"""`Transaction`: an endorsed transaction that is ready to be submitted to the orderer."""

from __future__ import annotations

from fabric_protos.gateway import gateway_pb2
from fabric_protos.msp import identities_pb2

from hlf import protoutil
from hlf.gateway.client import GatewayClient
from hlf.gateway.commit import SubmittedTransaction, commit_status_request
from hlf.gateway.errors import SubmitError
from hlf.gateway.signable import Signable, Signer


class Transaction(Signable):
    """An endorsed transaction. Submitting it twice is harmless, because only the first copy of an id can be valid."""

    def __init__(self, client: GatewayClient, signer: Signer, prepared: gateway_pb2.PreparedTransaction) -> None:
        super().__init__(signer)
        self._client = client
        self._prepared = prepared
        envelope = protoutil.unpack_envelope(prepared.envelope)
        action = protoutil.unpack_transaction(envelope.payload.data)
        self._channel_name = envelope.channel_header.channel_id
        self.result: bytes = action.chaincode_action.response.payload
        self._endorsements = action.action_payload.action.endorsements

    @property
    def endorsing_organizations(self) -> tuple[str, ...]:
        """The MSP IDs of the peers that have endorsed the transaction."""
        endorsers = (identities_pb2.SerializedIdentity.FromString(each.endorser) for each in self._endorsements)
        return tuple(dict.fromkeys(endorser.mspid for endorser in endorsers))

    @property
    def transaction_id(self) -> str:
        """The transaction's ID, which is the same as that of its proposal."""
        return str(self._prepared.transaction_id)

    def get_bytes(self) -> bytes:
        """Return the endorsed transaction as serialised protobuf, for example for offline signing."""
        return bytes(self._prepared.SerializeToString())

    def submit(self, *, timeout: float | None = None) -> SubmittedTransaction:
        """Send the transaction to the orderer. Acceptance does not mean that it will be valid: check its status.

        Raises:
            SubmitError: The orderer may or may not have received it. Submit the error's `transaction` again.
        """
        self._sign_if_unsigned()
        request = gateway_pb2.SubmitRequest(
            transaction_id=self.transaction_id,
            channel_id=self._channel_name,
            prepared_transaction=self._prepared.envelope,
        )
        try:
            self._client.submit(request, timeout)
        except SubmitError as error:
            error.transaction = self
            raise
        status_request = commit_status_request(self._channel_name, self.transaction_id, self._signer.creator)
        return SubmittedTransaction(self._client, self._signer, status_request, self)

    def _bytes_to_sign(self) -> bytes:
        return bytes(self._prepared.envelope.payload)

    def _attached_signature(self) -> bytes:
        return bytes(self._prepared.envelope.signature)

    def _attach_signature(self, signature: bytes) -> None:
        self._prepared.envelope.signature = signature

    def __repr__(self) -> str:
        return f"Transaction({self.transaction_id})"
