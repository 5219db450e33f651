"""Errors of the Gateway client, with one class for each step of a transaction, such as endorsing or submitting.

Each needs a different response.

GatewayError
├── EvaluateError        a query was not answered
├── EndorseError         not endorsed; nothing was sent to the orderer
├── SubmitError          may not have reached the orderer: submit the same transaction again
├── CommitStatusError    sent; whether it was committed is unknown: ask again with the same id
├── CommitError          committed as invalid: read the ledger and decide again
└── EventsError          a stream of events ended
    └── BlockMissing     the peer does not have the stream's start block
NotSignedError           no signature was given and the gateway has no signer
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import grpc

from hlf.errors import FabricError

if TYPE_CHECKING:
    from hlf.gateway.commit import Commit, Status
    from hlf.gateway.transaction import Transaction


_EXPIRED = "FL-IDENTITY-EXPIRED"
"""Your identity's certificate has expired."""
_REFUSED = "FL-IDENTITY-REFUSED"
"""A peer or an orderer does not accept your identity on this channel."""
_WRONG_TIME = "FL-CLOCK"
"""This machine and a peer or an orderer disagree about the time."""

# Code and remedy by the text with which peers and orderers reject the caller's certificate or signature.
_IDENTITY_ERRORS = {
    "client identity expired": (
        _EXPIRED,
        "Enrol the identity again, put the new MSP folder in the old one's place and start again: nothing is lost.",
    ),
    "creator org unknown": (
        _REFUSED,
        "The channel's members do not know this organisation. Either they have not admitted it yet, or they have "
        "dismissed it.",
    ),
    "access denied: channel [": (
        _REFUSED,
        "Use a client certificate that the organisation's own CA issued, under the organisation's own MSP id, and "
        "that is not revoked.",
    ),
}

_POLICY_FAILURE_REMEDY = (
    "It changed nothing. This can happen while members join or leave the channel: run it again. "
    "If it continues, an organisation that the chaincode's policy needs does not endorse."
)
_NOT_LOCAL = "FAILED_PRECONDITION: no endorsers found in the gateway's organization"
_DEPLOY_REMEDY = (
    "No peer of your organisation runs this chaincode on this channel. Check both names, and that your organisation "
    "has installed and approved the committed definition."
)
_CHAINCODE_RESPONSE = "chaincode response"  # the gateway's prefix for a chaincode's own error
_TLS_REMEDY = (
    "Check that the profile's tlsCACerts are the roots of that server, and that its certificate names the host: "
    "`grpcOptions.ssl-target-name-override` gives another name."
)
_CLOCK = (_WRONG_TIME, "Synchronise the clocks of this machine and of the peers with NTP, then start again.")
# TLS and clock problems that persist until an operator fixes them: code, remedy and explanation by error text.
_MISCONFIGURED = {
    "Hostname Verification Check failed": (
        "FL-GATEWAY-TLS",
        _TLS_REMEDY,
        "the server's TLS certificate is for another host name",
    ),
    "certificate has expired": (
        "FL-GATEWAY-TLS",
        "Ask the server's operator to renew its certificate.",
        "the server's TLS certificate has expired",
    ),
    "certificate is not yet valid": (*_CLOCK, "the server's TLS certificate is not valid yet: a clock is off"),
    "CERTIFICATE_VERIFY_FAILED": ("FL-GATEWAY-TLS", _TLS_REMEDY, "the server's TLS certificate is not accepted"),
    "WRONG_VERSION_NUMBER": (
        "FL-GATEWAY-TLS",
        "Write grpc:// instead of grpcs:// for this server, or leave CORE_PEER_TLS_ENABLED out.",
        "the server does not speak TLS",
    ),
    "due to incorrect timestamp": (*_CLOCK, "the peer's clock and this machine's are too far apart"),
}
# A restarting server closes connections briefly; one that expects a different protocol always does.
_CLOSED = ("Socket closed", "TSI_DATA_CORRUPTED", "CERTIFICATE_REQUIRED")
_SOCKET_CLOSED_REMEDY = (
    "If this lasts, the server wants TLS (grpcs:// in the profile, CORE_PEER_TLS_ENABLED) or a client certificate "
    "(client.tlsCerts.client in the profile; without a profile, CORE_PEER_TLS_CLIENTCERT_FILE)."
)


@dataclass(frozen=True)
class ErrorDetail:
    """The error message from one peer or orderer."""

    address: str
    msp_id: str
    message: str

    def __str__(self) -> str:
        return f"{self.msp_id} at {self.address}: {self.message}"


