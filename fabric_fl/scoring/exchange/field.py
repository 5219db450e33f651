"""Arithmetic on arrays modulo the prime 2^61 - 1, and Shamir's secret sharing.

References:
    Shamir 1979, How to Share a Secret.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from math import prod

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CTR

Elements = npt.NDArray[np.uint64]
"""Numbers from 0 to `PRIME` - 1."""

_BITS = 61
PRIME = (1 << _BITS) - 1
_LIMB = 21
_PRIME = np.uint64(PRIME)


def to_field(integers: npt.ArrayLike) -> Elements:
    """Return integers modulo `PRIME`."""
    return np.asarray(np.asarray(integers, np.int64) % PRIME, np.uint64)


def signed(elements: Elements) -> npt.NDArray[np.int64]:
    """Return the integers of least magnitude that these elements stand for."""
    values = elements.astype(np.int64)
    return np.where(values > PRIME // 2, values - PRIME, values)


def reduced(words: Elements) -> Elements:
    """Return any unsigned numbers modulo `PRIME`, several times as quickly as a division would."""
    folded = (words & _PRIME) + (words >> np.uint64(_BITS))
    smallest: Elements = np.minimum(folded, folded - _PRIME)  # Below the prime, the difference wraps around.
    return smallest


def matmul(left: Elements, right: Elements) -> Elements:
    """Return the matrix product. With limbs of 21 bits, it is exact for inner dimensions up to 2^17."""
    lefts, rights = _limbs(left), _limbs(right)
    total = np.zeros((left.shape[0], right.shape[1]), np.uint64)
    for place in range(5):
        part = sum(np.einsum("ik,kj", lefts[n], rights[place - n]) for n in range(3) if 0 <= place - n < 3)
        turn = _LIMB * place % _BITS  # Modulo this prime, multiplying by a power of two rotates the bits.
        total += ((part << np.uint64(turn)) & _PRIME) | (part >> np.uint64(_BITS - turn))
    return reduced(total)


def _limbs(elements: Elements) -> list[Elements]:
    return [(elements >> np.uint64(_LIMB * n)) & np.uint64(2**_LIMB - 1) for n in range(3)]


def times(factors: Sequence[int], rows: Elements) -> Elements:
    """Return each row multiplied by its factor."""
    return matmul(np.diag(np.array(factors, np.uint64)), rows)


def keystream(key: bytes, size: int) -> bytes:
    """Return the first bytes of AES-256-CTR from counter block zero."""
    return Cipher(AES(key), CTR(bytes(16))).encryptor().update(bytes(size))


def pseudorandom(key: bytes, *shape: int) -> Elements:
    """Return the elements that a key determines: the upper 61 bits of each 8 bytes of its keystream."""
    words = np.frombuffer(keystream(key, 8 * prod(shape)), "<u8")
    return reduced(words >> np.uint64(64 - _BITS)).reshape(shape)


def share(secret: Elements, degree: int, count: int) -> Elements:
    """Return shares for the points 1 to `count`, `[count, *secret.shape]`, of which any `degree` reveal nothing.

    The coefficients are new in each call. Two sharings with the same ones would show their difference to any holder.
    """
    coefficients = np.vstack([secret.reshape(1, -1), pseudorandom(os.urandom(32), degree, secret.size)])
    powers = np.array([[pow(x, n, PRIME) for n in range(degree + 1)] for x in range(1, count + 1)], np.uint64)
    return matmul(powers, coefficients).reshape(count, *secret.shape)


def lagrange(point: int, count: int) -> int:
    """Return the factor of the share at `point` in the secret, given the shares for the points 1 to `count`."""
    return prod(x * pow(x - point, -1, PRIME) for x in range(1, count + 1) if x != point) % PRIME
