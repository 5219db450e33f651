"""The exceptions of the chaincode shim.

::

    CcaasError
    ├── RefusedError           raised by the chaincode: its message is for the client
    ├── ConfigError            a setting is missing or contradicts another; one sentence for the operator
    ├── PeerError              the peer answered a request with ERROR
    ├── StreamClosedError      the peer's stream is gone, or the peer does not answer any more
    ├── InvalidKeyError        a key or a composite attribute that Fabric could not keep apart from others
    ├── InvalidArgumentError   an argument that is not UTF-8, a value that Fabric would read as a deletion
    └── NotSupportedError      a part of Fabric's chaincode interface that this adapter leaves out

Chaincode may catch any of them. What it does not catch ends its transaction: `RefusedError`, `InvalidKeyError` and
`InvalidArgumentError` with status 400, the others with status 500. None of our own messages quotes a key, an
argument or a value, save that a `PeerError` repeats to the client, and not to the log, what the peer said. The text
of any exception that is not of this package goes to the chaincode's log, and never to the client.
"""


class CcaasError(Exception):
    """The root of all errors of this package."""

    status = 500


class RefusedError(CcaasError):
    """Raised by a chaincode to reject a transaction: the client gets the message.

    Args:
        message: What the client reads.
        status: The response's status code, 400 or above.
    """

    def __init__(self, message: str, status: int = 400) -> None:
        super().__init__(message)
        self.status = status


class ConfigError(CcaasError):
    pass


class PeerError(CcaasError):
    """The peer refused a request.

    Attributes:
        request: The message type that was refused, as ``GET_STATE``.
        detail: The peer's own words. They may name keys.
    """

    def __init__(self, request: str, detail: str) -> None:
        super().__init__(f"the peer refused {request}: {detail}")
        self.request = request
        self.detail = detail


class StreamClosedError(CcaasError):
    pass


class InvalidKeyError(CcaasError, ValueError):
    status = 400


class InvalidArgumentError(CcaasError, ValueError):
    status = 400


class NotSupportedError(CcaasError):
    pass
