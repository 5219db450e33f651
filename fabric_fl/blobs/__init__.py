"""Content-addressed blob stores for off-chain models and updates. Each organisation has its own store."""

from fabric_fl.blobs.errors import (
    BlobCorruptError,
    BlobMissingError,
    BlobRefusedError,
    BlobStoreError,
    BlobUnavailableError,
    BlobUnreachableError,
    StoreDriverError,
    StoreUnknownError,
    StoreWaitError,
)
from fabric_fl.blobs.reader import BlobReader
from fabric_fl.blobs.store import BlobStore
from fabric_fl.blobs.upload_queue import Priority

__all__ = [
    "BlobCorruptError",
    "BlobMissingError",
    "BlobReader",
    "BlobRefusedError",
    "BlobStore",
    "BlobStoreError",
    "BlobUnavailableError",
    "BlobUnreachableError",
    "Priority",
    "StoreDriverError",
    "StoreUnknownError",
    "StoreWaitError",
]
