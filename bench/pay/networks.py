"""Small neural networks in numpy that train many simulated runs at once, to speed up the payment benchmarks.

With one run at a time, those benchmarks take hours.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from bench.pay.data import Dataset, Examples

BATCH = 16


class Stack(NamedTuple):
    """The data of every organisation in several simulated training runs, zero-padded into arrays of one shape.

    Attributes:
        x: The features, `[run, organisation, example, feature]`.
        y: The targets, `[run, organisation, example, output]`.
        sizes: The number of examples before padding, `[run, organisation]`.
    """

    x: np.ndarray
    y: np.ndarray
    sizes: np.ndarray

    @classmethod
    def of(cls, runs: Sequence[Sequence[Examples]]) -> Stack:
        """Stack the examples of every organisation in several simulations into arrays, so that all can train at once.

        The arrays' axes are simulation, organisation, example and column. Smaller data sets are padded with zeros.
        """
        sizes = np.array([[len(part.y) for part in run] for run in runs])
        x, y = (np.zeros((*sizes.shape, sizes.max(), array.shape[1]), np.float32) for array in runs[0][0])
        for run, member in np.ndindex(sizes.shape):
            x[run, member, : sizes[run, member]], y[run, member, : sizes[run, member]] = runs[run][member]
        return cls(x, y, sizes)


class Network:
    """A linear model, or a neural network with one ReLU or tanh hidden layer, in numpy.

    Its methods take the weights as a flat vector. Leading axes are batch axes, so many models can be computed at once.
    """

    def __init__(self, dataset: Dataset, hidden: int, *, is_tanh: bool = False) -> None:
        self._kind, self._is_tanh = dataset.kind, is_tanh
        self.is_regression = dataset.kind == "regression"
        self._shapes = list(pairwise([dataset.x.shape[1], *([hidden] if hidden else []), dataset.y.shape[1]]))

    def initial(self, random: np.random.Generator) -> np.ndarray:
        """Draw initial weights as Keras does (Glorot uniform, with zero biases), as one flat vector."""
        layers = [np.r_[random.uniform(-1, 1, a * b) * (6 / (a + b)) ** 0.5, np.zeros(b)] for a, b in self._shapes]
        return np.concatenate(layers).astype(np.float32)

    def loss(self, weights: np.ndarray, x: np.ndarray, y: np.ndarray) -> np.ndarray:
        """Return the mean cross-entropy or squared error of the examples."""
        outputs = self._forward(weights, x)[0]
        if self._kind == "classes":
            losses = np.log(np.exp(outputs).sum(-1)) - (outputs * y).sum(-1)
        else:
            losses = (np.logaddexp(0, outputs) - y * outputs if self._kind == "binary" else (outputs - y) ** 2)[..., 0]
        return losses.mean(-1, dtype=np.float64)

    def accuracy(self, weights: np.ndarray, x: np.ndarray, y: np.ndarray) -> float:
        """Return the share of the examples that one classifier gets right."""
        outputs = self._forward(weights, x)[0]
        return float(np.mean((outputs > 0) == y if self._kind == "binary" else outputs.argmax(-1) == y.argmax(-1)))

    def gradient(self, weights: np.ndarray, x: np.ndarray, y: np.ndarray, counts: np.ndarray) -> np.ndarray:
        """Return the gradient of the weighted sum of the examples' losses; `counts` has each example's weight."""
        outputs, kernels, inputs = self._forward(weights, x)
        error = self._error(outputs, y) * counts[..., None]
        parts: list[np.ndarray] = []
        for layer in reversed(range(len(kernels))):
            parts[:0] = [(inputs[layer].swapaxes(-1, -2) @ error).reshape(*error.shape[:-2], -1), error.sum(-2)]
            if layer:
                slope = 1 - inputs[layer] ** 2 if self._is_tanh else inputs[layer] > 0
                error = (error @ kernels[layer].swapaxes(-1, -2)) * slope
        return np.concatenate(parts, -1)

    def train(
        self, weights: np.ndarray, data: Stack, rate: float, epochs: int, random: np.random.Generator
    ) -> np.ndarray:
        """Run local SGD at each organisation of several simulations at once, and return the changes of the weights.

        The result's axes are `[run, organisation, weight]`, where a run is one simulation.
        """
        runs, members, most, _ = data.x.shape
        local = np.repeat(weights[:, None], members, 1)
        is_real = np.arange(most) < data.sizes[..., None]
        run, member, _ = np.ogrid[:runs, :members, :1]
        for _ in range(epochs):
            order = np.argsort(random.random(is_real.shape) + ~is_real, -1)
            for start in range(0, most, BATCH):
                batch = order[..., start : start + BATCH]
                counts = is_real[..., start : start + BATCH].astype(np.float32)
                counts *= np.float32(rate) / np.maximum(counts.sum(-1, keepdims=True), BATCH // 2)
                local -= self.gradient(local, data.x[run, member, batch], data.y[run, member, batch], counts)
        return local - weights[:, None]

    def _forward(self, weights: np.ndarray, x: np.ndarray) -> tuple[np.ndarray, list[np.ndarray], list[np.ndarray]]:
        """Run the network's forward pass on `x`; return its outputs, and each layer's weight matrix and inputs.

        Backpropagation needs the two lists.
        """
        kernels: list[np.ndarray] = []
        inputs: list[np.ndarray] = []
        start = 0
        for a, b in self._shapes:
            inputs.append(x if not inputs else np.tanh(x) if self._is_tanh else np.maximum(x, 0))
            kernels.append(weights[..., start : start + a * b].reshape(*weights.shape[:-1], a, b))
            x = inputs[-1] @ kernels[-1] + weights[..., None, start + a * b : start + a * b + b]
            start += a * b + b
        if self._kind == "classes" and abs(x).max() > 60:  # Training uphill would make the softmax overflow.
            x = x - x.max(-1, keepdims=True)
        return x, kernels, inputs

    def _error(self, outputs: np.ndarray, y: np.ndarray) -> np.ndarray:
        """Return the gradient of the cross-entropy or the squared error with respect to the outputs."""
        if self._kind == "classes":
            odds = np.exp(outputs)
            return odds / (odds @ np.ones((y.shape[-1], 1), np.float32)) - y
        return 0.5 + 0.5 * np.tanh(outputs / 2) - y if self._kind == "binary" else 2 * (outputs - y)


def l2_norm(vectors: np.ndarray) -> np.ndarray:
    """Return the L2 norms along the last axis, which is kept. They are never 0, so dividing by them is safe."""
    return np.sqrt(np.einsum("...i,...i", vectors, vectors))[..., None] + 1e-20