class GatewayError(FabricError):
    """A call to the gateway failed.

    Attributes:
        transaction_id: The transaction that the call was about; empty for a stream of events.
        grpc_code: The gRPC status code, if the failure had one.
        details: The error message from each peer or orderer that the gateway contacted.
        misconfigured: Whether a certificate, a host name or a clock is wrong, so that retrying will not help.
    """

    code = "FL-GATEWAY"
    remedy = "See what each peer said, and whether it runs."

    def __init__(
        self,
        message: str,
        *,
        transaction_id: str = "",
        grpc_code: grpc.StatusCode | None = None,
        details: tuple[ErrorDetail, ...] = (),
        remedy: str | None = None,
    ) -> None:
        detail_text = "".join(f"; {detail}" for detail in details)
        transaction_text = f" (transaction {transaction_id})" if transaction_id else ""
        # Ignore a chaincode's own error, which may use the same words with a different meaning.
        network_text = " ".join(
            text for text in (message, *(each.message for each in details)) if _CHAINCODE_RESPONSE not in text
        )
        problem = next((meaning for text, meaning in _MISCONFIGURED.items() if text in network_text), None)
        closed = "failed to connect" in network_text and any(text in network_text for text in _CLOSED)
        full_message = (
            f"{problem[2]}: {message}{detail_text}{transaction_text}"
            if problem
            else f"{message}{detail_text}{transaction_text}"
        )
        remedy = _DEPLOY_REMEDY if message.startswith(_NOT_LOCAL) else remedy
        # The code and remedy are those of a rejected identity, or else of a TLS or clock problem, or else the usual.
        known = problem[:2] if problem else (None, _SOCKET_CLOSED_REMEDY if closed else remedy)
        code, remedy = next((meaning for text, meaning in _IDENTITY_ERRORS.items() if text in full_message), known)
        super().__init__(full_message, code=code, remedy=remedy)
        self.misconfigured = problem is not None
        self.transaction_id = transaction_id
        self.grpc_code = grpc_code
        self.details = details

    @property
    def refuses_caller(self) -> bool:
        """Whether the call failed because the client's certificate was rejected, so that repeating it cannot help."""
        return self.code.startswith("FL-IDENTITY-")

    @property
    def refuses_organisation(self) -> bool:
        """Whether the channel's peers do not recognise the caller's organisation as a member."""
        return "creator org unknown" in self.message

    @property
    def lacks_local_chaincode(self) -> bool:
        """Whether a query failed because the chaincode is not available on any peer of the client's own organisation.

        This applies only to queries that other organisations' peers were not allowed to answer.
        """
        return self.message.startswith(_NOT_LOCAL)


class EvaluateError(GatewayError):
    """A query was not answered."""

    code = "FL-GATEWAY-EVALUATE"


class EndorseError(GatewayError):
    """The proposal was not endorsed; nothing was sent to the orderer."""

    code = "FL-GATEWAY-ENDORSE"


class SubmitError(GatewayError):
    """The transaction may or may not have reached the orderer.

    Attributes:
        transaction: The transaction, to be submitted again unchanged. Of two copies with one id, only the first can be
            valid.
    """

    code = "FL-GATEWAY-SUBMIT"
    remedy = "Submit the same transaction again, never a new one; then ask for its commit status."
    transaction: Transaction | None = None


class CommitStatusError(GatewayError):
    """The transaction was sent; whether it was committed is unknown.

    Attributes:
        commit: The `Commit` with which to request the status again.
    """

    code = "FL-GATEWAY-COMMIT-STATUS"
    remedy = "Ask for the commit status again with the same transaction id; do not submit it again."
    commit: Commit | None = None


class CommitError(GatewayError):
    """The transaction is in the ledger and was found invalid: it changed nothing.

    Attributes:
        status: Validation code, its name, and the block that holds the transaction.
    """

    code = "FL-GATEWAY-COMMIT"
    remedy = "It changed nothing: read the ledger again and decide again."

    def __init__(self, status: Status) -> None:
        super().__init__(
            f"invalidated in block {status.block_number}: {status.name} ({status.code})",
            transaction_id=status.transaction_id,
            remedy=_POLICY_FAILURE_REMEDY if status.name == "ENDORSEMENT_POLICY_FAILURE" else None,
        )
        self.status = status


class EventsError(GatewayError):
    """A stream of events ended and cannot be resumed."""

    code = "FL-GATEWAY-EVENTS"
    remedy = "Open the stream again from the last checkpoint."


class BlockMissing(EventsError):  # noqa: N818 -- what it is
    """The peer does not have the block from which a stream was to start."""

    code = "FL-GATEWAY-BLOCK"
    remedy = (
        "A peer that joined the channel by a snapshot has no earlier blocks. In connection.json, name a peer that has "
        "them all first among your organisation's peers."
    )


class NotSignedError(FabricError):
    """A request has no signature, and the gateway has no private key or `sign` function."""

    code = "FL-GATEWAY-NOT-SIGNED"
    remedy = "Give the gateway a signing identity or a `sign` function, or sign get_digest() yourself."
