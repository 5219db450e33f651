"""Content-addressed blob stores for off-chain models and updates. Each organisation has its own store."""

from fabric_fl.blobs.errors import (
    BlobCorruptError,
    BlobMissingError,
    BlobRefusedError,
    BlobStoreError,
    BlobUnavailableError,
    BlobUnreachableError,
    StoreDriverError,
    StoreFullError,
    StoreUnknownError,
    StoreWaitError,
)
from fabric_fl.blobs.progress import Progress
from fabric_fl.blobs.reader import BlobReader
from fabric_fl.blobs.store import BlobStore, StoredBlob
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
    "Progress",
    "StoreDriverError",
    "StoreFullError",
    "StoreUnknownError",
    "StoreWaitError",
    "StoredBlob",
]
