"""Build and parse read/write sets: the keys that a transaction read and wrote, in Fabric's deterministic encoding.

Order and encoding follow Fabric's ``rwsetutil``: namespaces and keys in byte order, one read and one write a key,
range queries in the order in which they were begun. Python compares strings by code point, which orders them as
their UTF-8 bytes do.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from fabric_protos.ledger.rwset import rwset_pb2
from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2
from google.protobuf.message import DecodeError


class RWSetError(ValueError):
    """Bytes that are not a read/write set."""


class Height(NamedTuple):
    """A ledger key's version: the number of the block that last wrote it, and the transaction's index in that block."""

    block: int
    tx: int

    def to_bytes(self) -> bytes:
        """Encode the block and transaction numbers as bytes that sort in the same order as the numbers."""
        return _order_preserving_varint(self.block) + _order_preserving_varint(self.tx)

    def to_proto(self) -> kv_rwset_pb2.Version:
        """Return the block and transaction numbers as a `Version` protobuf message."""
        return kv_rwset_pb2.Version(block_num=self.block, tx_num=self.tx)


def _order_preserving_varint(number: int) -> bytes:
    """Encode an unsigned integer as a length byte and big-endian bytes, so that encodings sort like the numbers."""
    size = (number.bit_length() + 7) // 8
    return bytes([size]) + number.to_bytes(size, "big")


def version_of(read: kv_rwset_pb2.KVRead | kv_rwset_pb2.KVReadHash) -> Height | None:
    """Return the version (block and transaction number) at which a key was read, or None if the key did not exist."""
    return Height(read.version.block_num, read.version.tx_num) if read.HasField("version") else None


def new_read(key: str, version: Height | None) -> kv_rwset_pb2.KVRead:
    """Return the `KVRead` message for a key and the version that was read. None means that the key was absent."""
    return kv_rwset_pb2.KVRead(key=key, version=version.to_proto() if version is not None else None)


def hash_of(key: str) -> bytes:
    """Return the hash that represents a private data key on the public ledger."""
    return hashlib.sha256(key.encode()).digest()


def is_delete(write: kv_rwset_pb2.KVWrite) -> bool:
    """Return whether a KVWrite deletes its key. An empty value also counts as a delete."""
    return bool(write.is_delete or not write.value)


@dataclass
class _Collection:
    """The reads and writes that a simulated transaction has made in one private data collection."""

    # Indexed by plaintext key, because the transaction lists the hashes in the order of the plaintext keys.
    reads: dict[str, kv_rwset_pb2.KVReadHash] = field(default_factory=dict)
    writes: dict[str, kv_rwset_pb2.KVWriteHash] = field(default_factory=dict)
    private_writes: dict[str, kv_rwset_pb2.KVWrite] = field(default_factory=dict)

    def private_rwset(self) -> bytes:
        """Return the plaintext writes to this private data collection as a serialised `KVRWSet`, sorted by key."""
        writes = [self.private_writes[key] for key in sorted(self.private_writes)]
        data: bytes = kv_rwset_pb2.KVRWSet(writes=writes).SerializeToString()
        return data

    def to_proto(self, name: str) -> rwset_pb2.CollectionHashedReadWriteSet:
        """Return the hashed reads and writes of this private data collection, as they appear in a transaction."""
        hashed = kv_rwset_pb2.HashedRWSet(
            hashed_reads=[self.reads[key] for key in sorted(self.reads)],
            hashed_writes=[self.writes[key] for key in sorted(self.writes)],
        )
        return rwset_pb2.CollectionHashedReadWriteSet(
            collection_name=name,
            hashed_rwset=hashed.SerializeToString(),
            pvt_rwset_hash=hashlib.sha256(self.private_rwset()).digest() if self.private_writes else b"",
        )


@dataclass
class _Namespace:
    """The reads, range queries and writes that a simulated transaction has made in one chaincode's state."""

    reads: dict[str, Height | None] = field(default_factory=dict)
    writes: dict[str, kv_rwset_pb2.KVWrite] = field(default_factory=dict)
    ranges: dict[tuple[str, str, bool], kv_rwset_pb2.RangeQueryInfo] = field(default_factory=dict)
    collections: dict[str, _Collection] = field(default_factory=dict)

    def collection(self, name: str) -> _Collection:
        """Return the recorded reads and writes of a private data collection, creating an empty entry if necessary."""
        return self.collections.setdefault(name, _Collection())

    def to_proto(self, name: str) -> rwset_pb2.NsReadWriteSet:
        """Return one chaincode's reads, range queries and writes as an `NsReadWriteSet` message."""
        public = kv_rwset_pb2.KVRWSet(
            reads=[new_read(key, self.reads[key]) for key in sorted(self.reads)],
            range_queries_info=list(self.ranges.values()),
            writes=[self.writes[key] for key in sorted(self.writes)],
        )
        return rwset_pb2.NsReadWriteSet(
            namespace=name,
            rwset=public.SerializeToString(),
            collection_hashed_rwset=[self.collections[each].to_proto(each) for each in sorted(self.collections)],
        )


