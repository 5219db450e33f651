"""Keras networks for Fashion-MNIST, evaluated on one thread as functions of a flat vector of weights."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
import tensorflow as tf

from bench.fashion import data
from bench.fashion.data import Examples


def dense_network(seed: int) -> Any:
    """Return a fully connected Keras network for Fashion-MNIST, with two hidden layers and 1,010,850 weights."""
    tf.keras.utils.set_random_seed(seed)
    layers = tf.keras.layers
    hidden = [layers.Dense(1024, "relu"), layers.Dense(200, "relu")]
    first = [layers.InputLayer((data.SIDE, data.SIDE, 1)), layers.Flatten()]
    return tf.keras.Sequential([*first, *hidden, layers.Dense(data.CLASSES, "softmax")])


NETWORKS: Mapping[str, Callable[[int], Any]] = {"convolutional": data.network, "dense": dense_network}


class Network:
    """A Keras network for Fashion-MNIST that is trained and evaluated from a flat vector of weights.

    Attributes:
        initial: The first weights, which follow from the seed, `float32[weights]`.
    """

    def __init__(self, name: str, seed: int) -> None:
        tf.config.threading.set_inter_op_parallelism_threads(1)
        tf.config.threading.set_intra_op_parallelism_threads(1)
        self._model = NETWORKS[name](seed)
        self._variables = self._model.trainable_variables
        self._velocities = [tf.Variable(tf.zeros_like(variable)) for variable in self._variables]
        self.initial: np.ndarray = _flat(self._variables).numpy()
        images, labels = tf.TensorSpec((None, data.SIDE, data.SIDE, 1)), tf.TensorSpec((None,), tf.int32)
        compiled = tf.function(input_signature=(tf.TensorSpec(self.initial.shape), images, labels))
        self._epoch, self._losses, self._gradient = map(compiled, (self._epoch_of, self._losses_of, self._gradient_of))

    def update(self, weights: np.ndarray, examples: Examples, random: np.random.Generator) -> np.ndarray:
        """Train for one epoch, and return the initial minus the final weights."""
        order = random.permutation(len(examples.y))
        return np.asarray(weights - self._epoch(weights, examples.x[order], examples.y[order]).numpy())

    def losses(self, weights: np.ndarray, examples: Examples) -> np.ndarray:
        """Return each example's cross-entropy."""
        return np.asarray(self._losses(weights, *examples))

    def gradient(self, weights: np.ndarray, examples: Examples) -> np.ndarray:
        """Return the gradient of the mean cross-entropy."""
        return np.asarray(self._gradient(weights, *examples))

    def _epoch_of(self, weights: Any, x: Any, y: Any) -> Any:
        """Train from the given flat weights for one epoch of SGD with momentum, and return the final weights."""
        self._assign(weights)
        for velocity in self._velocities:
            velocity.assign(tf.zeros_like(velocity))
        for start in tf.range(0, tf.shape(y)[0], data.BATCH_SIZE):
            slopes = self._slopes(x[start : start + data.BATCH_SIZE], y[start : start + data.BATCH_SIZE])
            for variable, velocity, slope in zip(self._variables, self._velocities, slopes, strict=True):
                tf.raw_ops.ResourceApplyKerasMomentum(
                    var=variable.handle,
                    accum=velocity.handle,
                    lr=data.LEARNING_RATE,
                    grad=slope,
                    momentum=data.MOMENTUM,
                )
        return _flat(self._variables)

    def _losses_of(self, weights: Any, x: Any, y: Any) -> Any:
        """Return each example's cross-entropy under the given flat weights, as a tensor."""
        self._assign(weights)
        return tf.keras.losses.sparse_categorical_crossentropy(y, self._model(x))

    def _gradient_of(self, weights: Any, x: Any, y: Any) -> Any:
        """Return the gradient of the mean cross-entropy at the given flat weights, as a flat tensor."""
        self._assign(weights)
        return _flat(self._slopes(x, y))

    def _slopes(self, x: Any, y: Any) -> Any:
        """Return the gradient of a batch's mean cross-entropy for each of the model's variables."""
        with tf.GradientTape() as tape:
            loss = tf.reduce_mean(tf.keras.losses.sparse_categorical_crossentropy(y, self._model(x)))
        return tape.gradient(loss, self._variables)

    def _assign(self, weights: Any) -> None:
        """Set the model's variables from a flat vector of weights."""
        parts = tf.split(weights, [variable.shape.num_elements() for variable in self._variables])
        for variable, part in zip(self._variables, parts, strict=True):
            variable.assign(tf.reshape(part, variable.shape))


def _flat(tensors: Any) -> Any:
    """Concatenate tensors into one flat vector."""
    return tf.concat([tf.reshape(tensor, [-1]) for tensor in tensors], 0)
