"""A small multilayer perceptron in numpy, trained by SGD: dense layers with tanh between them, in float64.

Weights are a list: each layer's kernel `[inputs, outputs]`, then its bias `[outputs]`. The last layer's output is
linear.
A loss is `binary_crossentropy` (one output), `sparse_categorical_crossentropy` or `mean_squared_error`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

import numpy as np
import numpy.typing as npt

Float64 = npt.NDArray[np.float64]
Weights = list[Float64]


def train(
    weights: Weights,
    x: Float64,
    y: npt.NDArray[Any],
    loss: str,
    *,
    rate: float,
    batches: Iterable[npt.NDArray[np.int64]],
    sample_weights: npt.NDArray[Any] | None = None,
    extra_gradient: Callable[[int, Float64], Float64] | None = None,
) -> Weights:
    """Train a multilayer perceptron by one SGD step for each mini-batch, and return its new weights.

    Args:
        weights: The initial weights, float32 or float64. They are not modified.
        x: Features `[n, inputs]`.
        y: Labels `[n]`, or `[n, outputs]` for `mean_squared_error`.
        loss: "binary_crossentropy", "sparse_categorical_crossentropy" or "mean_squared_error".
        rate: The learning rate.
        batches: For each step, the indices of the examples in its mini-batch.
        sample_weights: Sample weights `[n]`; None for equal weights.
        extra_gradient: Function that takes an index into `weights` and that array's current values, and returns a term
            to add to the array's gradient, such as FedProx's proximal term.
    """
    weights = [array.astype(np.float64) for array in weights]
    for batch in batches:
        batch_gradients = gradients(
            weights, x[batch], y[batch], loss, None if sample_weights is None else sample_weights[batch]
        )
        for index, (array, gradient) in enumerate(zip(weights, batch_gradients)):  # in place, to save memory
            if extra_gradient is not None:
                np.add(gradient, extra_gradient(index, array), out=gradient)
            np.multiply(gradient, rate, out=gradient)
            np.subtract(array, gradient, out=array)
        del gradient, batch_gradients  # Free them before the next batch.
    return weights


def batches_of(count: int, size: int, seed: int, epochs: int) -> list[npt.NDArray[np.int64]]:
    """Split `count` examples into shuffled mini-batches of `size`, and return each batch's indices, for all epochs.

    Every epoch has its own order, drawn from the seed; its last batch may be short.
    """
    return list(each_batch(count, size, seed, epochs))


def each_batch(count: int, size: int, seed: int, epochs: int) -> Iterator[npt.NDArray[np.int64]]:
    """Yield the example indices of each shuffled mini-batch, holding only one epoch's order in memory."""
    for epoch in range(epochs):
        order = np.random.default_rng((seed, epoch)).permutation(count)
        yield from (order[start : start + size] for start in range(0, count, size))


def gradients(
    weights: Weights, x: Float64, y: npt.NDArray[Any], loss: str, sample_weights: npt.NDArray[Any] | None = None
) -> Weights:
    """Return the gradient of the mean loss with respect to each array of weights.

    With `sample_weights`, each example's gradient is multiplied by its weight first, as in Keras.
    """
    outputs = forward(weights, x)
    gradient = output_gradient(outputs[-1], y, loss) / len(x)
    if sample_weights is not None:
        gradient = gradient * sample_weights[:, np.newaxis]
    layers = backward(weights, outputs, gradient)
    return [part for before, slopes in layers for part in (before.T @ slopes, slopes.sum(axis=0))]


def forward(weights: Weights, x: Float64) -> list[Float64]:
    """Run the multilayer perceptron's forward pass, and return the input followed by every layer's output."""
    outputs = [x]
    for layer in range(0, len(weights), 2):
        linear = outputs[-1] @ weights[layer] + weights[layer + 1]
        outputs.append(linear if layer + 2 == len(weights) else np.tanh(linear))
    return outputs


def backward(weights: Weights, outputs: list[Float64], gradient: Float64) -> list[tuple[Float64, Float64]]:
    """Backpropagate through the multilayer perceptron, and return a pair of arrays for each dense layer.

    The pair is the layer's input, and the gradient of each example's loss with respect to the layer's pre-activation.
    """
    layers: list[tuple[Float64, Float64]] = []
    for layer in range(len(weights) - 2, -1, -2):
        before = outputs[layer // 2]
        layers.insert(0, (before, gradient))
        gradient = (gradient @ weights[layer].T) * (1 - before * before)
    return layers


def output_gradient(output: Float64, y: npt.NDArray[Any], loss: str) -> Float64:
    """Return the gradient of each example's loss with respect to the last layer's output."""
    if loss == "mean_squared_error":
        return np.asarray(2 * (output - y.reshape(output.shape)) / output.shape[1])
    probabilities = probabilities_of(output, loss)
    if loss == "binary_crossentropy":
        return np.asarray(probabilities - y.reshape(-1, 1))
    target = np.zeros_like(output)
    target[np.arange(len(output)), y.reshape(-1).astype(np.int64)] = 1
    return probabilities - target


def probabilities_of(output: Float64, loss: str) -> Float64:
    """Convert the last layer's logits to class probabilities, by sigmoid or softmax."""
    if loss == "binary_crossentropy":
        return np.asarray(0.5 * (1 + np.tanh(0.5 * output)))
    shifted = np.exp(output - output.max(axis=1, keepdims=True))
    return np.asarray(shifted / shifted.sum(axis=1, keepdims=True))
