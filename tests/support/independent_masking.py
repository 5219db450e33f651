"""The masks of codec.md written a second time, from the text alone: X25519, HKDF and AES-256 in integers.

Slow and open to whoever measures time: it is for tests.

References:
    RFC 7748 (X25519), RFC 5869 (HKDF), FIPS 197 (AES).
"""

from __future__ import annotations

import hmac
import json
import struct
from collections.abc import Iterator, Mapping, Sequence
from fractions import Fraction
from statistics import median_low

P = 2**255 - 19


def x25519(scalar: bytes, point: bytes) -> bytes:
    k = int.from_bytes(scalar, "little") & ~7 & (1 << 255) - 1 | 1 << 254
    u = int.from_bytes(point, "little") % 2**255 % P
    x2, z2, x3, z3 = 1, 0, u, 1
    for bit in reversed(range(255)):
        if k >> bit & 1:
            x2, z2, x3, z3 = x3, z3, x2, z2
        a, b, c, d = x2 + z2, x2 - z2, x3 + z3, x3 - z3
        da, cb, aa, bb = d * a, c * b, a * a, b * b
        x3, z3 = (da + cb) ** 2 % P, u * (da - cb) ** 2 % P
        x2, z2 = aa * bb % P, (aa - bb) * (aa + 121665 * (aa - bb)) % P
        if k >> bit & 1:
            x2, z2, x3, z3 = x3, z3, x2, z2
    return (x2 * pow(z2, P - 2, P) % P).to_bytes(32, "little")


def public(private: bytes) -> bytes:
    return x25519(private, (9).to_bytes(32, "little"))


def hkdf(secret: bytes, info: bytes) -> bytes:
    extracted = hmac.digest(b"\0" * 32, secret, "sha256")
    return hmac.digest(extracted, info + b"\1", "sha256")


def pair_secret(
    private: bytes, other: bytes, task: str, number: int, names: Sequence[str], opened: str | None = None
) -> bytes:
    first, second = sorted(names)
    about = ["fl/mask/pair/v1", task, number, first, second, *([opened] if opened else [])]
    info = json.dumps(about, separators=(",", ":")).encode()
    return hkdf(x25519(private, other), info)


def _times(a: int, b: int) -> int:
    """In GF(2^8)."""
    product = 0
    while b:
        product ^= a * (b & 1)
        a = a << 1 ^ 0x11B * (a >> 7)
        b >>= 1
    return product


def _sbox() -> list[int]:
    box = []
    for value in range(256):
        inverse = next((candidate for candidate in range(256) if _times(value, candidate) == 1), 0)
        spread = inverse | inverse << 8
        box.append((inverse ^ spread >> 7 ^ spread >> 6 ^ spread >> 5 ^ spread >> 4) & 255 ^ 0x63)
    return box


SBOX = _sbox()
DOUBLE = [_times(value, 2) for value in range(256)]


def _schedule(key: bytes) -> list[list[int]]:
    words = [list(key[start : start + 4]) for start in range(0, 32, 4)]
    constant = 1
    for index in range(8, 60):
        word = words[-1]
        if index % 8 == 0:
            word = [SBOX[word[1]] ^ constant, SBOX[word[2]], SBOX[word[3]], SBOX[word[0]]]
            constant = _times(constant, 2)
        elif index % 8 == 4:
            word = [SBOX[byte] for byte in word]
        words.append([a ^ b for a, b in zip(word, words[-8], strict=True)])
    return [[byte for word in words[start : start + 4] for byte in word] for start in range(0, 60, 4)]


def _encrypt(schedule: Sequence[Sequence[int]], block: bytes) -> bytes:
    state = [a ^ b for a, b in zip(block, schedule[0], strict=True)]
    for number, key in enumerate(schedule[1:], start=1):
        state = [SBOX[state[(index + 4 * (index % 4)) % 16]] for index in range(16)]
        if number < 14:
            mixed = []
            for start in range(0, 16, 4):
                a, b, c, d = state[start : start + 4]
                every = a ^ b ^ c ^ d
                mixed += [
                    this ^ every ^ DOUBLE[this ^ following] for this, following in ((a, b), (b, c), (c, d), (d, a))
                ]
            state = mixed
        state = [a ^ b for a, b in zip(state, key, strict=True)]
    return bytes(state)


def keystream(secret: bytes, first: int = 0) -> Iterator[int]:
    """The uint32 numbers from the first-th on, a multiple of four."""
    schedule, counter = _schedule(secret), first // 4
    while True:
        yield from struct.unpack("<4I", _encrypt(schedule, counter.to_bytes(16, "big")))
        counter += 1


def mask(me: str, secrets: Mapping[str, bytes], size: int) -> list[int]:
    total = [0] * size
    for other, secret in secrets.items():
        sign = 1 if me.encode() > other.encode() else -1
        total = [(a + sign * b) % 2**32 for a, b in zip(total, keystream(secret), strict=False)]
    return total


def wide_mask(me: str, secrets: Mapping[str, bytes], size: int) -> list[int]:
    total = [0] * size
    for other, secret in secrets.items():
        sign, words = 1 if me.encode() > other.encode() else -1, keystream(secret, 4 * 2**127)
        total = [(a + sign * (next(words) + 2**32 * next(words))) % 2**64 for a in total]
    return total


def narrow_mask(me: str, secrets: Mapping[str, bytes], size: int, first_block: int = 0) -> list[int]:
    total = [0] * size
    for other, secret in secrets.items():
        sign = 1 if me.encode() > other.encode() else -1
        halves = (half for number in keystream(secret, 4 * first_block) for half in (number % 2**16, number // 2**16))
        total = [(a + sign * b) % 2**16 for a, b in zip(total, halves, strict=False)]
    return total


def narrow_shifts(changes: Sequence[Fraction], f: int, bound: int) -> list[int]:
    moved = [change for change in changes if change]
    needed = [min(16 * max(change, median_low(moved)) * 2**f, bound) if moved else bound for change in changes]
    return [next(s for s in range(18) if 30_000 * 2**s >= each) for each in needed]


def signed(value: int, bits: int = 32) -> int:
    return (value + 2 ** (bits - 1)) % 2**bits - 2 ** (bits - 1)


def shift(total_examples: int, bound: int) -> int:
    return max(0, (bound * total_examples).bit_length() - 30)


def weigh(delta: Fraction, num_examples: int, f: int, bound: int, e: int) -> int:
    """Where the product fits a float64, as in all vectors, nothing but the last step rounds."""
    limit = Fraction(bound, 2**f)
    return round(max(-limit, min(limit, delta)) * num_examples * Fraction(2) ** (f - e))


def group_mean(total: int, num_examples: int, bound: int, e: int) -> int:
    near = Fraction(float(total * 2**e) / float(num_examples))  # a correctly rounded division
    return max(-bound, min(bound, round(near)))


def possible(total: int, num_examples: int, members: int, bound: int, e: int) -> bool:
    return abs(total) * 2 ** (e + 1) <= 2 * bound * num_examples + members * 2**e
