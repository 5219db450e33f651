"""Noise in training, so that nobody can tell from a model whether a single record was there.

A step adds up the gradients of some records, each shortened to the same longest length, and noise that hides any one of
them. What this tells of a record is counted in fl_chaincode/governance/privacy_accountant.py, and holds only if
all of it is done so:

- Each record is in a step by a draw of its own. A step without any record is a step of noise alone.
- A gradient is shortened as a whole, over all tensors together.
- The sum is divided by how many records a step has on average, never by how many this one had.
- All randomness comes from the operating system: everybody can compute what follows from a task's seed.

References:
    Abadi et al. 2016, Deep Learning with Differential Privacy (arXiv 1607.00133).
    Box and Muller 1958, A Note on the Generation of Random Normal Deviates.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Self

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.errors import ModelError
from fl_chaincode.records import PrivacySpec

Float64 = npt.NDArray[np.float64]
Weights = list[Float64]

Random = Callable[[int], bytes]

OPTIMIZERS = ("sgd",)
"""Momentum belongs to the server step."""
_BITS = 53  # of a float64's precision


@dataclass(frozen=True)
class DPSGD:
    """What a task asks of the steps of training.

    Attributes:
        deviation: Of the noise that is added to each element of the sum.
        clip: The longest gradient of a record.
        batches: A record is in a step with the probability 1/batches.
    """

    deviation: float
    clip: float
    batches: int

    @classmethod
    def of(cls, spec: PrivacySpec) -> Self:
        clip = float(spec.clip)
        return cls(float(spec.noise) * clip, clip, spec.batches)

    def poisson_sample(self, records: int, random: Random = os.urandom) -> npt.NDArray[np.int64]:
        """Return the places of the records that are in the next step."""
        if self.batches == 1:
            return np.arange(records)
        numbers = np.frombuffer(random(8 * records), "<u8")
        return np.flatnonzero(numbers < np.uint64(2**64 // self.batches))

    def clip_factors(self, squares: Float64) -> Float64:
        """Return the factors that shorten gradients with these squared lengths to the allowed length."""
        lengths = np.sqrt(squares)
        shares = np.divide(self.clip, lengths, out=np.ones(len(lengths)), where=lengths > self.clip)
        return np.where(np.isfinite(lengths), shares, 0.0)

    def step(self, total: Sequence[Float64], records: int, random: Random = os.urandom) -> Weights:
        """Return the direction of a step: the sum of shortened gradients with noise, by the records of a step."""
        return [
            (part + self.deviation * normal(part.size, random).reshape(part.shape)) * self.batches / records
            for part in total
        ]


def require_sgd(optimizer: str) -> None:
    """Refuse another optimizer than sgd: momentum belongs to the server step.

    Raises:
        ModelError: It is another one (FL-MODEL-OPTION).
    """
    if optimizer not in OPTIMIZERS:
        known = ", ".join(OPTIMIZERS)
        raise ModelError(
            f"training with noise supports the optimizer {known}, not {optimizer!r}", code="FL-MODEL-OPTION"
        )


def trained_with_noise(
    weights: Weights,
    records: int,
    noise: DPSGD,
    *,
    epochs: int,
    rate: float,
    at_once: int,
    clipped: Callable[[Weights, list[npt.NDArray[np.int64]]], Weights],
) -> Weights:
    """Return the weights after some epochs, from which nobody can tell whether a single record was there.

    Args:
        weights: The initial ones.
        records: How many there are.
        noise: What the task asks for.
        epochs: In each, a record is in one step on average.
        rate: Of learning.
        at_once: Gradients of so many records are made at once.
        clipped: Called with weights and places of records, in parts; returns the sum of their shortened gradients.
    """
    for _ in range(epochs * noise.batches):
        drawn = noise.poisson_sample(records)
        parts = [drawn[start : start + at_once] for start in range(0, len(drawn), at_once)]
        step = noise.step(clipped(weights, parts), records)
        weights = [array - rate * direction for array, direction in zip(weights, step, strict=True)]
    return weights


def normal(count: int, random: Random = os.urandom) -> Float64:
    """Return so many independent normal deviates, float64[count]."""
    half = (count + 1) // 2
    numbers = np.frombuffer(random(16 * half), "<u8") >> np.uint64(64 - _BITS)
    first, second = (numbers.astype(np.float64) * 2.0**-_BITS).reshape(2, half)
    radius = np.sqrt(-2.0 * np.log1p(-first))  # 1 - first is in (0, 1]
    angle = 2.0 * np.pi * second
    deviates: Float64 = np.concatenate([radius * np.cos(angle), radius * np.sin(angle)])[:count]
    return deviates
