"""One holder's messages in one round: share a sketch and probes, answer the others' probes, and read the answers.

Nothing here waits. Each message is encrypted for one recipient, and lies in its sender's store.

References:
    Ben-Or, Goldwasser and Wigderson 1988, Completeness Theorems for Non-Cryptographic Fault-Tolerant Distributed
    Computation.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from math import prod
from typing import Protocol

import numpy as np
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from fabric_fl.aggregation.masking.keys import MaskingKey
from fabric_fl.aggregation.unscored import MISSING, REPEATED, UNREADABLE, UnscoredError
from fabric_fl.scoring.exchange.field import (
    PRIME,
    Elements,
    Limbs,
    inner_products,
    lagrange,
    limbs,
    pseudorandom,
    reduced,
    share,
    to_field,
)
from fl_chaincode import canonical

SKETCH, PROBE, _ANSWER = "sketch", "probe", "answer"
PROBES = 2
"""The number of a prober's probes: one for how much an update helped, and one for how much of that was new."""

_DIGEST, _NONCE, _TAG = 32, 12, 16  # bytes


def _hash(*parts: str | int) -> bytes:
    return hashlib.sha256(canonical.encode(list(parts))).digest()


@dataclass(frozen=True)
class SealedRound:
    """What the ledger says about a round that takes no more updates.

    Attributes:
        j: The number of the model, which a repeated round keeps.
        opened: The ID of the transaction that opened the round.
        updates: The digest of each holder's masked update. The holders are the members of all complete groups.
        width: The length of a sketch.
    """

    task: str
    number: int
    j: int
    opened: str
    updates: Mapping[str, str]
    validators: tuple[str, ...]
    width: int

    @cached_property
    def holders(self) -> list[str]:
        """The holders in the order of their points, 1 to n."""
        return sorted(self.updates)

    @cached_property
    def seed(self) -> bytes:
        """The seed of sketches and keys. It follows the updates, so that none can be made to fit its sketch."""
        digests = (self.updates[holder] for holder in self.holders)
        return _hash("fl/score/seed/v1", self.task, self.number, self.opened, *digests)

    def degree(self, kind: str) -> int:
        """Return how many holders together learn nothing of a sketch or a probe. The two degrees add up to n - 1."""
        return (len(self.holders) - (kind == PROBE)) // 2


class Stores(Protocol):
    """All holders' stores, as one holder uses them in one round."""

    def put(self, content: bytes) -> bytes:
        """Put a blob into the own store, and return its digest."""

    def announce(self, subject: str, digest: bytes) -> None:
        """Write a digest into the own note on a subject."""

    def find(self, owner: str, subject: str) -> bytes | None:
        """Return the digest in a holder's note; None if there is none."""

    def get(self, owner: str, digest: bytes, size: int) -> bytes | None:
        """Return a holder's blob; None if it has none with this digest and size."""


