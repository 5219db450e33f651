"""The orderer's checks on a broadcast message: size, certificate expiry, signature and the Writers policy.

Endorsements are not checked here, because peers validate them.

References:
    Fabric, ``orderer/common/broadcast`` and ``orderer/common/msgprocessor``.
"""

from __future__ import annotations

import datetime

from fabric_protos.common import common_pb2

from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.signaturecache import SignatureCache
from hlf.identity import Identity, InvalidIdentity
from hlf.protoutil import MalformedMessage, unmarshal

NO_CONFIG_UPDATES = (
    "devnet's channel takes in new organisations when devnet starts with a longer list; "
    "everything else of a configuration is changed on Hyperledger Fabric"
)


class Rejected(Exception):  # noqa: N818
    """The orderer rejects a submitted transaction.

    Attributes:
        status: The ``common.Status`` code for the response to the client.
    """

    def __init__(self, status: int, info: str) -> None:
        super().__init__(info)
        self.status = status


class MessageProcessor:
    """The orderer's checks on each transaction that is submitted to a channel: its type, size and signer."""

    def __init__(self, config: ChannelConfig, signatures: SignatureCache, absolute_max_bytes: int) -> None:
        self._config = config
        self._signatures = signatures
        self._absolute_max_bytes = absolute_max_bytes

    def check(self, envelope: common_pb2.Envelope) -> None:
        """Check a transaction's channel, type, size and signer before the orderer accepts it.

        Raises:
            Rejected: The transaction fails one of these checks.
        """
        try:
            payload = unmarshal(common_pb2.Payload, envelope.payload)
            channel_header = unmarshal(common_pb2.ChannelHeader, payload.header.channel_header)
        except MalformedMessage as error:
            raise Rejected(common_pb2.BAD_REQUEST, f"could not determine channel ID: {error}") from error
        if not payload.HasField("header"):
            raise Rejected(common_pb2.BAD_REQUEST, "could not determine channel ID: envelope must have a Header")
        self._check_channel_and_type(channel_header)
        size = message_size(envelope)
        if size > self._absolute_max_bytes:
            raise Rejected(
                common_pb2.BAD_REQUEST,
                f"message payload is {size} bytes and exceeds maximum allowed {self._absolute_max_bytes} bytes",
            )
        self._check_signature(envelope, payload)

    def _check_channel_and_type(self, channel_header: common_pb2.ChannelHeader) -> None:
        if channel_header.channel_id != self._config.channel_id:
            # Fabric 2.5's status. Fabric 3 returns BAD_REQUEST with the same text.
            raise Rejected(common_pb2.NOT_FOUND, "channel does not exist")
        if channel_header.type == common_pb2.CONFIG:
            raise Rejected(common_pb2.BAD_REQUEST, "message is of type that cannot be processed directly")
        if channel_header.type == common_pb2.ORDERER_TRANSACTION:
            raise Rejected(common_pb2.BAD_REQUEST, "message is of type that is no longer supported")
        if channel_header.type == common_pb2.CONFIG_UPDATE:
            raise Rejected(common_pb2.FORBIDDEN, NO_CONFIG_UPDATES)

    def _check_signature(self, envelope: common_pb2.Envelope, payload: common_pb2.Payload) -> None:
        """Reject a broadcast message unless it is signed by an unexpired identity that may write to the channel."""
        try:
            creator = unmarshal(common_pb2.SignatureHeader, payload.header.signature_header).creator
        except MalformedMessage as error:
            raise Rejected(common_pb2.BAD_REQUEST, f"could not convert message to signedData: {error}") from error
        if _has_expired(creator):
            raise Rejected(common_pb2.BAD_REQUEST, "broadcast client identity expired")
        if not self._may_write(creator, envelope):
            raise Rejected(
                common_pb2.FORBIDDEN,
                "implicit policy evaluation failed - 0 sub-policies were satisfied, but this policy requires 1 of the "
                "'Writers' sub-policies to be satisfied: permission denied",
            )

    def _may_write(self, creator: bytes, envelope: common_pb2.Envelope) -> bool:
        """Return whether an envelope is validly signed by a creator that satisfies the channel's Writers policy."""
        try:
            identity = self._signatures.deserialize(creator)
        except InvalidIdentity:
            return False
        return self._signatures.verify(identity, envelope.payload, envelope.signature) and self._config.evaluate(
            "/Channel/Writers", [identity]
        )


def message_size(envelope: common_pb2.Envelope) -> int:
    """Return the bytes of an envelope's payload plus signature, the size to which the orderer's batch limits apply."""
    return len(envelope.payload) + len(envelope.signature)


def _has_expired(creator: bytes) -> bool:
    """Return whether the creator's certificate has expired. An unreadable one gives False, and is rejected later."""
    try:
        end = Identity.deserialize(creator).certificate.not_valid_after_utc
    except InvalidIdentity:
        return False
    return end <= datetime.datetime.now(datetime.UTC)
