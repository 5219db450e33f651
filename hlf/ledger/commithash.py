"""The commit hash: one digest over every validation flag and every state update since block 1.

Peers that agree on it agree on the whole world state, which the hash chain of the block headers does not show.

References:
    Fabric, ``core/ledger/kvledger/kv_ledger.go`` (addBlockCommitHash) and ``txmgmt/txmgr/updates.proto``.
"""

from __future__ import annotations

import hashlib

from hlf.ledger.statedb import UpdateBatch


def commit_hash(flags: bytes, updates: UpdateBatch, previous: bytes) -> bytes:
    """Return a block's commit hash: SHA-256 of its validation flags, state updates and the previous commit hash.

    The previous hash is empty for block 1.
    """
    return hashlib.sha256(varint(len(flags)) + flags + update_bytes(updates) + previous).digest()


def update_bytes(updates: UpdateBatch) -> bytes:
    """Encode a block's state updates as Fabric's ``Updates`` protobuf message, which goes into the commit hash.

    The message is encoded by hand, because Fabric publishes no generated code for it. The updates are sorted, and only
    the first of each namespace or collection carries its name.
    """
    encoded = bytearray()
    last: tuple[str, str] = ("", "")
    for namespace, collection, key, update in updates.sorted():
        write = b"".join(
            (
                _protobuf_field_unless_empty(1, namespace.encode() if namespace != last[0] else b""),
                _protobuf_field_unless_empty(2, collection.encode() if (namespace, collection) != last else b""),
                _protobuf_field_unless_empty(3, key),
                b"\x20\x01" if update.value is None else b"",  # field 4, a varint: true
                _protobuf_field_unless_empty(5, update.value or b""),
                _protobuf_field_unless_empty(6, update.version.to_bytes()),
            )
        )
        encoded += field(1, write)
        last = (namespace, collection)
    return bytes(encoded)


def _protobuf_field_unless_empty(number: int, content: bytes) -> bytes:
    return field(number, content) if content else b""


def varint(number: int) -> bytes:
    """Encode an unsigned integer as a protobuf varint: seven bits per byte, the lowest first."""
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def field(number: int, content: bytes) -> bytes:
    """Encode bytes as a length-delimited protobuf field with this field number."""
    return varint(number << 3 | 2) + varint(len(content)) + content
