"""Expand pairwise secrets into masks: one member of a pair adds the keystream, and the other subtracts it.

The keystream is AES-256-CTR from counter block zero, read as little-endian unsigned integers of the values' width, one
stream over all elements in flat order. Wide values have another part of it, so that no word masks two values. So do
values with 16 bits, if their update also has a file with 32.
Encrypting and adding release the interpreter's lock, so threads can share them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Self

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CTR

from fabric_fl.aggregation import pipeline
from fabric_fl.aggregation.pipeline import Step
from fabric_fl.aggregation.quantisation import BLOCK

UInt32 = npt.NDArray[np.uint32]
Values = npt.NDArray[np.signedinteger[Any]]

_AES_BLOCK = 16  # bytes
_WIDE_START = 1 << 127  # the counter block at which the keystream of wide values begins
_NARROW_START = 1 << 126
_ZEROS = np.zeros(BLOCK, np.uint64)  # the plaintext; never written, so it takes no room in the CPU cache
_ZEROS.flags.writeable = False


@dataclass(frozen=True)
class PairMask:
    """The sum of a member's pairwise masks modulo 2^16, 2^32 or 2^64, generated block by block as it is applied.

    It is not precomputed during training: that would slow training and need as much memory as a second model.

    Attributes:
        added: Secrets whose keystreams are added.
        subtracted: Secrets whose keystreams are subtracted.
        has_fallback: Whether the update has a file with 16 bits, and one with 32.
    """

    added: tuple[bytes, ...] = field(repr=False)
    subtracted: tuple[bytes, ...] = field(repr=False)
    has_fallback: bool = False

    @classmethod
    def of(cls, me: str, secrets: Mapping[str, bytes], *, has_fallback: bool = False) -> Self:
        """Return a member's mask for secure aggregation, built from the secrets that it shares with the others.

        Args:
            me: The member's MSP id. In each pair, the id that sorts later adds and the other subtracts.
            secrets: The pairwise secrets, by the other member's MSP id.
            has_fallback: Whether the task has `masking.fallback`.
        """
        return cls(
            tuple(secret for other, secret in secrets.items() if me > other),
            tuple(secret for other, secret in secrets.items() if me < other),
            has_fallback,
        )

    def replacing(self, other: Self) -> Self:
        """Return this mask minus the mask `other`: adding it to masked values swaps `other` for this mask."""
        return type(self)(self.added + other.subtracted, self.subtracted + other.added, self.has_fallback)

    def apply(self, values: Values) -> None:
        """Add the mask to `values` in place, using all cores."""
        starts = iter(range(0, values.size, BLOCK))  # shared: each free thread takes the next block

        def work(_thread: int) -> None:
            self.apply_to_blocks(values, starts)

        threads = min(pipeline.cores(), -(-values.size // BLOCK))
        pipeline.run([Step(work, ordered=False)], threads, threads)

    def added_to(self, wide: npt.NDArray[np.int64] | None) -> npt.NDArray[np.int64] | None:
        """Return a copy of an update's wide values with the mask added; None if it has none."""
        if wide is None:
            return None
        masked = wide.astype(np.int64)
        self.apply(masked)
        return masked

    def remover(self) -> Callable[[Values], None]:
        """Return a function that subtracts the mask in place from an update's slices, given from first to last."""
        pairs: list[tuple[bytes, np.ufunc]] = [(secret, np.subtract) for secret in self.added]
        pairs += [(secret, np.add) for secret in self.subtracted]
        ciphers = {
            width: [(_aes_ctr_encryptor(secret, self._first_counter(width)), undo) for secret, undo in pairs]
            for width in (2, 4, 8)
        }

        def remove(values: Values) -> None:
            for cipher, undo in ciphers[values.itemsize]:
                undo(values, np.frombuffer(cipher.update(bytes(values.nbytes)), f"<i{values.itemsize}"), out=values)

        return remove

    def _first_counter(self, width: int) -> int:
        """Return the counter block at which the keystream of values with so many bytes begins."""
        return {2: _NARROW_START * self.has_fallback, 4: 0, 8: _WIDE_START}[width]

    def apply_to_blocks(self, values: Values, starts: Iterable[int]) -> None:
        """Add the mask in place to the slices of `values` that begin at the offsets in `starts`.

        Each slice has up to `BLOCK` elements. Several threads may share one iterator `starts` to divide the work.
        """
        ciphers: list[tuple[CipherContext, np.ufunc]] = [(_aes_ctr_encryptor(secret), np.add) for secret in self.added]
        ciphers += [(_aes_ctr_encryptor(secret), np.subtract) for secret in self.subtracted]
        stream = np.empty(min(values.size, BLOCK), f"<u{values.itemsize}")
        first = self._first_counter(values.itemsize)
        for start in starts:
            part = values[start : start + BLOCK].view(stream.dtype)
            keystream = stream[: part.size]
            plain, into = _ZEROS.view(np.uint8)[: part.nbytes].data, keystream.view(np.uint8).data
            counter = (first + start * values.itemsize // _AES_BLOCK).to_bytes(16, "big")
            for cipher, combine in ciphers:
                cipher.reset_nonce(counter)
                cipher.update_into(plain, into)
                combine(part, keystream, out=part)  # unsigned integers wrap around, which gives the modulus


def pair_mask(me: str, secrets: Mapping[str, bytes], size: int) -> UInt32:
    """Return the sum of a member's pairwise masks for secure aggregation, as a uint32 array of `size` elements."""
    mask = np.zeros(size, np.int32)
    PairMask.of(me, secrets).apply(mask)
    return mask.view(np.uint32)


def _aes_ctr_encryptor(secret: bytes, counter: int = 0) -> CipherContext:
    return Cipher(AES(secret), CTR(counter.to_bytes(16, "big"))).encryptor()
