"""Fixed inputs and fixed weights, by which everybody finds out whether models of other libraries say the same."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass

import numpy as np

from fabric_fl.learning.datasets.convert import Array

APART = 1e-3
"""From this share of the largest answer on, two models are not the same."""

_PERIOD = 65_521  # a prime, so that no two rows of a matrix begin alike
_KEPT = 64


@dataclass(frozen=True)
class Probe:
    """What a module says of fixed inputs, with fixed numbers as trained weights.

    Attributes:
        shape: Of one input.
        high: Inputs are whole numbers below this; None where they are numbers from -1 to 1.
        answers: Some of the outputs, evenly chosen.
    """

    shape: tuple[int, ...]
    high: int | None = None
    answers: tuple[float, ...] = ()

    def inputs(self) -> Array:
        """Return two inputs, float32 or int64 `[2, *shape]`."""
        drawn = fixed_numbers((2, *self.shape), 0)
        return drawn if self.high is None else ((drawn + 1) / 2 * self.high).astype(np.int64)

    def kept(self, outputs: Array) -> tuple[float, ...]:
        """Return those of a module's outputs that are compared."""
        flat = outputs.reshape(-1)
        chosen = flat[np.linspace(0, len(flat) - 1, min(_KEPT, len(flat))).astype(np.int64)]
        return tuple(float(f"{value:.7g}") for value in chosen)

    def distance(self, outputs: Array) -> float:
        """Return how far a module's outputs are from `answers`, by the largest of these."""
        given, expected = np.array(self.kept(outputs)), np.array(self.answers)
        if given.shape != expected.shape or not np.isfinite(given).all():
            return float("inf")
        return float(np.abs(given - expected).max() / max(np.abs(expected).max(), 1e-30))


def fixed_numbers(shape: tuple[int, ...], place: int) -> Array:
    """Return float32 numbers from -1 to 1 that are the same everywhere and for ever; another row for each place."""
    drawn = hashlib.shake_256(b"fl/probe/v1").digest(2 * _PERIOD)
    numbers = (np.frombuffer(drawn, "<u2") / 32768 - 1).astype(np.float32)
    return np.resize(np.roll(numbers, -101 * place), shape)
