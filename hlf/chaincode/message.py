"""The `ChaincodeMessage` protobuf type, and the size limits of the chaincode protocol."""

from typing import Any

from fabric_protos.peer import chaincode_shim_pb2

Message = Any  # protos.ChaincodeMessage; the bindings ship without types
ChaincodeMessage = chaincode_shim_pb2.ChaincodeMessage

MAX_MESSAGE_BYTES = 100 * 1024 * 1024  # the limit of Fabric's own chaincode streams, both ways
MAX_PAYLOAD_BYTES = MAX_MESSAGE_BYTES - 64 * 1024  # leaves room for the message's other fields


def type_name(message_type: int) -> str:
    """Return the name of a message type, or its number if it is unknown."""
    known = message_type in ChaincodeMessage.Type.values()
    name: str = ChaincodeMessage.Type.Name(message_type) if known else str(message_type)
    return name
