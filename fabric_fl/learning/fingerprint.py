"""Model fingerprints: outputs for fixed inputs and weights, to check that all organisations build the same model."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from functools import cache

import numpy as np

from fabric_fl.learning.datasets.convert import Array

OUTPUT_TOLERANCE = 1e-3
"""The distance at which two models count as different, relative to the largest expected output."""

_PERIOD = 65_521  # `fixed_numbers` repeats after so many values. It is a prime, so that a matrix's rows differ.
_COMPARED_OUTPUTS = 64


@dataclass(frozen=True)
class Probe:
    """A model's fingerprint: its outputs for fixed inputs, with fixed values in place of its trainable weights.

    Attributes:
        shape: Shape of one input.
        high: Exclusive upper bound of integer inputs; None if inputs are floats from -1 to 1.
        answers: An evenly spaced sample of the outputs.
    """

    shape: tuple[int, ...]
    high: int | None = None
    answers: tuple[float, ...] = ()

    def inputs(self) -> Array:
        """Return the two fixed pseudo-random inputs with which models are compared, float32 or int64 `[2, *shape]`."""
        drawn = fixed_numbers((2, *self.shape), 0)
        return drawn if self.high is None else ((drawn + 1) / 2 * self.high).astype(np.int64)

    def sample_outputs(self, outputs: Array) -> tuple[float, ...]:
        """Return up to 64 evenly spaced values of a model's outputs, to seven digits, for comparing models."""
        flat = outputs.reshape(-1)
        chosen = flat[np.linspace(0, len(flat) - 1, min(_COMPARED_OUTPUTS, len(flat))).astype(np.int64)]
        return tuple(float(f"{value:.7g}") for value in chosen)

    def distance(self, outputs: Array) -> float:
        """Return how far a model's outputs are from the reference outputs, relative to the largest of those.

        It is the largest absolute difference, or infinity if the numbers of values differ or one is not finite.
        """
        given, expected = np.array(self.sample_outputs(outputs)), np.array(self.answers)
        if given.shape != expected.shape or not np.isfinite(given).all():
            return float("inf")
        return float(np.abs(given - expected).max() / max(np.abs(expected).max(), 1e-30))


def fixed_numbers(shape: tuple[int, ...], place: int) -> Array:
    """Return an array of pseudo-random float32 values from -1 to 1, identical on all platforms, for testing models.

    `place` acts as the seed, so that different tensors can get different values.
    """
    # Each `place` starts at another offset; 101 is arbitrary.
    return np.resize(np.roll(_repeating_numbers(), -101 * place), shape)


def disturbed(weights: Array) -> Array:
    """Return weights with fixed noise, so that a layer which begins at zero hides no difference between two models."""
    scale = np.abs(weights).max(initial=0) or 1
    return np.asarray(weights + scale / 10 * fixed_numbers(weights.shape, 1), weights.dtype)


@cache
def _repeating_numbers() -> Array:
    drawn = hashlib.shake_256(b"fl/probe/v1").digest(2 * _PERIOD)
    numbers: Array = (np.frombuffer(drawn, "<u2") / 32768 - 1).astype(np.float32)
    return numbers
