"""Measure how much of an array's update is lost when it is rounded to 8 or 16 bits."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from math import sqrt

import numpy as np

from fabric_fl.aggregation.codec import PACKED, UpdateBlob
from fabric_fl.aggregation.quantisation import BLOCK, Float64
from fabric_fl.aggregation.tensors import Tensors
from fabric_fl.aggregation.values import unpack


@dataclass
class ErrorSum:
    """The sums of squares of one array's update and of its rounding error, in units of the task's quantisation."""

    update: float = 0.0
    error: float = 0.0
    count: int = 0

    @property
    def relative(self) -> float:
        """The L2 norm of the error divided by that of the update; 0 if the update is 0."""
        return sqrt(self.error / self.update) if self.update else 0.0

    @property
    def typical(self) -> float:
        """The root of the mean squared error."""
        return sqrt(self.error / self.count) if self.count else 0.0

    def add(self, exact: Float64, rounded: Float64, unit: float = 1) -> None:
        """Add a flat slice of the array before and after rounding, in which 1 stands for `unit` units."""
        difference = rounded - exact
        self.update += float(np.einsum("i,i", exact, exact)) * unit**2  # `dot` would start the threads of a BLAS.
        self.error += float(np.einsum("i,i", difference, difference)) * unit**2
        self.count += exact.size


RoundingErrors = Mapping[str, ErrorSum]
"""Each array's sums, by its name."""


def packed_errors(q: Tensors, update: UpdateBlob) -> RoundingErrors:
    """Return the errors of an update with 8 bits, given the quantised values `q` from which it was made."""
    blocks, errors = np.asarray(update.tensors.arrays()[0], np.int8), {name: ErrorSum() for name in q}
    for (name, array), offset in zip(q.items(), q.layout.offsets, strict=False):
        for start in range(0, array.size, BLOCK):
            exact = array.reshape(-1)[start : start + BLOCK].astype(np.float64)
            row, skipped = divmod(offset + start, PACKED)
            sent = unpack(blocks[row : row + (skipped + exact.size - 1) // PACKED + 1])
            errors[name].add(exact, sent[skipped : skipped + exact.size].astype(np.float64))
    return errors
