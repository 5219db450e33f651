"""A synthetic model, for measurements that do not depend on its values. It imports only numpy."""

from __future__ import annotations

import numpy as np

_TENSOR = 1_000_000


def initial(weights: int) -> list[np.ndarray]:
    """Return float32 tensors of a million weights each, and one with the rest."""
    return [np.full(min(_TENSOR, weights - start), 0.01, np.float32) for start in range(0, weights, _TENSOR)]


def train(model: list[np.ndarray], seed: int) -> None:
    """Add noise to every weight in place, which takes almost no time."""
    noise = np.random.default_rng(seed).normal(0, 0.001, len(model[0])).astype(np.float32)
    for tensor in model:
        np.add(tensor, noise[: len(tensor)], out=tensor)
