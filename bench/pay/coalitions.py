"""Exact Shapley values: train the whole task again in every coalition of members.

References:
    Ghorbani and Zou 2019, Data Shapley.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from math import comb
from typing import NamedTuple

import numpy as np

from bench.pay.batches import MAX_WEIGHT_RATIO, NORM_BOUND
from bench.pay.data import Examples
from bench.pay.networks import BATCH, Network, Stack, l2_norm

Send = Callable[[int, np.ndarray, np.ndarray, np.ndarray], np.ndarray]
"""What the first member sends, given the round's number, its honest update, noise, and the model's last change."""


class Trained(NamedTuple):
    """The training history with all members, and the final model of each coalition.

    Attributes:
        models: The first model and that after each round, `[round + 1, weight]`.
        updates: Changes of the weights, `[round, member, weight]`.
        shares: Each member's weight in the mean, `[member]`.
        last_models: `[coalition, weight]`, in the order of `coalitions`; the empty one keeps the first model.
    """

    models: np.ndarray
    updates: np.ndarray
    shares: np.ndarray
    last_models: np.ndarray


@cache
def coalitions(count: int) -> np.ndarray:
    """Return the membership matrix `bool[coalition, member]` of all subsets of members, from empty to complete."""
    return np.arange(2**count)[:, None] >> np.arange(count) & 1 > 0


def shapley_values(worths: np.ndarray) -> np.ndarray:
    """Return each member's exact Shapley value from the value of every subset of members (see `coalitions`)."""
    count = len(worths).bit_length() - 1
    inside = coalitions(count)
    others = inside.sum(1, keepdims=True) - inside
    return worths @ (np.where(inside, 1, -1) / (count * np.vectorize(comb)(count - 1, others)))


@dataclass(frozen=True)
class Federation:
    """Simulates FedAvg for every subset (coalition) of the members at once, as exact Shapley values require.

    As in a fabric-fl task with default settings, each update's norm is clipped, and a member's weight in the average
    is capped at a multiple of the median weight.
    """

    network: Network
    training: Sequence[Examples]
    rate: float
    epochs: int
    rounds: int
    send: Send | None = None

    def train(self, first: np.ndarray, random: np.random.Generator) -> Trained:
        """Run FedAvg from the initial weights `first` for every subset (coalition) of the members at once.

        Return each coalition's final model, and every round's model and updates of the coalition of all members. A
        member has the same order of batches in all its coalitions.
        """
        data = Stack.of([self.training])
        sizes, inside = data.sizes[0], coalitions(len(self.training))[1:]
        joined = np.stack([np.flatnonzero(column) for column in inside.T])  # [member, its coalitions]
        middle = np.array([np.sort(sizes[members])[(members.sum() - 1) // 2] for members in inside])
        shares = inside * np.minimum(sizes, MAX_WEIGHT_RATIO * middle[:, None])
        shares = (shares / shares.sum(1, keepdims=True)).astype(np.float32)
        models = np.tile(first, (len(inside), 1))
        change, history, sent = np.zeros_like(models), [first], []
        for number in range(1, self.rounds + 1):
            updates = self._local_sgd_updates(models[joined], data, random)
            noise = random.standard_normal(len(first), np.float32)
            if self.send:  # The noise gets the norm of an honest update.
                noise *= np.median(l2_norm(updates[1:, -1])) / l2_norm(noise)
                updates[0] = self.send(number, updates[0], noise, change[joined[0]])
            updates *= np.minimum(1, NORM_BOUND / l2_norm(updates))
            change = np.zeros_like(models)
            for member, own in enumerate(joined):
                change[own] += shares[own, member, None] * updates[member]
            models = models + change
            history.append(models[-1])
            sent.append(updates[:, -1])
        return Trained(np.array(history), np.array(sent), shares[-1], np.r_[first[None], models])

    def _local_sgd_updates(self, models: np.ndarray, data: Stack, random: np.random.Generator) -> np.ndarray:
        """Run each member's local SGD on the model of each coalition that includes it, and return the weights' changes.

        The result's axes are `[member, coalition, weight]`.
        """
        local, member = models.copy(), np.arange(len(models))[:, None]
        is_real = np.arange(data.x.shape[2]) < data.sizes[0, :, None]
        for _ in range(self.epochs):
            order = np.argsort(random.random(is_real.shape) + ~is_real, -1)
            x, y = data.x[0, member, order][:, None], data.y[0, member, order][:, None]
            for start in range(0, is_real.shape[1], BATCH):
                batch = slice(start, start + BATCH)
                counts = is_real[:, None, batch].astype(np.float32)
                counts *= np.float32(self.rate) / np.maximum(counts.sum(-1, keepdims=True), 1)
                local -= self.network.gradient(local, x[:, :, batch], y[:, :, batch], counts)
        return local - models
