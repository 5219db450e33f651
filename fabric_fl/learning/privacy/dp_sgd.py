"""DP-SGD: record-level differential privacy by Poisson sampling, per-example gradient clipping and Gaussian noise.

A step sums the clipped gradients of a batch and adds noise. The privacy loss is computed in
fl_chaincode/governance/privacy_accountant.py, and that bound holds only under all of these conditions:

- Each record is sampled independently. A step with an empty batch still adds noise.
- A gradient is clipped by its L2 norm over all tensors together.
- The sum is divided by the expected batch size, never by the actual one.
- All randomness comes from the operating system, because every member knows the task's seed.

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
"""The optimizers that DP-SGD supports. Momentum belongs to the server step."""
_BITS = 53  # of a float64's precision


@dataclass(frozen=True)
class DPSGD:
    """The parameters of DP-SGD, with its sampling, clipping and noise.

    Attributes:
        deviation: Standard deviation of the noise on each element of the sum: the noise multiplier times `clip`.
        clip: Maximum L2 norm of one record's gradient.
        batches: Steps per epoch. Each record is sampled with probability 1/batches.
    """

    deviation: float
    clip: float
    batches: int

    @classmethod
    def of(cls, spec: PrivacySpec) -> Self:
        """Return the DP-SGD parameters for a task's `privacy` settings."""
        clip = float(spec.clip)
        return cls(float(spec.noise) * clip, clip, spec.batches)

    def poisson_sample(self, records: int, random: Random = os.urandom) -> npt.NDArray[np.int64]:
        """Return the indices of a Poisson-sampled batch."""
        if self.batches == 1:
            return np.arange(records)
        numbers = np.frombuffer(random(8 * records), "<u8")
        return np.flatnonzero(numbers < np.uint64(2**64 // self.batches))

    def clip_factors(self, squares: Float64) -> Float64:
        """Return `min(1, clip / norm)` for each squared gradient norm, or 0 if it is not finite."""
        norms = np.sqrt(squares)
        factors = np.divide(self.clip, norms, out=np.ones(len(norms)), where=norms > self.clip)
        return np.where(np.isfinite(norms), factors, 0.0)

    def step(self, total: Sequence[Float64], records: int, random: Random = os.urandom) -> Weights:
        """Return the noisy gradient: the sum of clipped gradients plus noise, divided by the expected batch size."""
        return [
            (part + self.deviation * normal(part.size, random).reshape(part.shape)) * self.batches / records
            for part in total
        ]


def require_sgd(optimizer: str) -> None:
    """Raise ModelError unless the optimizer is plain `sgd`, the only one that DP-SGD supports here.

    Raises:
        ModelError: The task names another optimizer (FL-MODEL-OPTION).
    """
    if optimizer not in OPTIMIZERS:
        known = ", ".join(OPTIMIZERS)
        raise ModelError(
            f"training with noise supports the optimizer {known}, not {optimizer!r}", code="FL-MODEL-OPTION"
        )


def train_dp_sgd(
    weights: Weights,
    records: int,
    noise: DPSGD,
    *,
    epochs: int,
    rate: float,
    at_once: int,
    clipped: Callable[[Weights, list[npt.NDArray[np.int64]]], Weights],
) -> Weights:
    """Return the weights after some epochs of DP-SGD.

    Args:
        weights: Initial weights.
        records: Number of training records.
        noise: The parameters of DP-SGD.
        epochs: Number of epochs. In each, a record is sampled once on average.
        rate: Learning rate.
        at_once: Maximum number of records whose gradients are computed together.
        clipped: Called with the weights and chunks of record indices; returns the sum of their clipped gradients.
    """
    for _ in range(epochs * noise.batches):
        drawn = noise.poisson_sample(records)
        parts = [drawn[start : start + at_once] for start in range(0, len(drawn), at_once)]
        step = noise.step(clipped(weights, parts), records)
        weights = [array - rate * direction for array, direction in zip(weights, step, strict=True)]
    return weights


def normal(count: int, random: Random = os.urandom) -> Float64:
    """Return `count` independent standard normal values (Box-Muller transform), float64[count]."""
    half = (count + 1) // 2
    numbers = np.frombuffer(random(16 * half), "<u8") >> np.uint64(64 - _BITS)
    first, second = (numbers.astype(np.float64) * 2.0**-_BITS).reshape(2, half)
    radius = np.sqrt(-2.0 * np.log1p(-first))  # 1 - first is in (0, 1]
    angle = 2.0 * np.pi * second
    deviates: Float64 = np.concatenate([radius * np.cos(angle), radius * np.sin(angle)])[:count]
    return deviates
