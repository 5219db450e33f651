"""From secrets to masks: each secret's keystream, added by one member of a pair and subtracted by the other.

The keystream is AES-256-CTR from counter block zero, read as little-endian uint32, one stream over all elements in flat
order. Encrypting and adding release the interpreter's lock, so several threads can do it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Self

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CTR

from fabric_fl.aggregation import pipeline
from fabric_fl.aggregation.pipeline import Step
from fabric_fl.aggregation.quantisation import BLOCK, Int32

UInt32 = npt.NDArray[np.uint32]

_PER_COUNTER = 4  # elements in one block of AES
_PLAIN = np.zeros(BLOCK, np.uint32)  # what is encrypted; nobody ever writes there, so it takes no room in a cache
_PLAIN.flags.writeable = False


@dataclass(frozen=True)
class PairMask:
    """The sum of a member's masks modulo 2^32, which exists only where it is put on something.

    It is not made while the model trains: that would slow training down and take the memory of another model.

    Attributes:
        added: Secrets whose keystreams are added.
        subtracted: Those whose keystreams are subtracted.
    """

    added: tuple[bytes, ...] = field(repr=False)
    subtracted: tuple[bytes, ...] = field(repr=False)

    @classmethod
    def of(cls, me: str, secrets: Mapping[str, bytes]) -> Self:
        """Return a member's mask.

        Args:
            me: The member. Of each pair, the later name adds and the earlier one subtracts.
            secrets: That of each pair, by the other's name.
        """
        return cls(
            tuple(secret for other, secret in secrets.items() if me > other),
            tuple(secret for other, secret in secrets.items() if me < other),
        )

    def instead_of(self, other: Self) -> Self:
        """Return the numbers that replace the other mask by this one."""
        return type(self)(self.added + other.subtracted, self.subtracted + other.added)

    def put_on(self, values: Int32) -> None:
        """Add the mask to all values, on all cores."""
        starts = iter(range(0, values.size, BLOCK))  # whoever is free takes the next

        def work(_thread: int) -> None:
            self.put_on_blocks(values, starts)

        threads = min(pipeline.cores(), -(-values.size // BLOCK))
        pipeline.run([Step(work, ordered=False)], threads, threads)

    def put_on_blocks(self, values: Int32, starts: Iterable[int]) -> None:
        """Add the mask to the blocks that begin at `starts`, from which other threads may take theirs, too."""
        ciphers: list[tuple[CipherContext, np.ufunc]] = [(_cipher(secret), np.add) for secret in self.added]
        ciphers += [(_cipher(secret), np.subtract) for secret in self.subtracted]
        stream = np.empty(min(values.size, BLOCK), np.uint32)
        for start in starts:
            part = values[start : start + BLOCK].view(np.uint32)
            keystream = stream[: part.size]
            plain, into = _PLAIN[: part.size].view(np.uint8).data, keystream.view(np.uint8).data
            counter = (start // _PER_COUNTER).to_bytes(16, "big")
            for cipher, combine in ciphers:
                cipher.reset_nonce(counter)
                cipher.update_into(plain, into)
                combine(part, keystream, out=part)  # numpy's arrays wrap, as the ring does


def pair_mask(me: str, secrets: Mapping[str, bytes], size: int) -> UInt32:
    """Return a member's mask for `size` elements by itself; see `PairMask.of`."""
    mask = np.zeros(size, np.int32)
    PairMask.of(me, secrets).put_on(mask)
    return mask.view(np.uint32)


def _cipher(secret: bytes) -> CipherContext:
    return Cipher(AES(secret), CTR(bytes(16))).encryptor()
