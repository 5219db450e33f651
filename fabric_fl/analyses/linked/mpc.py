"""Numbers in four parts, of which each seat lacks one, and the moves by which seats compute with them.

All is arithmetic on unsigned 64-bit integers modulo 2^64, as in numpy. docs/crossing-protocol.md says why each
message tells its reader nothing.

References:
    Dalskov, Escudero and Keller 2021, Fantastic Four: Honest-Majority Four-Party Secure Computation with Malicious
        Security.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import combinations

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from fabric_fl.analyses.linked.errors import MessageError
from fl_chaincode.canonical import H

UInt64 = npt.NDArray[np.uint64]
Parts = list[UInt64 | None]
"""Part i of a table, `[rows, people]`; None is the one that this seat lacks."""
Shape = tuple[int, ...]

SEATS = (0, 1, 2, 3)
PAIRS = tuple(combinations(SEATS, 2))


def hashed(domain: str, *fields: str | int | bytes) -> bytes:
    """Return H of docs/codec.md as its 32 bytes."""
    return bytes.fromhex(H(domain, *fields))


def stream(key: bytes, label: str, shape: Shape) -> UInt64:
    """Return the keystream S(key, label) as a table."""
    cipher = Cipher(algorithms.AES(hashed("fl/cross/stream/v1", key, label)), modes.CTR(bytes(16))).encryptor()
    numbers = np.zeros(shape, "<u8")
    flat = numbers.reshape(-1).view(np.uint8)
    if flat.size:
        cipher.update_into(flat.data, flat.data)
    return numbers.astype(np.uint64, copy=False)


def others(*seats: int) -> tuple[int, ...]:
    """Return the other seats, ascending."""
    return tuple(seat for seat in SEATS if seat not in seats)


@dataclass(frozen=True)
class Received:
    """What an exchange has brought.

    Attributes:
        messages: Those that the seat wanted to read, by name.
        sizes: Bytes of every message of the exchange.
        digests: SHA-256 of every message, as 64 hex digits.
    """

    messages: Mapping[str, UInt64]
    sizes: Mapping[str, int]
    digests: Mapping[str, str]


@dataclass
class Exchange:
    """What one seat does in one exchange: it writes messages, and takes up those of others.

    Attributes:
        number: From 1.
        me: The seat.
        keys: K_i of the other seats.
        written: Its own messages, by name.
        names: Those of all messages.
        progress: What people read meanwhile.
    """

    number: int
    me: int
    keys: Mapping[int, bytes]
    written: dict[str, UInt64] = field(default_factory=dict)
    names: set[str] = field(default_factory=set)
    progress: str = ""
    _readers: dict[str, tuple[Shape, Callable[[UInt64], None]]] = field(default_factory=dict)

    @property
    def wanted(self) -> tuple[str, ...]:
        """Return the names of the messages that this seat reads."""
        return tuple(sorted(self._readers))

    def take(self, received: Received) -> None:
        """Take up what the others have written.

        Raises:
            MessageError: A message has another size than it must have.
        """
        for name, (shape, reader) in self._readers.items():
            message = received.messages[name]
            size = math.prod(length for length in shape if length >= 0)
            if message.size % size if -1 in shape else message.size != size:
                text = f"{name} has {message.size} numbers, and {size} belong there"
                raise MessageError(text, name, writers(name))
            reader(message.reshape(shape))

    def write(self, name: str, numbers: UInt64) -> None:
        """Write a message of one's own; its name ends with this seat among its writers."""
        self.names.add(name)
        self.written[name] = numbers

    def expect(self, name: str, shape: Shape | None = None, reader: Callable[[UInt64], None] | None = None) -> None:
        """Note a message of others, and who takes it up, if this seat reads it; -1 stands for a length of any size."""
        self.names.add(name)
        if reader is not None and shape is not None:
            self._readers[name] = shape, reader

    def masked(self, label: str, seat: int, name: str, shape: Shape) -> UInt64:
        """Return a keystream that hides something of a message from a seat."""
        return stream(self.keys[seat], f"{label}/{self.number}/{name}", shape)

    def bring(self, name: str, owner: int, shape: Shape, numbers: UInt64 | None) -> Parts:
        """Bring a table that only its owner knows.

        Returns:
            Its parts; that of the owner is there after `take`.
        """
        full, parts = f"{name}.{owner}", Parts(4 * [None])
        for seat in others(owner, self.me):
            parts[seat] = self.masked("in", seat, full, shape)
        if numbers is None:
            self.expect(full, shape, lambda message: _put(parts, owner, message))
            return parts
        rest = numbers.copy()
        for seat in others(owner):
            rest -= known(parts, seat)
        self.write(full, rest)
        return parts

    def share(
        self, name: str, authors: tuple[int, int], shape: Shape, numbers: Callable[[], UInt64], into: Parts
    ) -> None:
        """Add a table that two seats know to the parts of another one.

        Args:
            name: Of the message, without its authors.
            authors: The two, ascending.
            shape: Of the table.
            numbers: Returns it; asked of the authors alone.
            into: Is added to; what a message brings is there after `take`.
        """
        first, last = others(*authors)
        full = f"{name}.{authors[0]}{authors[1]}"
        if self.me != first:
            mask = self.masked("share", first, full, shape)
            _add(into, first, mask)
        if self.me in authors:
            rest = numbers() - mask
            _add(into, last, rest)
            self.write(full, rest + self.masked("lock", last, full, shape))
        elif self.me == first:
            self.expect(full, shape, lambda message: _add(into, last, message - self.masked("lock", last, full, shape)))
        else:
            self.expect(full)

    def open(self, name: str, shape: Shape, terms: Callable[[int, int], UInt64], hidden: int | None = None) -> UInt64:
        """Open a sum of products to all, or to all but one seat.

        Args:
            name: Of the message, without its authors.
            shape: Of the sum.
            terms: Returns, for i and j, what follows from parts i and j; asked where this seat knows both.
            hidden: The seat that does not learn it.

        Returns:
            The sum, which is complete after `take`; nothing but zeros for the hidden seat.
        """
        total = np.zeros(shape, np.uint64)
        names = {pair: "{}.{}{}".format(name, *others(*pair)) for pair in PAIRS}

        def locked(pair: tuple[int, int], full: str) -> UInt64 | None:
            return self.masked("lock", hidden, full, shape) if hidden in pair and hidden is not None else None

        def reader(pair: tuple[int, int], full: str) -> Callable[[UInt64], None]:
            def read(message: UInt64) -> None:
                lock = locked(pair, full)
                np.add(total, message if lock is None else message - lock, out=total)

            return read

        for pair, full in names.items():
            if self.me in pair:
                self.expect(full, shape, None if self.me == hidden else reader(pair, full))
                continue
            piece = terms(*pair)
            for seat in pair:
                one, other, last = sorted(written for lacking, written in names.items() if seat in lacking)
                if full == last:
                    piece = piece - self.masked("open", seat, one, shape) - self.masked("open", seat, other, shape)
                else:
                    piece = piece + self.masked("open", seat, full, shape)
            if self.me != hidden:
                total += piece
            lock = locked(pair, full)
            self.write(full, piece if lock is None else piece + lock)
        return total


