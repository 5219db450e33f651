"""Alternative payment rules that fabric-fl does not offer, as baselines for the payment benchmarks.

Each returns the members' shares of the reward budget.

They see all held-out records together, which no organisation in a real task does.

References:
    Song et al. 2019, Profit Allocation for Federated Learning (per-round Shapley values, there called MR).
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from bench.pay.coalitions import Trained, coalitions, shapley_values
from bench.pay.data import Examples
from bench.pay.networks import Network, l2_norm


def normalised(values: np.ndarray) -> np.ndarray:
    """Scale values to shares that sum to 1 on the last axis.

    Negative values count as 0; all zeros give equal shares.
    """
    values = np.maximum(values, 0).astype(np.float64)
    total = values.sum(-1, keepdims=True)
    return np.where(total > 0, values / np.maximum(total, 1e-300), 1 / values.shape[-1])


def rival_shares(
    network: Network, trained: Trained, training: Sequence[Examples], holdouts: Sequence[Examples]
) -> dict[str, np.ndarray]:
    """Return what the members would get under baseline payment rules, such as equal pay or leave-one-out.

    The dict has, for each rule's name, an array of the members' shares of the reward budget.
    """
    count, models, updates = len(training), trained.models, trained.updates
    x, y = (np.concatenate(arrays) for arrays in zip(*holdouts, strict=True))
    weights = coalitions(count) * trained.shares
    weights = (weights / np.maximum(weights.sum(1, keepdims=True), 1e-9)).astype(np.float32)
    losses = network.loss(models[:-1, None] + weights @ updates, x, y)
    gains = losses[:, :1] - losses  # of each coalition's mean update, [round, coalition]
    without_one = gains[:, 2**count - 1 - 2 ** np.arange(count)]
    changes = np.diff(models, axis=0)[:, None]
    halfway = (models[1:] + models[:-1])[:, None] / 2
    gradients = network.gradient(halfway, x, y, np.full(len(y), 1 / len(y), np.float32))
    return {
        "equal pay": normalised(np.ones(count)),
        "by records": normalised(np.array([len(part.y) for part in training])),
        "per-round Shapley": normalised(shapley_values(gains.sum(0))),
        "leave-one-out": normalised(gains[:, -1:] - without_one).mean(0),
        "cosine with the mean update": normalised(
            (updates / l2_norm(updates) * changes / l2_norm(changes)).sum((0, 2))
        ),
        "path integral": normalised(-(gradients * updates).sum((0, 2)) * trained.shares),
    }
