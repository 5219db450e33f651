"""A small network in numpy: linear or with one hidden layer, with or without BatchNorm."""

from __future__ import annotations

from itertools import count, islice

import numpy as np

from bench.guard.habits import Habits
from bench.guard.rounds import Weights
from bench.pay.data import Examples

_EPSILON, _MOMENTUM = 1e-3, 0.1
_RATES = {"SGD": (0.1, 0.02), "momentum": (0.01, 0.002), "Adam": (0.003, 0.003)}
"""Each optimiser's usual learning rate for classes, and for a regression."""


def first_weights(inputs: int, hidden: int, outputs: int, random: np.random.Generator, *, has_norm: bool) -> Weights:
    """Return Glorot's initial weights; without a hidden layer, tiny ones."""

    def kernel(rows: int, columns: int) -> np.ndarray:
        return random.uniform(-1, 1, (rows, columns)) * (6 / (rows + columns)) ** 0.5

    if hidden:
        weights = {"inner": kernel(inputs, hidden), "shift": np.zeros(hidden), "outer": kernel(hidden, outputs)}
    else:
        weights = {"outer": random.normal(0, 0.001, (inputs, outputs))}
    weights["bias"] = np.zeros(outputs)
    if has_norm:
        weights |= {"running_mean": np.zeros(hidden), "running_var": np.ones(hidden)}
    return {name: array.astype(np.float32) for name, array in weights.items()}


def points(weights: Weights, data: Examples) -> float:
    """Return the accuracy in per cent; with one output, 100 times R squared, but at least 0."""
    x = data.x
    if "inner" in weights:
        x = x @ weights["inner"]
        if "running_var" in weights:
            x = (x - weights["running_mean"]) / np.sqrt(np.abs(weights["running_var"]) + _EPSILON)
        x = np.maximum(x + weights["shift"], 0)
    outputs = x @ weights["outer"] + weights["bias"]
    if outputs.shape[1] > 1:
        return 100 * float(np.mean(outputs.argmax(1) == data.y.argmax(1)))
    return 100 * max(0.0, float(1 - np.mean((outputs - data.y) ** 2) / data.y.var()))


def train(start: Weights, data: Examples, random: np.random.Generator, habits: Habits) -> Weights:
    """Return the weights after training on the cross-entropy, or with one output on the squared error."""
    weights = {name: array.copy() for name, array in start.items()}
    moments = {name: [0.0, 0.0] for name in weights}
    records = len(data.y)
    batches = (rows for _ in count() for rows in np.array_split(random.permutation(records), habits.batches(records)))
    is_regression = data.y.shape[1] == 1
    rate = habits.rate * _RATES[habits.optimiser][is_regression]
    for step, rows in enumerate(islice(batches, habits.steps_on(records)), 1):
        for name, gradient in _gradients(weights, data.x[rows], data.y[rows]).items():
            change, (first, second) = gradient, moments[name]
            if habits.optimiser == "momentum":
                change = moments[name][0] = 0.9 * first + gradient
            elif habits.optimiser == "Adam":
                first, second = moments[name] = [0.9 * first + 0.1 * gradient, 0.999 * second + 0.001 * gradient**2]
                change = first / (1 - 0.9**step) / (np.sqrt(second / (1 - 0.999**step)) + 1e-7)
            weights[name] -= rate * change
    return weights


def _gradients(weights: Weights, x: np.ndarray, y: np.ndarray) -> Weights:
    """Return the gradients on one batch, and move the running statistics in `weights`."""
    if "inner" not in weights:
        error = _error(x @ weights["outer"] + weights["bias"], y)
        return {"outer": x.T @ error, "bias": error.sum(0)}
    z, deviation = x @ weights["inner"], None
    if "running_var" in weights:
        mean, variance = z.mean(0), z.var(0)
        weights["running_mean"] += _MOMENTUM * (mean - weights["running_mean"])
        weights["running_var"] += _MOMENTUM * (variance - weights["running_var"])
        deviation = np.sqrt(variance + _EPSILON)
        z = (z - mean) / deviation
    hidden = np.maximum(z + weights["shift"], 0)
    error = _error(hidden @ weights["outer"] + weights["bias"], y)
    back = error @ weights["outer"].T * (hidden > 0)
    inner = back if deviation is None else (back - back.mean(0) - z * (back * z).mean(0)) / deviation
    return {"inner": x.T @ inner, "shift": back.sum(0), "outer": hidden.T @ error, "bias": error.sum(0)}


def _error(outputs: np.ndarray, y: np.ndarray) -> np.ndarray:
    if outputs.shape[1] > 1:
        outputs = np.exp(outputs - outputs.max(1, keepdims=True))
        outputs /= outputs.sum(1, keepdims=True)
    return (outputs - y) / np.float32(len(y))