def opened_product(x: Parts, y: Parts) -> Callable[[int, int], UInt64]:
    """Return the terms of Σ x·yᵀ over the people, `[rows of x, rows of y]`; see `Exchange.open`."""

    def terms(i: int, j: int) -> UInt64:
        a, b, c, d = known(x, i), known(x, j), known(y, i), known(y, j)
        if (i, j) == (0, 3):
            return a @ d.T + b @ (c + d).T
        return a @ (c + d).T + b @ c.T if j == i + 1 else a @ d.T + b @ c.T

    return terms


def opened_alone(x: Parts, y: Parts, weights: UInt64) -> Callable[[int, int], UInt64]:
    """Return the terms of Σ x·y, number by number, over each half of the people that `weights` has as a row of 0 and 1.

    They are `[halves, rows]`.
    """

    def terms(i: int, j: int) -> UInt64:
        a, b, c, d = known(x, i), known(x, j), known(y, i), known(y, j)
        products = a * d + b * c
        if j == i + 1:
            products += a * c
        if (i, j) == (0, 3):
            products += b * d
        return weights @ products.T

    return terms


def constant(people: int, me: int) -> Parts:
    """Return the parts of the public constant 1 for each person, `[1, people]`."""
    zeros = np.zeros((1, people), np.uint64)
    return [None if part == me else zeros + np.uint64(part == 0) for part in SEATS]


def nothing(shape: Shape, me: int) -> Parts:
    """Return the parts of zeros."""
    return [None if part == me else np.zeros(shape, np.uint64) for part in SEATS]


def mapped(change: Callable[..., UInt64], *tables: Parts) -> Parts:
    """Return what a function makes of each part that is known."""
    return [None if any(part is None for part in parts) else change(*parts) for parts in zip(*tables, strict=True)]


def writers(name: str) -> tuple[int, ...]:
    """Return the seats that write a message."""
    return tuple(map(int, name.partition(".")[2]))


def known(parts: Parts, seat: int) -> UInt64:
    """Return a part that this seat does not lack."""
    part = parts[seat]
    if part is None:
        raise ValueError(f"this party lacks part {seat}")
    return part


def _put(parts: Parts, seat: int, numbers: UInt64) -> None:
    parts[seat] = numbers


def _add(parts: Parts, seat: int, numbers: UInt64) -> None:
    parts[seat] = known(parts, seat) + numbers
