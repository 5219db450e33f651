"""Who made a transaction: the certificate under whose signature it was ordered, from the transaction itself."""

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
    """Who signed a transaction.

    Attributes:
        subject: Of the certificate, as RFC 4514 writes it.
        certificate: PEM.
    """

    msp_id: str
    subject: str
    certificate: str


@dataclass(frozen=True)
class SignedCall:
    """What an organisation signed. Its endorsers may have written something else.

    Attributes:
        arguments: The function and its arguments.
    """

    msp_id: str
    arguments: tuple[str, ...]


def creator(network: Network, transaction: str) -> Creator:
    """Return who made a transaction. Its id is a hash over the creator, and the signature is checked.

    That an organisation's root vouches for the certificate is not checked here: the peers did when they validated the
    block, and `audit verify` does so without them.

    Args:
        network: The channel, whose peer is asked.
        transaction: The id.

    Raises:
        EvaluateError: The peer does not answer, or knows no such transaction.
        FabricFLError: What it answers is not this transaction (FL-LEDGER-CREATOR).
    """
    _, identity = _signed(network.contract("qscc").evaluate_locally(*_question(network.name, transaction)), transaction)
    return Creator(identity.msp_id, identity.certificate.subject.rfc4514_string(), identity.certificate_pem.decode())


def signed_call(
    ask: Callable[..., bytes], channel: str, transaction: str, vouch: Callable[[Identity], None] | None = None
) -> SignedCall:
    """Return who signed a valid transaction, and what it called.

    Args:
        ask: Has a peer execute a function of `qscc`.
        channel: The channel's name.
        transaction: The id.
        vouch: Refuses a certificate for which no root of its organisation vouches, as `ChannelRoots.require` does: the
            peer that is asked could show one that it has made itself. Without it every certificate is refused.

    Raises:
        As `creator`.
    """
    envelope, identity = _signed(ask(*_question(channel, transaction)), transaction)
    if vouch is None:
        raise _another(transaction, f"only this peer vouches for the certificate of {identity.msp_id}")
    try:
        vouch(identity)
    except InvalidIdentity as error:
        raise _another(transaction, f"no root of {identity.msp_id} vouches for its certificate") from error
    try:
        called = protoutil.unpack_transaction(envelope.payload.data).spec.input.args
        return SignedCall(identity.msp_id, tuple(argument.decode() for argument in called))
    except (protoutil.MalformedMessage, UnicodeDecodeError) as error:
        raise _another(transaction, str(error)) from error


def _question(channel: str, transaction: str) -> tuple[str, str, str]:
    return "GetTransactionByID", channel, transaction


def _signed(answer: bytes, transaction: str) -> tuple[protoutil.UnpackedEnvelope, Identity]:
    try:
        processed = protoutil.unmarshal(transaction_pb2.ProcessedTransaction, answer)
        envelope = protoutil.unpack_envelope(processed.transactionEnvelope)
        header = envelope.signature_header
        identity = Identity.deserialize(header.creator)
        signed = identity.verify(envelope.envelope.payload, envelope.envelope.signature)
    except (protoutil.MalformedMessage, InvalidIdentity) as error:
        raise _another(transaction, str(error)) from error
    if protoutil.compute_tx_id(header.nonce, header.creator) != transaction:
        raise _another(transaction, "nonce and creator give another id")
    if not signed:
        raise _another(transaction, "its signature is not its creator's")
    if processed.validationCode != transaction_pb2.VALID:
        raise _another(transaction, "it is invalid")
    return envelope, identity


def _another(transaction: str, why: str) -> FabricFLError:
    return FabricFLError(
        f"what the peer answers is not transaction {transaction[:16]}…: {why}",
        code="FL-LEDGER-CREATOR",
        remedy="Ask another organisation's peer; `fabric-fl audit export TASK FILE` and `fabric-fl audit verify FILE` "
        "check the whole chain.",
    )
