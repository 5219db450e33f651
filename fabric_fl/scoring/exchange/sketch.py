"""Sketches: vectors of at most 16,384 numbers that have nearly the inner products of a model's long ones.

A sketch gives each number a random sign, rotates each block of 16,384 at random, and adds the blocks. It is linear,
exact on integers, and changes a cosine by about 0.01. The sketch of a single block hides nothing.

References:
    Charikar, Chen and Farach-Colton 2002, Finding Frequent Items in Data Streams.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation import Layout
from fabric_fl.scoring.exchange.field import keystream

WIDTH = 2**14
"""The most numbers in a sketch."""

Slice = tuple[int, int, npt.NDArray[Any]]
"""A tensor's position, an offset within that tensor, and the flat values from there."""


class Sketcher:
    """Makes the sketches of one round.

    Args:
        seed: The round's seed, 32 bytes.
        layout: Names and shapes of the model's tensors.
        statistics: The positions of the running statistics. They count as zeros, because no gradient describes them.
    """

    def __init__(self, seed: bytes, layout: Layout, statistics: Collection[int] = ()) -> None:
        self._offsets, self._statistics = layout.offsets, statistics
        self.width = min(WIDTH, layout.size)
        blocks = -(-layout.size // self.width)
        stream = np.frombuffer(keystream(seed, blocks * (2 + WIDTH // 8)), np.uint8).reshape(blocks, -1)
        self._turns = stream[:, :2].copy().view("<u2").ravel() % self.width
        self._signs = stream[:, 2:]

    def of_floats(self, arrays: Iterable[npt.NDArray[Any]]) -> npt.NDArray[np.float64]:
        """Return the sketch of a model's tensors, given in order."""
        return self._sum(((place, 0, array.reshape(-1)) for place, array in enumerate(arrays)), np.float64)

    def of_integers(self, slices: Iterable[Slice]) -> npt.NDArray[np.int64]:
        """Return the exact sketch of integers."""
        return self._sum(slices, np.int64)

    def _sum(self, slices: Iterable[Slice], dtype: type[np.generic]) -> npt.NDArray[Any]:
        total: npt.NDArray[Any] = np.zeros(2 * self.width, dtype)  # The second half has what a rotation wraps around.
        for place, offset, values in slices:
            start, done = self._offsets[place] + offset, 0
            while place not in self._statistics and done < values.size:
                block, first = divmod(start + done, self.width)
                part = values[done : done + self.width - first]
                bits = np.unpackbits(self._signs[block], count=first + part.size, bitorder="little")[first:]
                total[first + int(self._turns[block]) :][: part.size] += part * (1 - 2 * bits.view(np.int8))
                done += part.size
        return np.asarray(total[: self.width] + total[self.width :])
