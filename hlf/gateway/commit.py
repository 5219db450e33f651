"""A submitted transaction's commit status, and the request that waits for it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from fabric_protos.gateway import gateway_pb2
from fabric_protos.peer import transaction_pb2

from hlf.gateway.client import GatewayClient
from hlf.gateway.errors import CommitStatusError
from hlf.gateway.signable import Signable, Signer

if TYPE_CHECKING:
    from hlf.gateway.transaction import Transaction


@dataclass(frozen=True)
class Status:
    """A committed transaction's validation code and block number.

    Attributes:
        code: Fabric's TxValidationCode; 0 is valid.
        block_number: The block that holds it, valid or not.
    """

    transaction_id: str
    code: int
    block_number: int

    @property
    def successful(self) -> bool:
        """Whether the transaction was committed as valid."""
        return bool(self.code == transaction_pb2.VALID)

    @property
    def name(self) -> str:
        """Fabric's name for the transaction's validation code, such as MVCC_READ_CONFLICT."""
        value = transaction_pb2.TxValidationCode.DESCRIPTOR.values_by_number.get(self.code)
        return str(self.code) if value is None else str(value.name)


class Commit(Signable):
    """A handle on a submitted transaction, whose commit status can be requested repeatedly."""

    def __init__(self, client: GatewayClient, signer: Signer, request: gateway_pb2.SignedCommitStatusRequest) -> None:
        super().__init__(signer)
        self._client = client
        self._request = request
        self.transaction_id: str = gateway_pb2.CommitStatusRequest.FromString(request.request).transaction_id

    def get_bytes(self) -> bytes:
        """Return the commit status request as serialised protobuf, for example for offline signing."""
        return bytes(self._request.SerializeToString())

    def status(self, *, timeout: float | None = None) -> Status:
        """Wait until the transaction is committed and return its status, whether it is valid or not.

        Args:
            timeout: Seconds to wait. None uses the gateway's `commit_status` timeout.

        Raises:
            CommitStatusError: The status could not be obtained. Retry with the error's `commit`.
        """
        self._sign_if_unsigned()
        try:
            response = self._client.commit_status(self._request, self.transaction_id, timeout)
        except CommitStatusError as error:
            error.commit = self
            raise
        return Status(self.transaction_id, response.result, response.block_number)

    def _bytes_to_sign(self) -> bytes:
        return bytes(self._request.request)

    def _attached_signature(self) -> bytes:
        return bytes(self._request.signature)

    def _attach_signature(self, signature: bytes) -> None:
        self._request.signature = signature

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.transaction_id})"


class SubmittedTransaction(Commit):
    """A transaction that the orderer has accepted, with its chaincode result and a way to wait for its commit.

    The result holds only if `status()` shows that the transaction was committed as valid.
    """

    def __init__(
        self,
        client: GatewayClient,
        signer: Signer,
        request: gateway_pb2.SignedCommitStatusRequest,
        transaction: Transaction,
    ) -> None:
        super().__init__(client, signer, request)
        self.transaction = transaction

    @property
    def result(self) -> bytes:
        """The value that the chaincode function returned when the transaction was endorsed."""
        return self.transaction.result


def commit_status_request(
    channel_name: str, transaction_id: str, creator: bytes
) -> gateway_pb2.SignedCommitStatusRequest:
    """Return an unsigned request for a transaction's commit status."""
    request = gateway_pb2.CommitStatusRequest(channel_id=channel_name, transaction_id=transaction_id, identity=creator)
    return gateway_pb2.SignedCommitStatusRequest(request=request.SerializeToString())