class RWSetBuilder:
    """Collect a simulation's reads and writes and build the read/write set."""

    def __init__(self) -> None:
        self._namespaces: dict[str, _Namespace] = {}

    def _get_or_create_namespace(self, name: str) -> _Namespace:
        return self._namespaces.setdefault(name, _Namespace())

    def add_read(self, namespace: str, key: str, version: Height | None) -> None:
        """Record that a transaction read a key at this version. None means that the key was absent."""
        self._get_or_create_namespace(namespace).reads[key] = version

    def add_write(self, namespace: str, key: str, value: bytes) -> None:
        """Record a write to a key, replacing any earlier write to it. An empty value deletes the key."""
        self._get_or_create_namespace(namespace).writes[key] = kv_rwset_pb2.KVWrite(
            key=key, is_delete=not value, value=value
        )

    def add_range_query(self, namespace: str, query: kv_rwset_pb2.RangeQueryInfo) -> None:
        """Record a range query's results for the phantom read check, unless the same range is already recorded."""
        identity = (query.start_key, query.end_key, query.itr_exhausted)
        self._get_or_create_namespace(namespace).ranges.setdefault(identity, query)

    def add_hashed_read(self, namespace: str, collection: str, key: str, version: Height | None) -> None:
        """Record that a collection's key was read; the transaction carries the key's hash."""
        self._get_or_create_namespace(namespace).collection(collection).reads[key] = kv_rwset_pb2.KVReadHash(
            key_hash=hash_of(key), version=version.to_proto() if version is not None else None
        )

    def add_private_write(self, namespace: str, collection: str, key: str, value: bytes) -> None:
        """Record a write to a private data collection. An empty value deletes the key.

        The public read/write set gets only the hashes of the key and value. The private one gets the plaintext.
        """
        target = self._get_or_create_namespace(namespace).collection(collection)
        target.private_writes[key] = kv_rwset_pb2.KVWrite(key=key, is_delete=not value, value=value)
        target.writes[key] = kv_rwset_pb2.KVWriteHash(
            key_hash=hash_of(key), is_delete=not value, value_hash=hashlib.sha256(value).digest() if value else b""
        )

    def build(self) -> rwset_pb2.TxReadWriteSet:
        """Return the recorded reads and writes as a ``TxReadWriteSet`` message, with namespaces and keys sorted."""
        namespaces = [self._namespaces[name].to_proto(name) for name in sorted(self._namespaces)]
        return rwset_pb2.TxReadWriteSet(data_model=rwset_pb2.TxReadWriteSet.KV, ns_rwset=namespaces)

    def serialize(self) -> bytes:
        """Return the recorded reads and writes as a serialised ``TxReadWriteSet``, which is empty without any."""
        data: bytes = self.build().SerializeToString()
        return data

    def build_private(self) -> rwset_pb2.TxPvtReadWriteSet | None:
        """Return the recorded private data writes as a ``TxPvtReadWriteSet`` message, or None if there are none."""
        namespaces = []
        for name in sorted(self._namespaces):
            collections = self._namespaces[name].collections
            written = [
                rwset_pb2.CollectionPvtReadWriteSet(collection_name=each, rwset=collections[each].private_rwset())
                for each in sorted(collections)
                if collections[each].private_writes
            ]
            if written:
                namespaces.append(rwset_pb2.NsPvtReadWriteSet(namespace=name, collection_pvt_rwset=written))
        return rwset_pb2.TxPvtReadWriteSet(ns_pvt_rwset=namespaces) if namespaces else None


