"""Build the headers of Fabric's proposals, transactions and block requests, and compute transaction ids."""

from __future__ import annotations

import hashlib
import secrets
import time
from typing import Protocol

from fabric_protos.common import common_pb2
from fabric_protos.peer import chaincode_pb2, proposal_pb2
from google.protobuf.timestamp_pb2 import Timestamp

NONCE_BYTES = 24


class Signer(Protocol):
    """The interface of an identity that can sign: a `SigningIdentity`, or any object with `serialize` and `sign`."""

    def serialize(self) -> bytes:
        """Return the signer's MSP ID and certificate as `SerializedIdentity` protobuf bytes."""
        ...

    def sign(self, message: bytes) -> bytes:
        """Return the signature of a message in Fabric's format."""
        ...


def create_nonce() -> bytes:
    """Return 24 random bytes for a signature header, which make a transaction's ID unique."""
    return secrets.token_bytes(NONCE_BYTES)


def compute_tx_id(nonce: bytes, creator: bytes) -> str:
    """Return the transaction id: hex of SHA-256(nonce + creator)."""
    return hashlib.sha256(nonce + creator).hexdigest()


def channel_header(
    header_type: int,
    channel_id: str,
    *,
    tx_id: str = "",
    extension: bytes = b"",
    timestamp: Timestamp | None = None,
    epoch: int = 0,
    version: int = 0,
    tls_cert_hash: bytes = b"",
) -> common_pb2.ChannelHeader:
    """Build a `ChannelHeader` protobuf message. Its timestamp is the current time unless one is given."""
    if timestamp is None:
        timestamp = Timestamp()
        timestamp.FromMicroseconds(time.time_ns() // 1000)
    return common_pb2.ChannelHeader(
        type=header_type,
        version=version,
        timestamp=timestamp,
        channel_id=channel_id,
        tx_id=tx_id,
        epoch=epoch,
        extension=extension,
        tls_cert_hash=tls_cert_hash,
    )


def signature_header(creator: bytes, nonce: bytes | None = None) -> common_pb2.SignatureHeader:
    """Return a Fabric `SignatureHeader` with the signer's serialised identity and a nonce, by default a random one."""
    return common_pb2.SignatureHeader(creator=creator, nonce=create_nonce() if nonce is None else nonce)


def chaincode_header_extension(chaincode: str) -> bytes:
    """Return the serialised channel header extension that names the chaincode which a proposal calls."""
    extension = proposal_pb2.ChaincodeHeaderExtension(chaincode_id=chaincode_pb2.ChaincodeID(name=chaincode))
    serialized: bytes = extension.SerializeToString()
    return serialized
