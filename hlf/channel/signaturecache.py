"""An LRU cache of successful signature verifications.

A transaction's signature is checked when it is broadcast and again when its block is validated, and an endorsement is
checked for every namespace. Verification is the most expensive step of both.
"""

from __future__ import annotations

import hashlib
import threading
from collections import OrderedDict
from collections.abc import Iterable

from hlf.channel.policies import SignedData
from hlf.identity import Identity, InvalidIdentity
from hlf.msp import MSPManager

_CAPACITY = 10_000


class SignatureCache:
    """Verify signatures, caching the valid (identity, message, signature) triples. Failures are not cached.

    Args:
        msps: The channel's MSPs. They validate an identity on every use, so a revocation takes effect at once.
    """

    def __init__(self, msps: MSPManager) -> None:
        self._msps = msps
        self._valid: OrderedDict[bytes, None] = OrderedDict()
        self._lock = threading.Lock()

    def deserialize(self, identity: bytes) -> Identity:
        """Parse a serialised identity, and validate it against its organisation's MSP.

        Raises:
            InvalidIdentity: The identity is malformed, or no MSP of the channel accepts it.
        """
        return self._msps.deserialize(identity)

    def verify(self, identity: Identity, message: bytes, signature: bytes) -> bool:
        """Return whether `signature` is the identity's valid signature of the message, caching successful checks."""
        key = _key(identity, message, signature)
        with self._lock:
            if key in self._valid:
                self._valid.move_to_end(key)
                return True
        msp = self._msps.msps.get(identity.msp_id)
        if msp is None or not msp.verify(identity, message, signature):
            return False
        self._add(key)
        return True

    def add_own(self, identity: Identity, message: bytes, signature: bytes) -> None:
        """Cache a signature that this process has just made with the identity's key, so that it is not verified."""
        self._add(_key(identity, message, signature))

    def valid_identities(self, signed: Iterable[SignedData]) -> list[Identity]:
        """Return the distinct identities with valid signatures, ignoring invalid identities and signatures."""
        identities: dict[tuple[str, bytes], Identity] = {}
        for each in signed:
            try:
                identity = self.deserialize(each.identity)
            except InvalidIdentity:
                continue
            key = (identity.msp_id, identity.certificate.tbs_certificate_bytes)
            if key not in identities and self.verify(identity, each.data, each.signature):
                identities[key] = identity
        return list(identities.values())

    def _add(self, key: bytes) -> None:
        with self._lock:
            self._valid[key] = None
            if len(self._valid) > _CAPACITY:
                self._valid.popitem(last=False)


def _key(identity: Identity, message: bytes, signature: bytes) -> bytes:
    parts = (identity.serialize(), signature, message)
    return hashlib.sha256(b"".join(len(each).to_bytes(8, "big") + each for each in parts)).digest()
