"""Verify who signed a transaction, and what it called, from the transaction's envelope on the peer."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from fabric_protos.peer import transaction_pb2

from fabric_fl.errors import FabricFLError
from hlf import protoutil
from hlf.gateway import Network
from hlf.identity import Identity, InvalidIdentity


@dataclass(frozen=True)
class Creator:
    """The identity that signed a transaction.

    Attributes:
        subject: The certificate's subject, in the form of RFC 4514.
        certificate: The certificate, in PEM format.
    """

    msp_id: str
    subject: str
    certificate: str


@dataclass(frozen=True)
class SignedCall:
    """A chaincode call exactly as an organisation signed it, and that organisation's MSP ID.

    The ledger record that the transaction wrote can differ from the call if the endorsers were dishonest.

    Attributes:
        arguments: The function and its arguments.
    """

    msp_id: str
    arguments: tuple[str, ...]


def creator(network: Network, transaction: str) -> Creator:
    """Return a transaction's signer, after verifying its signature and that its ID is derived from that signer.

    The certificate chain is not verified here. The peers did that when they validated the block, and `audit verify`
    does it independently of them.

    Args:
        network: The channel, whose peer is asked.
        transaction: The transaction's ID.

    Raises:
        EvaluateError: The peer does not answer, or knows no such transaction.
        FabricFLError: The peer's response is not this transaction (FL-LEDGER-CREATOR).
    """
    _, identity = _verified_envelope(
        network.contract("qscc").evaluate_locally(*_get_transaction_query(network.name, transaction)), transaction
    )
    return Creator(identity.msp_id, identity.certificate.subject.rfc4514_string(), identity.certificate_pem.decode())


def signed_call(
    ask: Callable[..., bytes],
    channel: str,
    transaction: str,
    check_certificate: Callable[[Identity], None] | None = None,
) -> SignedCall:
    """Fetch a valid transaction from a peer, verify its signature, and return its signer's MSP ID and arguments.

    Args:
        ask: Function that evaluates a `qscc` query on a peer.
        channel: The channel's name.
        transaction: The transaction's ID.
        check_certificate: Function that rejects a certificate not issued under its organisation's roots, such as
            `ChannelRoots.require`. The peer could otherwise forge a certificate, so every certificate is rejected if
            this function is not given.

    Raises:
        The same errors as the function `creator`.
    """
    envelope, identity = _verified_envelope(ask(*_get_transaction_query(channel, transaction)), transaction)
    if check_certificate is None:
        raise _mismatch_error(transaction, f"only this peer vouches for the certificate of {identity.msp_id}")
    try:
        check_certificate(identity)
    except InvalidIdentity as error:
        raise _mismatch_error(transaction, f"no root of {identity.msp_id} vouches for its certificate") from error
    try:
        called = protoutil.unpack_transaction(envelope.payload.data).spec.input.args
        return SignedCall(identity.msp_id, tuple(argument.decode() for argument in called))
    except (protoutil.MalformedMessage, UnicodeDecodeError) as error:
        raise _mismatch_error(transaction, str(error)) from error


def _get_transaction_query(channel: str, transaction: str) -> tuple[str, str, str]:
    return "GetTransactionByID", channel, transaction


def _verified_envelope(answer: bytes, transaction: str) -> tuple[protoutil.UnpackedEnvelope, Identity]:
    """Return the envelope and signer from a peer's `GetTransactionByID` response, after verifying them.

    The transaction ID must follow from the nonce and creator, the signature must match, and the peer must have marked
    the transaction as valid.
    """
    try:
        processed = protoutil.unmarshal(transaction_pb2.ProcessedTransaction, answer)
        envelope = protoutil.unpack_envelope(processed.transactionEnvelope)
        header = envelope.signature_header
        identity = Identity.deserialize(header.creator)
        signed = identity.verify(envelope.envelope.payload, envelope.envelope.signature)
    except (protoutil.MalformedMessage, InvalidIdentity) as error:
        raise _mismatch_error(transaction, str(error)) from error
    if protoutil.compute_tx_id(header.nonce, header.creator) != transaction:
        raise _mismatch_error(transaction, "nonce and creator give another id")
    if not signed:
        raise _mismatch_error(transaction, "its signature is not its creator's")
    if processed.validationCode != transaction_pb2.VALID:
        raise _mismatch_error(transaction, "it is invalid")
    return envelope, identity


def _mismatch_error(transaction: str, why: str) -> FabricFLError:
    return FabricFLError(
        f"what the peer answers is not transaction {transaction[:16]}…: {why}",
        code="FL-LEDGER-CREATOR",
        remedy="Ask another organisation's peer; `fabric-fl audit export TASK FILE` and `fabric-fl audit verify FILE` "
        "check the whole chain.",
    )
