"""The chaincode's response to a transaction: status, message and payload."""

from dataclasses import dataclass

from fabric_protos.peer import proposal_response_pb2

OK = 200
ERROR_THRESHOLD = 400  # from here on no peer endorses, and nothing is written


@dataclass(frozen=True, slots=True)
class Response:
    """A chaincode's response to a transaction: a status code, an error message and the result.

    Attributes:
        status: 200 for success; from 400 a refusal, from 500 a failure. Peers endorse below 400 only.
        message: Why the transaction was rejected or failed.
        payload: The bytes that the chaincode returns to the client.
    """

    status: int = OK
    message: str = ""
    payload: bytes = b""

    @classmethod
    def success(cls, payload: bytes = b"") -> "Response":
        """Return a chaincode response with status 200 and this payload."""
        return cls(payload=payload)

    @classmethod
    def refusal(cls, message: str, status: int = ERROR_THRESHOLD) -> "Response":
        """Return a chaincode error response with this message and status, by default 400."""
        return cls(status=status, message=message)

    @property
    def endorsable(self) -> bool:
        """Whether the status is below 400, so that a peer may endorse the transaction."""
        return self.status < ERROR_THRESHOLD

    def serialize(self) -> bytes:
        """Encode the chaincode response as protobuf bytes."""
        text = self.message.encode(errors="replace").decode()  # a lone surrogate would make the answer fail
        message = proposal_response_pb2.Response(status=self.status, message=text, payload=self.payload)
        serialized: bytes = message.SerializeToString()
        return serialized

    @classmethod
    def parse(cls, serialized: bytes) -> "Response":
        """Decode a chaincode response from protobuf bytes."""
        message = proposal_response_pb2.Response.FromString(serialized)
        return cls(status=message.status, message=message.message, payload=message.payload)
