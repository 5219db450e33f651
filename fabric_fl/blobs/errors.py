"""Errors of blob stores.

FabricFLError
└── BlobStoreError
    ├── BlobMissingError        a store does not have the blob
    ├── BlobCorruptError        a store's content does not match the digest
    ├── BlobUnreachableError    a store does not answer
    │   ├── BlobRefusedError    a store does not let this organisation read, or delete
    │   └── StoreDriverError    the store's driver package is not installed
    ├── BlobUnavailableError    none of the stores tried could supply the blob
    ├── StoreUnknownError       no store is configured for an organisation
    ├── StoreFullError          this organisation's store is full
    └── StoreWaitError          this organisation's store does not accept writes at the moment
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType

from fabric_fl.errors import FabricFLError


class BlobStoreError(FabricFLError):
    """A blob store operation failed."""

    code = "FL-STORE-FAILED"
    remedy = (
        "Check that the store's directory or URL is correct and that this process may write to it; nothing is lost."
    )


class BlobMissingError(BlobStoreError):
    """The store does not have this blob."""

    code = "FL-BLOB-MISSING"
    remedy = "It may not be published yet, or its horizon has passed, or it was freed; ask its author."


class BlobCorruptError(BlobStoreError):
    """The file stored under this digest has the wrong content or size, or is not a regular file."""

    code = "FL-BLOB-CORRUPT"
    remedy = "The store's owner removes the file; it is then fetched again or published again."


class BlobUnreachableError(BlobStoreError):
    """The store does not answer, so it is unknown whether it has the blob."""

    code = "FL-BLOB-UNREACHABLE"
    remedy = "Check that the store is mounted or online and that its credentials are valid, then try again."


class BlobRefusedError(BlobUnreachableError):
    """The blob store responds, but denies this organisation permission to read or delete a blob."""

    code = "FL-BLOB-REFUSED"
    remedy = "Ask the organisation whose store it is for the right to read, and check that the credentials are valid."


class StoreDriverError(BlobUnreachableError):
    """The driver package for this kind of store is not installed."""

    code = "FL-STORE-DRIVER"
    remedy = "Install the package that the message names, then run again."


DELETION_REFUSED = "Let this organisation delete in its own store, or set the storage's own rules to do so."


class StoreUnknownError(BlobStoreError):
    """No blob store is configured for an organisation."""

    code = "FL-STORE-UNKNOWN"
    remedy = (
        "If `fabric-fl network up` started the network, run it again: it adds new members. Otherwise write the store "
        "into `stores` of participant.json. A running job then continues automatically."
    )


class BlobUnavailableError(BlobStoreError):
    """None of the stores that were tried could supply the blob.

    Attributes:
        reasons: The error code from each store, by MSP id or `own`.
        away: Whether a remote store did not answer, and so may still have the blob.
        unknown: Organisations that should have the blob, but for which no store is configured.
        unreadable: The error of each other organisation's store that could not be read at all, by MSP id.
    """

    code = "FL-BLOB-UNAVAILABLE"
    remedy = "Check that the stores of these organisations are configured, online and readable from here."

    def __init__(
        self,
        digest: str,
        reasons: Mapping[str, str],
        said: Mapping[str, str] = MappingProxyType({}),
        *,
        away: bool = False,
        unknown: Sequence[str] = (),
        remedy: str | None = None,
        unreadable: Mapping[str, BlobStoreError] = MappingProxyType({}),
    ) -> None:
        tried = ", ".join(f"{store}: {said.get(store, code)}" for store, code in reasons.items())
        all_missing = set(reasons.values()) == {BlobMissingError.code}
        unconfigured = f", and participant.json names no store of {' and '.join(unknown)}" if unknown else ""
        super().__init__(
            f"no store returned the blob {digest} ({tried}){unconfigured}",
            remedy=StoreUnknownError.remedy if unknown else BlobMissingError.remedy if all_missing else remedy,
        )
        self.reasons = dict(reasons)
        self.away = away
        self.unknown = tuple(unknown)
        self.unreadable = dict(unreadable)


class StoreFullError(BlobStoreError):
    """The blob store has no room left. The new blob was not stored, and the existing blobs are intact."""

    code = "FL-STORE-FULL"
    remedy = (
        "Free some space in the store, or raise its quota. Then run the command again: it continues where it stopped."
    )


class StoreWaitError(BlobStoreError):
    """A remote store does not accept writes at the moment. Nothing is lost: a running job retries automatically."""

    code = "FL-STORE-WAIT"
    remedy = (
        "Check that the store is online and lets this organisation write. A running job continues automatically; "
        "otherwise run the command again."
    )
