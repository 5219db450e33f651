"""Sketches: k random signed sums of a vector, from which each member of a masked group is scored.

The matrix R has one entry of +1 or -1 for each weight, and follows from a seed that nobody knows before all updates are
fixed. R is linear, so the sketch of a masked update, less the sketches of its masks, is the sketch of the update.
docs/codec.md defines the arithmetic.

References:
    Charikar, Chen and Farach-Colton 2002, Finding Frequent Items in Data Streams: the count sketch.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Self

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CTR

from fabric_fl.aggregation.quantisation import Int32
from fl_chaincode.canonical import H

_BLOCK = 1 << 16
"""Elements that are summed at once. So many integers of 32 bits add up exactly in float64, in any order."""


@dataclass(frozen=True)
class Projection:
    """The matrix R of one round.

    Attributes:
        seed: 32 bytes.
        k: Number of sums, a power of two.
    """

    seed: bytes
    k: int

    @classmethod
    def of_round(cls, task: str, number: int, nonces: Mapping[str, str], k: int) -> Self:
        """Return the projection that follows from the nonces that all members have revealed, by MSP id."""
        return cls(bytes.fromhex(H("fl/sketch/v1", task, number, *(nonces[member] for member in sorted(nonces)))), k)

    def floats(self, *vectors: npt.NDArray[Any]) -> npt.NDArray[np.float64]:
        """Return R v for each of the flat, equally long vectors, `float64[vectors, k]`."""
        return self._sums(vectors[0].size, [_blocks(vector) for vector in vectors], np.float64)

    def integers(self, *vectors: npt.NDArray[np.int32 | np.uint32]) -> Int32:
        """Return R v modulo 2^32 for each of the flat, equally long vectors, `int32[vectors, k]`."""
        return self._sums(vectors[0].size, [_blocks(vector) for vector in vectors], np.int64).astype(np.int32)

    def masks(self, secrets: Mapping[str, bytes], size: int) -> dict[str, str]:
        """Return R m for the keystream m of each pairwise secret, as the ledger records it: little-endian, in hex.

        Args:
            secrets: The round's pairwise secrets, by the other member's MSP id.
            size: Number of weights.
        """
        sums = self._sums(size, [_keystream(secret, size, "<i4") for secret in secrets.values()], np.int64)
        return {other: row.astype("<u4").tobytes().hex() for other, row in zip(secrets, sums, strict=True)}

    def transposed(self, sums: npt.NDArray[np.float64], size: int) -> npt.NDArray[np.float32]:
        """Return R^T times `sums`, `float32[size]`: the vector whose product with any v is that of `sums` with R v."""
        signed = np.concatenate([sums, -sums], dtype=np.float32)
        return np.concatenate([signed[stream & (2 * self.k - 1)] for stream in _keystream(self.seed, size, "<u2")])

    def _sums(self, size: int, vectors: list[Iterable[npt.NDArray[Any]]], dtype: type) -> npt.NDArray[Any]:
        sums: npt.NDArray[Any] = np.zeros((len(vectors), 2 * self.k), dtype)
        for stream, *parts in zip(_keystream(self.seed, size, "<u2"), *vectors, strict=True):
            cells = (stream & (2 * self.k - 1)).astype(np.intp)
            for row, part in enumerate(parts):
                sums[row] += np.bincount(cells, part, 2 * self.k).astype(dtype)
        return sums[:, : self.k] - sums[:, self.k :]


def unmasked(member: str, sketch: Int32, masks: Mapping[str, str]) -> Int32:
    """Return z = R x, the sketch of a member's weighted update, `int32[k]`.

    Args:
        member: The member's MSP id.
        sketch: R y, the sketch of its masked update.
        masks: R m for each of its partners, as `Projection.masks` returns them.
    """
    z = sketch.copy()
    for other, text in masks.items():
        undo = np.subtract if member > other else np.add
        undo(z, np.frombuffer(bytes.fromhex(text), "<i4"), out=z)  # int32 wraps around, as the masks do
    return z


def _blocks(vector: npt.NDArray[Any]) -> Iterator[npt.NDArray[Any]]:
    return (vector[start : start + _BLOCK] for start in range(0, vector.size, _BLOCK))


def _keystream(key: bytes, size: int, dtype: str) -> Iterator[npt.NDArray[Any]]:
    """Yield `size` numbers of AES-256-CTR from counter block zero, in blocks that share one buffer."""
    cipher = Cipher(AES(key), CTR(bytes(16))).encryptor()
    zeros, buffer = np.zeros(min(size, _BLOCK), dtype), np.empty(min(size, _BLOCK), dtype)
    for start in range(0, size, _BLOCK):
        block = buffer[: size - start]
        cipher.update_into(zeros[: block.size].view(np.uint8).data, block.view(np.uint8).data)
        yield block