class Holder:
    """One organisation's messages in one round.

    Args:
        name: Its MSP ID.
        key: Its masking key.
        publics: The verified masking keys of all holders.
        round_: The round.
        stores: Where the messages are.
        may_answer: Takes a model's number, a prober and a transcript. It stores the first transcript for the two on
            disk, and returns whether this is that one.
    """

    def __init__(
        self,
        name: str,
        key: MaskingKey,
        publics: Mapping[str, str],
        round_: SealedRound,
        stores: Stores,
        may_answer: Callable[[int, str, str], bool],
    ) -> None:
        self.name, self.round = name, round_
        self._key, self._publics, self._stores, self._may_answer = key, publics, stores, may_answer
        self._place = round_.holders.index(name)
        self._indices: list[str] = []  # of the sketches that it has received, in the holders' order
        self._sketches: Limbs = np.empty((4, len(round_.holders), round_.width))

    def has_shared(self, kind: str) -> bool:
        """Return whether this holder's store announces its sketch, or its probes."""
        return self._stores.find(self.name, kind) is not None

    def share(self, kind: str, secret: Elements) -> None:
        """Send each holder its share of a sketch, `[1, width]`, or of the probes, `[2, width]`."""
        self.send(kind, share(secret, self.round.degree(kind), len(self.round.holders)))

    def send(self, kind: str, shares: Elements) -> None:
        """Store the holders' shares, and announce the index that lists their digests."""
        parts = (self._encrypt(kind, holder, each) for holder, each in zip(self.round.holders, shares, strict=True))
        self._stores.announce(kind, self._stores.put(b"".join(map(self._stores.put, parts))))

    def receive_sketches(self) -> None:
        """Read the shares of all sketches that this holder still lacks.

        Raises:
            UnscoredError: One is missing or unreadable. Those before it are kept.
        """
        for place in range(len(self._indices), len(self.round.holders)):
            index, sketch = self.receive(SKETCH, self.round.holders[place])
            self._sketches[:, place] = limbs(sketch)[:, 0]
            self._indices.append(index)

    def receive(self, kind: str, sender: str) -> tuple[str, Elements]:
        """Return the digest of a sender's index, and this holder's share.

        Raises:
            UnscoredError: The message is missing or unreadable.
        """
        digest = self._find(sender, kind)
        index = self._get(sender, digest, _DIGEST * len(self.round.holders))
        part = index[_DIGEST * self._place :][:_DIGEST]
        return digest.hex(), self._decrypt(kind, sender, part, (PROBES if kind == PROBE else 1, self.round.width))

    def answer(self, prober: str) -> None:
        """Send a prober this holder's masked terms of the products of its probes with all sketches.

        Raises:
            UnscoredError: A message is missing or unreadable, or this holder has answered other ones for the model.
        """
        if prober not in self.round.validators or prober not in self.round.updates:
            raise UnscoredError(MISSING, prober)
        self.receive_sketches()
        index, probes = self.receive(PROBE, prober)
        transcript = _hash(self.round.seed.hex(), prober, index, *self._indices).hex()
        if not self._may_answer(self.round.j, prober, transcript):
            raise UnscoredError(REPEATED)
        factor = lagrange(self._place + 1, len(self.round.holders))
        products = inner_products(limbs(probes), self._sketches).astype(object)  # Python's integers do not overflow.
        terms = to_field(factor * products % PRIME)
        self.send_answer(prober, reduced(terms + self._mask(transcript)))

    def send_answer(self, prober: str, values: Elements) -> None:
        """Store and announce an answer, `[2, holders]`."""
        self._stores.announce(f"{_ANSWER}/{prober}", self._stores.put(self._encrypt(_ANSWER, prober, values)))

    def answer_from(self, holder: str) -> Elements:
        """Return a holder's answer to this prober. The sum of all answers is the products.

        Raises:
            UnscoredError: The answer is missing or unreadable.
        """
        digest = self._find(holder, f"{_ANSWER}/{self.name}")
        return self._decrypt(_ANSWER, holder, digest, (PROBES, len(self.round.holders)))

    def _mask(self, transcript: str) -> Elements:
        """Return a mask that cancels only among holders that have answered the same transcript."""
        total = np.zeros((PROBES, len(self.round.holders)), np.uint64)
        for other in self.round.holders:
            if other != self.name:
                mask = pseudorandom(self._pair_key(other, "zero", transcript), *total.shape)
                total = reduced(total + (mask if self.name > other else np.uint64(PRIME) - mask))
        return total

    def _pair_key(self, other: str, *use: str) -> bytes:
        info = _hash("fl/score/pair/v1", self.round.seed.hex(), *sorted((self.name, other)), *use)
        return self._key.pair_secret(info, other, self._publics[other])

    def _encrypt(self, kind: str, recipient: str, values: Elements) -> bytes:
        cipher, nonce = AESGCM(self._pair_key(recipient, kind, self.name)), os.urandom(_NONCE)
        return nonce + cipher.encrypt(nonce, values.astype("<u8", copy=False).tobytes(), None)

    def _decrypt(self, kind: str, sender: str, digest: bytes, shape: tuple[int, int]) -> Elements:
        content = self._get(sender, digest, _NONCE + 8 * prod(shape) + _TAG)
        try:
            plain = AESGCM(self._pair_key(sender, kind, sender)).decrypt(content[:_NONCE], content[_NONCE:], None)
        except InvalidTag:
            raise UnscoredError(UNREADABLE, sender) from None
        return reduced(np.frombuffer(plain, "<u8").reshape(shape))

    def _find(self, owner: str, subject: str) -> bytes:
        if (digest := self._stores.find(owner, subject)) is None:
            raise UnscoredError(MISSING, owner)
        return digest

    def _get(self, owner: str, digest: bytes, size: int) -> bytes:
        if (content := self._stores.get(owner, digest, size)) is None:
            raise UnscoredError(MISSING, owner)
        return content
