"""The exceptions of the chaincode shim.

::

    CcaasError
    ├── RefusedError           raised by the chaincode: its message is for the client
    ├── ConfigError            a setting is missing or contradicts another; one sentence for the operator
    ├── PeerError              the peer answered a request with ERROR
    ├── StreamClosedError      the peer's stream is gone, or the peer does not answer any more
    ├── InvalidKeyError        a malformed key, part of a composite key or bookmark
    ├── InvalidArgumentError   an argument that is not UTF-8, a value that Fabric would read as a deletion
    └── NotSupportedError      a part of Fabric's chaincode interface that this adapter leaves out

Chaincode may catch any of them. What it does not catch ends its transaction: `RefusedError`, `InvalidKeyError` and
`InvalidArgumentError` with status 400, the others with status 500. The shim's messages never quote a key, an argument
or a value. Only a `PeerError` may, as it repeats the peer's message, which goes to the client and not to the log. The
text of any exception from outside this package goes to the chaincode's log, and never to the client.
"""


class CcaasError(Exception):
    """Base class of the errors of the chaincode shim. `status` is the response's status code if one is not caught."""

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
    """The chaincode server cannot start, because a setting is missing, unusable or contradicts another."""


class PeerError(CcaasError):
    """The peer answered one of the chaincode's requests, such as a read or write, with an error.

    Attributes:
        request: The type of the failed request, such as ``GET_STATE``.
        detail: The peer's error message, which may contain ledger keys.
    """

    def __init__(self, request: str, detail: str) -> None:
        super().__init__(f"the peer refused {request}: {detail}")
        self.request = request
        self.detail = detail


class StreamClosedError(CcaasError):
    """A chaincode's request got no reply: the peer's stream ended, the wait timed out or the transaction is over."""


class InvalidKeyError(CcaasError, ValueError):
    """A world state key, a part of a composite key or a pagination bookmark is not valid."""

    status = 400


class InvalidArgumentError(CcaasError, ValueError):
    """A value that the client or the chaincode supplied is unusable, such as an argument that is not UTF-8."""

    status = 400


class NotSupportedError(CcaasError):
    """The chaincode called a method of Fabric's chaincode stub that this shim does not implement."""
