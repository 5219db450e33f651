"""X25519 key agreement for secure aggregation: a member's key for a task, and its pairwise secrets for each round."""

from __future__ import annotations

from collections.abc import Mapping

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from fabric_fl.aggregation.errors import MaskingError
from fl_chaincode import canonical

ROUND = "fl/mask/pair/v1"
REHEARSAL = "fl/mask/rehearsal/v1"
"""Domain-separation labels for secrets. A rehearsal's secrets protect no data and may be published."""


class MaskingKey:
    """A member's X25519 key pair for one task.

    Args:
        private: The raw private key, 32 bytes.
    """

    def __init__(self, private: bytes) -> None:
        self._key = X25519PrivateKey.from_private_bytes(private)
        self._shared: dict[str, bytes] = {}  # X25519 shared secrets, by the other member's public key

    @classmethod
    def generate(cls) -> MaskingKey:
        """Return a new random X25519 key pair."""
        return cls(X25519PrivateKey.generate().private_bytes_raw())

    @property
    def private(self) -> bytes:
        """The raw X25519 private key, 32 bytes."""
        return self._key.private_bytes_raw()

    @property
    def public(self) -> str:
        """The public key, as 64 hex digits."""
        return self._key.public_key().public_bytes_raw().hex()

    def secrets(
        self, purpose: str, task: str, number: int, me: str, others: Mapping[str, str], opened: str = ""
    ) -> dict[str, bytes]:
        """Derive the 32-byte masking secret that this member shares with each other member, by the other's MSP ID.

        Args:
            purpose: `ROUND` for a training round, or `REHEARSAL` for a test in which all members mask zeros.
            task: The task's ID.
            number: Number of the round or test.
            me: This member's MSP ID.
            others: The other members' public keys by MSP ID.
            opened: ID of the transaction that opened the round, so that a round repeated on a restored ledger gets new
                secrets. Empty in tasks that use the first version of the masking protocol.

        Raises:
            MaskingError: A public key is not valid.
        """
        context = [purpose, task, number]
        suffix = [opened] if opened else []
        return {
            other: self.pair_secret(canonical.encode([*context, *sorted((me, other)), *suffix]), other, public)
            for other, public in others.items()
        }

    def pair_secret(self, info: bytes, other: str, public: str) -> bytes:
        """Derive a 32-byte secret shared with another member, by X25519 and HKDF with the context `info`."""
        if public not in self._shared:
            try:
                self._shared[public] = self._key.exchange(X25519PublicKey.from_public_bytes(bytes.fromhex(public)))
            except ValueError as error:  # wrong length, or a low-order point, which would make the secret public
                raise MaskingError(f"the masking key of {other} is not valid", code="FL-MASK-KEY") from error
        return HKDF(SHA256(), 32, salt=None, info=info).derive(self._shared[public])

    def __repr__(self) -> str:
        return f"MaskingKey(public={self.public[:12]}…)"
