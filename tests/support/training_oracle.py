"""Federated training in plain numpy, from the papers and the manual. It imports nothing of the product.

The network has two inputs, a layer of tanh units and one output, and minimises the mean squared error. Its weights
are one vector: the first kernel and bias, then the second kernel and bias.

References:
    McMahan et al. 2017 (FedAvg); Li et al. 2020 (FedProx); Hsu et al. 2019 (FedAvgM); Reddi et al. 2021, Algorithm 2.
    Yin et al. 2018 (median, trimmed mean); Blanchard et al. 2017 (Krum), with the neighbours of codec.md.
    Karimireddy et al. 2020 (SCAFFOLD), with the differences that docs/train/non-iid.md states.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from statistics import median_high, median_low
from typing import Any

import numpy as np
from independent_round import H, guard

Data = tuple[np.ndarray, np.ndarray]


def gradient(w: np.ndarray, x: np.ndarray, y: np.ndarray) -> np.ndarray:
    layers = w[:-1].reshape(4, -1)
    hidden = np.tanh(x @ layers[:2] + layers[2])
    error = 2 * (hidden @ layers[3] + w[-1] - y) / len(y)
    inner = np.outer(error, layers[3]) * (1 - hidden**2)
    return np.concatenate([(x.T @ inner).ravel(), inner.sum(axis=0), hidden.T @ error, [error.sum()]])


class Federation:
    """The members and the server of one task.

    Args:
        task: The task's JSON. `own`, if it is there, stands for the last layer.
        initial: The initial weights.
        data: Each member's features and labels.

    Attributes:
        w: The global model.
        has_clipped: Whether a bound has changed any update.
        has_left_out: Whether the guard has left out or shortened any update.
    """

    def __init__(self, task: Mapping[str, Any], initial: np.ndarray, data: Mapping[str, Data]) -> None:
        self.w, self.has_clipped = initial.astype(float), False
        self.has_left_out, self._lengths = False, None
        self._latest: dict[str, Any] = {}
        self._task, self._training, self._data = task, task["training"], data
        size, units = len(initial), len(initial) // 4
        self._tensors = (2 * units, units, units, 1)
        self._is_own = (np.arange(size) >= 3 * units) & ("own" in task)
        self._own = dict.fromkeys(data, self.w)
        self._correction = {member: np.zeros(size) for member in data}
        self._largest_weight = dict.fromkeys(data, 0.0)
        self._before, self._squares = self.w, 0.0
        self._m, self._v = np.zeros(size), np.full(size, float(task["server"].get("initial_preconditioner_value", 0)))

    def run_round(
        self,
        j: int,
        trained: Mapping[str, int],
        summands: Sequence[Sequence[str]],
        rounded: Mapping[str, np.ndarray | None] | None = None,
    ) -> set[str]:
        """Make the j-th model, and return whose updates are in it.

        Args:
            j: The number of the model.
            trained: Who has trained for it, and last in which round.
            summands: Whose updates have arrived: each member by itself, or whole masked groups.
            rounded: With `bits`, each member's update after random rounding. It must be a rounding of the oracle's.
                A member that has asked for 32 bits has None, and its group then rounds nothing.
        """
        sent = {member: self._clipped(self._train(member, j, number)) for member, number in trained.items()}
        sizes = {member: len(self._data[member][1]) for member in sent}
        totals = [sum(sizes[member] for member in group) for group in summands]
        if "guard" in self._task and "masking" in self._task:
            sent = self._shortened(sent, [member for group in summands for member in group])
        if "bits" in self._task and (j > 1 or "masking" not in self._task):
            for group, total in zip(summands, totals, strict=True):
                for member in group if all(rounded[member] is not None for member in group) else ():
                    self._require_rounding(sent[member], rounded[member], sizes[member] / total)
                    sent[member] = rounded[member]
        if "guard" in self._task and "masking" not in self._task:
            summands = self._guarded(summands, sent)
            totals = [sizes[member] for (member,) in summands]
        means = [np.average([sent[m] for m in group], 0, [sizes[m] for m in group]) for group in summands]
        lower_median = sorted(totals)[(len(totals) - 1) // 2]
        weights = np.minimum(totals, self._task["aggregation"].get("heaviest", math.inf) * lower_median)
        kept, mean = self._combine(np.array(means), weights)
        if self._training.get("algorithm") == "scaffold":
            most = max(sizes[member] for group in summands for member in group)
            length = self._rate(j) * self._training["epochs"] * math.ceil(most / self._training["batch_size"])
            for group, weight, total in zip(summands, weights, totals, strict=True):
                for member in group:
                    self._correct(member, weight * sizes[member] / total, (sent[member] - mean) / length)
        self._step(mean)
        return {member for index in kept for member in summands[index]}

    def _facts(self, who: str, update: np.ndarray) -> dict[str, Any]:
        """Return what the guard knows about an update. Under masks, its length is coarse."""
        q = update * 2 ** self._task["quantisation"]["f"]
        square, is_wide = int(q @ q), np.abs(q).max() > self._task["quantisation"]["bound"]
        length = math.isqrt(2 ** square.bit_length() // 2 if "masking" in self._task else square)
        return {"length": [length] * 2, "n": len(self._data[who][1]), "is_wide": is_wide}

    def _judged(self, updates: Mapping[str, Any]) -> dict[str, Any]:
        f = self._task["quantisation"]["f"]
        return guard({"guard": self._task["guard"], "f": f, "before": self._lengths, "updates": updates})

    def _shortened(self, sent: Mapping[str, np.ndarray], included: Sequence[str]) -> dict[str, np.ndarray]:
        """Return masked updates as their senders shorten them. All trainers have trained for the first model."""
        present, result = {who: self._facts(who, update) for who, update in sent.items()}, dict(sent)
        self._latest = self._latest or present
        for who, update in sent.items():
            compared = self._latest | {who: present[who]}
            if who in self._judged(compared)["suspects"]:
                median = median_high(each["length"][0] for each in compared.values() if each["length"][0])
                result[who] = update * median / 2 ** self._task["quantisation"]["f"] / np.linalg.norm(update)
                self.has_left_out |= who in included
        self._lengths = self._judged({who: present[who] for who in included})
        self._latest = self._latest | {who: present[who] for who in included}
        return result

    def _guarded(self, summands: Sequence[Sequence[str]], sent: Mapping[str, np.ndarray]) -> list[Sequence[str]]:
        self._lengths = self._judged({who: self._facts(who, sent[who]) for (who,) in summands})
        kept = [group for group in summands if group[0] not in self._lengths["suspects"]]
        self.has_left_out |= len(kept) < len(summands)
        return kept

    def _rate(self, j: int) -> float:
        decay = float(self._training.get("decay", 1)) ** ((j - 1) // self._training.get("decay_every", 1))
        return float(self._training["learning_rate"]) * decay

    def _train(self, member: str, j: int, number: int) -> np.ndarray:
        (x, y), batch = self._data[member], self._training["batch_size"]
        seed = int(H("fl/train/v1", self._task["id"], j if "masking" in self._task else number, member)[:16], 16) >> 1
        w = first = np.where(self._is_own, self._own[member], self.w)
        for epoch in range(self._training["epochs"]):
            order = np.random.default_rng((seed, epoch)).permutation(len(y))
            for rows in np.split(order, range(batch, len(y), batch)):
                pull = float(self._training.get("mu", 0)) * (w - first)
                w = w - self._rate(j) * (gradient(w, x[rows], y[rows]) + pull - self._correction[member])
        self._own[member] = w
        return np.where(self._is_own, 0, first - w)

    def _clipped(self, update: np.ndarray) -> np.ndarray:
        limit = self._task["quantisation"]["bound"] / 2 ** self._task["quantisation"]["f"]
        limit *= 2**14 if self._task["quantisation"].get("wide") == "all" else 1
        sent = np.clip(update, -limit, limit)
        sent = sent * min(1.0, float(self._task["aggregation"].get("norm", math.inf)) / np.linalg.norm(sent))
        self.has_clipped |= not np.array_equal(sent, update)
        return sent

    def _require_rounding(self, update: np.ndarray, rounded: np.ndarray, share: float) -> None:
        """Check that each value is the nearest step above or below, as section 9 of codec.md defines the steps."""
        unit, bound = 2.0 ** -self._task["quantisation"]["f"], self._task["quantisation"]["bound"]
        if self._task["bits"] == 8:
            step = unit * 2 ** max(0, math.ceil(math.log2(np.abs(update).max() / unit / 127)))
        else:
            server = self._task["server"]
            is_adaptive = "epsilon" in server
            last_step = np.abs(self.w - self._before) / float(server["learning_rate"])
            changes = np.split(np.sqrt(self._v) if is_adaptive else last_step, np.cumsum(self._tensors[:-1]))
            largest = np.array([part.max() for part in changes]) * (1.25 if "beta_2" in server else 1)
            needed = np.minimum(16 * np.maximum(largest, median_low(largest[largest > 0])) / unit, bound)
            steps = np.repeat(2 ** np.maximum(0, np.ceil(np.log2(needed / 30_000))), self._tensors)
            step = unit * steps / share
            most = np.floor(np.minimum(30_000, bound // steps) * share) * step
            update = np.clip(update, -most, most)
        norm = float(self._task["aggregation"].get("norm", math.inf))
        shortened = 0.04 * np.abs(update) if np.linalg.norm(update) > 0.96 * norm else 0
        assert (np.abs(rounded - update) <= step + shortened + 1e-6).all(), (rounded - update, step)
        assert np.linalg.norm(rounded) <= norm * (1 + 1e-12)

    def _combine(self, updates: np.ndarray, weights: np.ndarray) -> tuple[Sequence[int], np.ndarray]:
        """Return which updates the rule keeps, and their mean."""
        rule, liars = self._task["aggregation"]["rule"], self._task["aggregation"].get("byzantine")
        every = range(len(updates))
        if rule in ("none", "norm-bound"):
            return every, np.average(updates, 0, weights)
        if rule == "own":  # `damped` of own_rules.py
            self._squares += (updates**2).sum()
            return every, np.average(updates, 0, np.sqrt(weights)) / (1 + self._squares)
        if rule == "median":
            return every, np.median(updates, axis=0)
        if rule == "trimmed-mean":
            return every, np.sort(updates, axis=0)[liars:-liars].mean(axis=0)
        distances = ((updates[:, np.newaxis] - updates) ** 2).sum(axis=2)
        scores = np.sort(distances)[:, : len(updates) - liars].sum(axis=1)  # The nearest is the update itself.
        kept = np.argsort(scores, kind="stable")[: 1 if rule == "krum" else len(updates) - liars]
        return list(kept), updates[kept].mean(axis=0)

    def _correct(self, member: str, weight: float, change: np.ndarray) -> None:
        total = self._largest_weight[member] * self._correction[member] + weight * change
        self._largest_weight[member] = max(self._largest_weight[member], weight)
        self._correction[member] = total / self._largest_weight[member]

    def _step(self, d: np.ndarray) -> None:
        step, self._before = self._task["server"]["step"], self.w
        given = {name: float(value) for name, value in self._task["server"].items() if name != "step"}
        if step in ("fedavg", "fedavgm"):
            self._m = given.get("momentum", 0) * self._m + d
            self.w = self.w - given["learning_rate"] * self._m
            return
        beta_1, beta_2 = given.get("beta_1", 0), given.get("beta_2", 0)
        self._m = beta_1 * self._m + (1 - beta_1) * d
        self._v = {
            "fedadagrad": self._v + d**2,
            "fedadam": beta_2 * self._v + (1 - beta_2) * d**2,
            "fedyogi": self._v - (1 - beta_2) * d**2 * np.sign(self._v - d**2),
        }[step]
        self.w = self.w - given["learning_rate"] * self._m / (np.sqrt(self._v) + given["epsilon"])
