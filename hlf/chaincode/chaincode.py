"""The `Chaincode` interface, and the execution of one transaction, including its error handling."""

import logging
import traceback
from typing import Protocol

from hlf.chaincode.errors import CcaasError, InvalidArgumentError, PeerError
from hlf.chaincode.features import PeerFeatures
from hlf.chaincode.message import MAX_PAYLOAD_BYTES, Message, type_name
from hlf.chaincode.response import Response
from hlf.chaincode.stub import Stub
from hlf.chaincode.transaction import Transaction

logger = logging.getLogger(__name__)

_SECRET_BYTES = 4  # Shorter arguments are not redacted, because they would match ordinary text.


class Chaincode(Protocol):
    """The interface that a chaincode implements."""

    def invoke(self, stub: Stub) -> Response:
        """Run the chaincode function that the transaction's arguments name, and return its response.

        Called from several threads at once. It must depend on nothing but the stub, or peers will not agree.
        """
        ...


def execute(chaincode: Chaincode, transaction: Transaction, message: Message, features: PeerFeatures) -> None:
    """Run one chaincode transaction, and send the peer a COMPLETED message even if the chaincode raises.

    Without that message, the peer would wait for 30 s.
    """
    event = stub = None
    try:
        stub = Stub(transaction, message, features)
        response = chaincode.invoke(stub)
        if not isinstance(response, Response):
            raise CcaasError(f"the chaincode returned {type(response).__name__} instead of a Response")  # noqa: TRY301
        if response.endorsable:
            event = stub.finish()
        serialized = _serialize_within_size_limit(response)
    except BaseException as error:  # noqa: BLE001 - the peer needs an answer even after SystemExit
        event = None
        client_inputs = (*stub.args, *stub.transient.values()) if stub is not None else ()
        serialized = _log_and_build_error_response(error, transaction, message, client_inputs).serialize()
    transaction.complete(serialized, event)


def _serialize_within_size_limit(response: Response) -> bytes:
    serialized = response.serialize()
    if len(serialized) > MAX_PAYLOAD_BYTES:
        raise InvalidArgumentError(f"an answer of {len(serialized)} bytes is larger than a message may be")
    return serialized


def _log_and_build_error_response(
    error: BaseException, transaction: Transaction, message: Message, client_inputs: tuple[bytes, ...]
) -> Response:
    """Log an exception that ended a chaincode's transaction, and return the error response for the client.

    The client gets the message of a `CcaasError`, such as `RefusedError`. The message of any other exception may be
    confidential, so it goes only to the operator's log, with `client_inputs` redacted. The peer's text in a `PeerError`
    goes only to the client.
    """
    if isinstance(error, PeerError):
        why = f"the peer refused {error.request}"
    else:
        why = (
            str(error) if isinstance(error, CcaasError) else _redact(client_inputs, f"{type(error).__name__}: {error}")
        )
    logger.warning("%s %s failed: %s (%s)", type_name(message.type), transaction.tx_id, why, _exception_chain(error))
    if isinstance(error, CcaasError):
        return Response.refusal(str(error), error.status)
    return Response.refusal(f"the chaincode failed on transaction {transaction.tx_id}: see its log", 500)


def _redact(client_inputs: tuple[bytes, ...], text: str) -> str:
    """Redact the client's arguments and transient data from an exception's text, in plain or `repr` form."""
    values = [value.decode(errors="replace") for value in client_inputs if len(value) >= _SECRET_BYTES]
    for value in sorted({*values, *(repr(value)[1:-1] for value in values)}, key=len, reverse=True):
        text = text.replace(value, "…")
    return text


def _exception_chain(error: BaseException) -> str:
    """Describe an exception and its causes by type, file and line number, omitting their messages."""
    trails = []
    cause: BaseException | None = error
    while cause is not None:
        frames = traceback.walk_tb(cause.__traceback__)
        lines = [f"{frame.f_code.co_filename}:{line}" for frame, line in frames]
        trails.append(" > ".join([*lines, type(cause).__name__]))
        cause = cause.__cause__ or (None if cause.__suppress_context__ else cause.__context__)
    return "; after ".join(trails)
