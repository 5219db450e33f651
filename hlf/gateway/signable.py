"""Signing of gateway requests: with a local key, through a callback such as an HSM, or offline."""

from __future__ import annotations

import hashlib
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Self

from hlf import signing
from hlf.gateway.errors import NotSignedError
from hlf.identity import Identity

Sign = Callable[[bytes], bytes]
"""A signing callback, for example for an HSM. It takes a SHA-256 digest and returns ECDSA in DER, or R and S joined."""


@dataclass(frozen=True)
class Signer:
    """The identity on whose behalf a gateway client makes requests, and the function that signs them.

    If that function, `sign`, is None, the caller must sign every request offline.
    """

    identity: Identity
    sign: Sign | None = field(repr=False)
    tls_certificate_hash: bytes = b""  # SHA-256 of the TLS client certificate, if there is one

    @property
    def creator(self) -> bytes:
        """The serialised identity that requests name as their creator."""
        return self.identity.serialize()

    def sign_digest(self, digest: bytes) -> bytes:
        """Sign a SHA-256 digest with the `sign` callback, and return the signature as DER with low S."""
        if self.sign is None:
            raise NotSignedError(f"there is no signature, and {self.identity.msp_id} has no `sign` function here")
        # HSMs do not apply Fabric's low-S rule, so every signature is normalised.
        return self.normalised(self.sign(digest))

    def normalised(self, signature: bytes) -> bytes:
        """Convert an ECDSA signature from any signer, such as an HSM, to Fabric's format: DER with low S."""
        return signing.to_fabric(signature, self.identity.ecdsa_key.curve)


class Signable(ABC):
    """Base class of gateway requests that must be signed before they are sent.

    To sign a request offline, save `get_bytes()` and have `get_digest()` signed. Then pass the bytes and the signature
    to the matching `Gateway.new_signed_…` method, in this process or another.
    """

    def __init__(self, signer: Signer) -> None:
        self._signer = signer

    @abstractmethod
    def get_bytes(self) -> bytes:
        """Return the request as bytes in the format of Fabric's official clients, for example for offline signing."""

    @abstractmethod
    def _bytes_to_sign(self) -> bytes:
        """Return the serialised part of this gateway request that the client's signature must cover."""
        ...

    @abstractmethod
    def _attached_signature(self) -> bytes:
        """Return the request's signature, or empty bytes if it has not been signed."""
        ...

    @abstractmethod
    def _attach_signature(self, signature: bytes) -> None:
        """Store the client's signature in this gateway request."""
        ...

    def get_digest(self) -> bytes:
        """Return the SHA-256 digest that has to be signed."""
        return hashlib.sha256(self._bytes_to_sign()).digest()

    def with_signature(self, signature: bytes) -> Self:
        """Attach a signature that was made offline, for example by an HSM, and return this request."""
        self._attach_signature(self._signer.normalised(signature))
        return self

    def _sign_if_unsigned(self) -> None:
        if not self._attached_signature():
            self._attach_signature(self._signer.sign_digest(self.get_digest()))
