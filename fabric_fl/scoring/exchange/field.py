"""Arithmetic on arrays modulo the prime 2^61 - 1, and Shamir's secret sharing.

References:
    Shamir 1979, How to Share a Secret.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from itertools import pairwise
from math import prod

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CTR

from fabric_fl.scoring.blas import single_threaded_blas

Elements = npt.NDArray[np.uint64]
"""Numbers from 0 to `PRIME` - 1."""
Limbs = npt.NDArray[np.float64]

_BITS = 61
PRIME = (1 << _BITS) - 1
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


def limbs(rows: Elements) -> Limbs:
    """Return each element's four pieces of 16 bits, `[4, rows, columns]`, which floats multiply and add exactly."""
    pieces = np.ascontiguousarray(rows, "<u8").view("<u2").reshape(*rows.shape, 4)
    return np.ascontiguousarray(pieces.transpose(2, 0, 1), np.float64)


def inner_products(left: Limbs, right: Limbs) -> Elements:
    """Return the inner product of each left row with each right row. It is exact for up to 2^19 columns."""
    with single_threaded_blas(may_wait=False):  # Other validators wait for a holder's answers.
        flat = left.reshape(-1, left.shape[2]) @ right.reshape(-1, right.shape[2]).T
    parts = flat.reshape(4, left.shape[1], 4, right.shape[1])
    total = np.zeros((left.shape[1], right.shape[1]), np.uint64)
    for place in range(7):
        part = np.add.reduce([parts[n, :, place - n] for n in range(4) if 0 <= place - n < 4]).astype(np.uint64)
        turn = 16 * place % _BITS  # Modulo this prime, multiplying by a power of two rotates the bits.
        total += ((part << np.uint64(turn)) & _PRIME) | (part >> np.uint64(_BITS - turn))
    return reduced(total)


def matmul(left: Elements, right: Elements) -> Elements:
    """Return the matrix product."""
    return inner_products(limbs(left), limbs(right.T))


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

    The polynomial is new in each call. Two sharings with the same one would show their difference to any holder. It is
    drawn by its forward differences at 0, so that each further value takes only additions.
    """
    differences = np.concatenate([secret[None], pseudorandom(os.urandom(32), degree, *secret.shape)])
    shares = np.empty((count, *secret.shape), np.uint64)
    for each in shares:
        for lower, higher in pairwise(differences):
            lower += higher  # noqa: PLW2901 -- It changes the row in place.
            np.minimum(lower, lower - _PRIME, out=lower)
        each[...] = differences[0]
    return shares


def lagrange(point: int, count: int) -> int:
    """Return the factor of the share at `point` in the secret, given the shares for the points 1 to `count`."""
    return prod(x * pow(x - point, -1, PRIME) for x in range(1, count + 1) if x != point) % PRIME
