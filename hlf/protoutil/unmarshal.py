"""Parse untrusted protobuf messages, raising `MalformedMessage` with the message type on any failure."""

from __future__ import annotations

from typing import TypeVar

from google.protobuf.message import DecodeError, Message

_Message = TypeVar("_Message", bound=Message)


class MalformedMessage(ValueError):  # noqa: N818
    """A protobuf message cannot be parsed as the expected type, or lacks a required part."""


def unmarshal(message_type: type[_Message], data: bytes) -> _Message:
    """Parse bytes as a protobuf message of the given class.

    Raises:
        MalformedMessage: The bytes are not a ``message_type``.
    """
    message = message_type()
    try:
        message.ParseFromString(data)
    except DecodeError as error:
        raise MalformedMessage(f"error unmarshalling {message_type.DESCRIPTOR.name}: {error}") from error
    return message