@dataclass(frozen=True)
class CollectionRWSet:
    """A collection's hashed reads and writes (``HashedRWSet``) in a transaction."""

    name: str
    hashed: kv_rwset_pb2.HashedRWSet
    private_hash: bytes


@dataclass(frozen=True)
class NsRWSet:
    """A transaction's reads and writes in one chaincode's namespace: the public ones, and hashes of private ones."""

    namespace: str
    kv: kv_rwset_pb2.KVRWSet
    collections: tuple[CollectionRWSet, ...] = ()

    @property
    def writes_something(self) -> bool:
        """Whether the transaction writes or deletes any public or private value in this namespace."""
        return bool(self.kv.writes) or any(each.hashed.hashed_writes for each in self.collections)

    @property
    def writes_metadata(self) -> bool:
        """Whether the transaction sets any key's metadata, such as an endorsement policy, in this namespace."""
        return bool(self.kv.metadata_writes) or any(each.hashed.metadata_writes for each in self.collections)

    def written_keys(self) -> Iterator[tuple[str, bytes]]:
        """Yield (collection, key) for each key whose value or metadata the transaction writes.

        Public keys have the collection "". The keys of a private data collection are given as hashes.
        """
        yield from (("", write.key.encode()) for write in (*self.kv.writes, *self.kv.metadata_writes))
        for each in self.collections:
            writes = (*each.hashed.hashed_writes, *each.hashed.metadata_writes)
            yield from ((each.name, write.key_hash) for write in writes)


@dataclass(frozen=True)
class TxRWSet:
    """A transaction's read/write set, decoded."""

    namespaces: tuple[NsRWSet, ...]

    @classmethod
    def parse(cls, data: bytes) -> TxRWSet:
        """Decode a transaction's serialised read/write set into its namespaces and collections.

        Raises:
            RWSetError: The read/write set, or a message nested in it, cannot be parsed.
        """
        try:
            message = rwset_pb2.TxReadWriteSet.FromString(data)
            return cls(tuple(_parse_namespace_rwset(each) for each in message.ns_rwset))
        except DecodeError as error:
            raise RWSetError("the results are not a read/write set") from error


def _parse_namespace_rwset(message: rwset_pb2.NsReadWriteSet) -> NsRWSet:
    return NsRWSet(
        message.namespace,
        kv_rwset_pb2.KVRWSet.FromString(message.rwset),
        tuple(
            CollectionRWSet(
                each.collection_name, kv_rwset_pb2.HashedRWSet.FromString(each.hashed_rwset), each.pvt_rwset_hash
            )
            for each in message.collection_hashed_rwset
        ),
    )


@dataclass(frozen=True)
class PrivateRWSet:
    """A transaction's plaintext writes to one private data collection, and the hash of their serialised form."""

    hash: bytes
    kv: kv_rwset_pb2.KVRWSet


def parse_private(data: bytes) -> Mapping[tuple[str, str], PrivateRWSet]:
    """Decode a transaction's private data writes (``TxPvtReadWriteSet``), keyed by (namespace, collection)."""
    message = rwset_pb2.TxPvtReadWriteSet.FromString(data)
    return {
        (part.namespace, each.collection_name): PrivateRWSet(
            hashlib.sha256(each.rwset).digest(), kv_rwset_pb2.KVRWSet.FromString(each.rwset)
        )
        for part in message.ns_pvt_rwset
        for each in part.collection_pvt_rwset
    }
