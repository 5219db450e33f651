"""Build, hash and sign Fabric blocks, and read their metadata, such as the orderer's signature."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from fabric_protos.common import common_pb2

from hlf.protoutil.headers import Signer, signature_header
from hlf.protoutil.unmarshal import MalformedMessage, unmarshal

SIGNATURES = common_pb2.SIGNATURES
LAST_CONFIG = common_pb2.LAST_CONFIG
TRANSACTIONS_FILTER = common_pb2.TRANSACTIONS_FILTER
ORDERER = common_pb2.ORDERER
COMMIT_HASH = common_pb2.COMMIT_HASH
_SLOTS = 5


def new_block(number: int, previous_hash: bytes, envelopes: Iterable[bytes]) -> common_pb2.Block:
    """Build a block from serialised transaction envelopes, with its data hash set and its metadata still empty."""
    data = common_pb2.BlockData(data=envelopes)
    header = common_pb2.BlockHeader(number=number, previous_hash=previous_hash, data_hash=block_data_hash(data))
    return common_pb2.Block(header=header, data=data, metadata=common_pb2.BlockMetadata(metadata=[b""] * _SLOTS))


def block_header_bytes(header: common_pb2.BlockHeader) -> bytes:
    """Return DER of SEQUENCE(INTEGER number, OCTET STRING previous hash, OCTET STRING data hash)."""
    number = header.number
    integer = number.to_bytes(number.bit_length() // 8 + 1, "big")  # one bit to spare, for the sign
    return _encode_der_element(
        0x30,
        _encode_der_element(0x02, integer)
        + _encode_der_element(0x04, header.previous_hash)
        + _encode_der_element(0x04, header.data_hash),
    )


def block_header_hash(header: common_pb2.BlockHeader) -> bytes:
    """Return the SHA-256 of a block's DER-encoded header, which the next block stores as its `previous_hash`."""
    return hashlib.sha256(block_header_bytes(header)).digest()


def block_data_hash(data: common_pb2.BlockData) -> bytes:
    """Return the data hash for a block's header: the SHA-256 of its concatenated transaction envelopes."""
    return hashlib.sha256(b"".join(data.data)).digest()


def block_metadata(block: common_pb2.Block, slot: int) -> common_pb2.Metadata:
    """Parse one entry of a block's metadata list as a ``Metadata`` message, which is empty if the entry is.

    Raises:
        MalformedMessage: The metadata list has no such entry, or the entry is not a ``Metadata`` message.
    """
    if len(block.metadata.metadata) <= slot:
        raise MalformedMessage(f"no metadata at index [{common_pb2.BlockMetadataIndex.Name(slot)}]")
    return unmarshal(common_pb2.Metadata, block.metadata.metadata[slot])


def sign_block(block: common_pb2.Block, signer: Signer, last_config: int) -> None:
    """Sign a block as the orderer, and store the signature and last configuration block number in its metadata.

    Args:
        block: The block, its header complete.
        signer: The orderer.
        last_config: Number of the channel's newest configuration block, this one included.
    """
    value = common_pb2.OrdererBlockMetadata(last_config=common_pb2.LastConfig(index=last_config)).SerializeToString()
    header = signature_header(signer.serialize()).SerializeToString()
    signature = signer.sign(value + header + block_header_bytes(block.header))
    metadata = common_pb2.Metadata(
        value=value,
        signatures=[common_pb2.MetadataSignature(signature_header=header, signature=signature)],
    )
    block.metadata.metadata[SIGNATURES] = metadata.SerializeToString()


def last_config_index(block: common_pb2.Block) -> int:
    """Return the number of the channel's latest configuration block, as the orderer recorded it in a block's metadata.

    Raises:
        MalformedMessage: The `SIGNATURES` entry of the block's metadata, which holds the number, is missing or invalid.
    """
    value = block_metadata(block, SIGNATURES).value
    index: int = unmarshal(common_pb2.OrdererBlockMetadata, value).last_config.index
    return index


def _encode_der_element(tag: int, content: bytes) -> bytes:
    size = len(content)
    if size < 0x80:
        return bytes([tag, size]) + content
    length = size.to_bytes((size.bit_length() + 7) // 8, "big")
    return bytes([tag, 0x80 | len(length)]) + length + content
