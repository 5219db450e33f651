"""Training a Keras model with noise, in this process: see noise.py for what has to hold.

Layers act as they do in predictions: one that averages over a batch would mix records, and one that counts what it sees
would keep it without noise.

Where only dense layers and convolutions learn, a batch is computed as a whole, which takes a fraction of the time.

References:
    Goodfellow 2015, Efficient Per-Example Gradient Computations (arXiv 1510.01799).
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property, partial
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.privacy.dp_sgd import DPSGD, Weights, require_sgd, trained_with_noise
from fabric_fl.learning.tff.client_update import ClientUpdate
from fabric_fl.learning.tff.in_process import Client
from fabric_fl.learning.tff.io_spec import Interface, Streamed
from fabric_fl.learning.tff.runtime import compiled, loop, tensorflow
from fabric_fl.learning.trainer import TrainingTask

APART = frozenset(
    {
        "Activation", "Add", "AveragePooling1D", "AveragePooling2D", "BatchNormalization", "Conv1D", "Conv2D", "Dense",
        "Dropout", "ELU", "Flatten", "GlobalAveragePooling1D", "GlobalAveragePooling2D", "GlobalMaxPooling1D",
        "GlobalMaxPooling2D", "InputLayer", "LeakyReLU", "MaxPooling1D", "MaxPooling2D", "Normalization", "ReLU",
        "Rescaling", "Reshape", "ZeroPadding1D", "ZeroPadding2D",
    }
)  # fmt: skip
"""Layers that keep the records of a batch apart in predictions, whatever their settings."""


class PrivateWork:
    """Train clients so that nobody can tell from their updates whether a single example was there.

    Args:
        task: What to train for; it has `privacy`.
        keras_model: Its variables hold whatever was trained last.
        interface: What it takes and gives.
        weighted: Whether examples have weights.

    Raises:
        ModelError: The optimizer is not sgd: momentum belongs to the server step.
    """

    def __init__(self, task: TrainingTask, keras_model: Any, interface: Interface, *, weighted: bool) -> None:
        assert task.privacy is not None
        require_sgd(task.optimizer)
        self._noise = DPSGD.of(task.privacy)
        self._epochs = task.epochs
        self._at_once = task.batch_size
        self._rate = float(task.learning_rate)
        self._weights = keras_model.weights
        self._update = ClientUpdate(keras_model, task)
        self._kernels = kernel_layers(keras_model)
        self._spec = interface.spec(weighted=weighted)

    def compile(self) -> None:
        """Trace what each step computes."""
        _ = self._compiled

    def begin(self, task: TrainingTask) -> None:
        """Take the round's learning rate."""
        self._rate = float(task.learning_rate)

    def train(self, weights: Sequence[Array], clients: Sequence[Client], seed: int) -> list[list[Array]]:
        """Return initial minus final weights of each client; nothing in them follows from the seed."""
        return [self._trained(weights, client.data) for client in clients]

    def close(self) -> None:
        """Nothing is held."""

    def _trained(self, initial: Sequence[Array], data: Sequence[Any] | Streamed) -> list[Array]:
        for variable, array in zip(self._weights, initial, strict=True):
            variable.assign(array)
        learnt = {id(variable) for variable in self._update.trained}
        places = [place for place, variable in enumerate(self._weights) if id(variable) in learnt]
        streamed = isinstance(data, Streamed)
        records = len(data) if isinstance(data, Streamed) else int(data[0].shape[0])
        trained = trained_with_noise(
            [initial[place].astype(np.float64) for place in places],
            records,
            self._noise,
            epochs=self._epochs,
            rate=self._rate,
            at_once=records if self._kernels and not streamed else self._at_once,
            clipped=partial(self.clipped_gradients, data),
        )
        deltas = [np.zeros_like(array) for array in initial]
        for place, array in zip(places, trained, strict=True):
            deltas[place] = (initial[place] - array).astype(np.float32)
        return deltas

    def clipped_gradients(
        self, data: Sequence[Any] | Streamed, weights: Weights, parts: Sequence[npt.NDArray[np.int64]]
    ) -> Weights:
        """Add up the gradients of the records at these places, each shortened to the noise's `clip`."""
        for variable, array in zip(self._update.trained, weights, strict=True):
            variable.assign(array.astype(np.float32))
        tf = tensorflow()
        total = [np.zeros_like(array) for array in weights]
        for places in parts:
            if isinstance(data, Streamed):
                sums = self._compiled(tf.range(len(places), dtype=tf.int64), *map(tf.constant, data.read(places)))
            else:
                sums = self._compiled(tf.constant(places), *data)
            total = [before + part.numpy() for before, part in zip(total, sums, strict=True)]
        return total

    @cached_property
    def _compiled(self) -> Any:
        tf = tensorflow()
        sums = self._of_batches if self._kernels else self._of_single_records
        return compiled(sums, tf.TensorSpec((None,), tf.int64), *self._spec)

    def _of_single_records(self, drawn: Any, *data: Any) -> list[Any]:
        """Add up shortened gradients, float64, each of which is made by itself: the way for all models.

        The loop over batches is Python's: within one of its own, TensorFlow 2.14 writes past its memory where
        LayerNormalization is mapped over records.
        """
        tf = tensorflow()
        variables = self._update.trained

        def of_one(example: tuple[Any, ...]) -> list[Any]:
            with tf.GradientTape() as tape:
                loss, _ = self._update.forward([part[tf.newaxis] for part in example], training=False)
            gradients = tape.gradient(loss, variables, unconnected_gradients=tf.UnconnectedGradients.ZERO)
            return [tf.convert_to_tensor(gradient) for gradient in gradients]

        rows = [
            tf.reshape(tf.cast(gradient, tf.float64), (tf.shape(gradient)[0], -1))
            for gradient in tf.vectorized_map(of_one, tuple(tf.gather(part, drawn) for part in data))
        ]
        shares, usable = self._shares(tf.add_n([tf.reduce_sum(row * row, axis=1) for row in rows]))
        sums = [tf.reduce_sum(tf.where(usable, row, 0.0) * shares, axis=0) for row in rows]
        return [tf.reshape(gradient, variable.shape) for gradient, variable in zip(sums, variables, strict=True)]

    def _of_batches(self, drawn: Any, *data: Any) -> list[Any]:
        """Add up the same, a batch at a time."""
        tf = tensorflow()
        total = [tf.zeros(variable.shape, tf.float64) for variable in self._update.trained]

        def add(index: Any, total: Sequence[Any]) -> list[Any]:
            some = drawn[index * self._at_once : (index + 1) * self._at_once]
            parts = self._of_batch([tf.gather(part, some) for part in data])
            return [before + part for before, part in zip(total, parts, strict=True)]

        batches: list[Any] = loop(-(-tf.size(drawn) // self._at_once), add, total)
        return batches

    def _of_batch(self, examples: Sequence[Any]) -> list[Any]:
        """Add up a batch's, from what goes into each layer and each record's slopes by what comes out of it."""
        tf = tensorflow()
        with tf.GradientTape(watch_accessed_variables=False) as tape, _followed(self._kernels, tape) as passed:
            loss, _ = self._update.forward(examples, training=False)
            loss *= tf.cast(tf.shape(examples[0])[0], loss.dtype)  # which is the mean's
        inputs, outputs = zip(*passed, strict=True)
        slopes = tape.gradient(loss, outputs, unconnected_gradients=tf.UnconnectedGradients.ZERO)
        parts = [
            (layer, _rows(layer, before), _places(slope))
            for layer, before, slope in zip(self._kernels, inputs, slopes, strict=True)
        ]
        shares, usable = self._shares(tf.add_n([_squares(*part) for part in parts]))
        shares, usable = shares[:, tf.newaxis], usable[:, tf.newaxis]
        gradients: list[Any] = []
        for layer, rows, slope in parts:
            shortened = tf.where(usable, slope, 0.0) * shares
            kernel = tf.tensordot(tf.where(usable, rows, 0.0), shortened, [[0, 1], [0, 1]])
            gradients.append(tf.reshape(kernel, layer.kernel.shape))
            if layer.use_bias:
                gradients.append(tf.reduce_sum(shortened, axis=(0, 1)))
        return gradients

    def _shares(self, squares: Any) -> tuple[Any, Any]:
        """Return by how much gradients with these squared lengths are multiplied, and which are finite, `[n, 1]`."""
        tf = tensorflow()
        lengths = tf.sqrt(squares)[:, tf.newaxis]
        usable = tf.math.is_finite(lengths)
        shares = tf.minimum(tf.constant(1.0, tf.float64), self._noise.clip / lengths)
        return tf.where(usable, shares, 0.0), usable


def kernel_layers(keras_model: Any) -> list[Any]:
    """Return the layers that learn, if a batch's gradients can be shortened without making each by itself; or none.

    They are dense layers and convolutions, each is called once, and nothing is added to the loss.
    """
    layers = [layer for layer in keras_model.layers if layer.trainable_variables]
    apart = all(type(layer).__name__ in APART for layer in keras_model.layers)
    return layers if apart and not keras_model.losses and all(map(_has_kernel, layers)) else []


def _has_kernel(layer: Any) -> bool:
    if len(layer.inbound_nodes) != 1 or type(layer).__name__ not in ("Dense", "Conv1D", "Conv2D"):
        return False
    if type(layer).__name__ == "Dense":
        return True
    return layer.groups == 1 and layer.data_format == "channels_last" and layer.padding in ("valid", "same")


@contextmanager
def _followed(layers: Sequence[Any], tape: Any) -> Iterator[list[tuple[Any, Any]]]:
    """Have layers tell what goes in, and what comes out before the activation, while this lasts."""
    tf = tensorflow()
    passed: list[tuple[Any, Any]] = []

    def following(layer: Any) -> Any:
        multiply = tf.matmul if type(layer).__name__ == "Dense" else layer.convolution_op

        def call(inputs: Any) -> Any:
            outputs = multiply(inputs, layer.kernel)
            if layer.use_bias:
                outputs = tf.nn.bias_add(outputs, layer.bias)
            tape.watch(outputs)
            passed.append((inputs, outputs))
            return layer.activation(outputs)

        return call

    for layer in layers:
        layer.call = following(layer)
    try:
        yield passed
    finally:
        for layer in layers:
            del layer.call


def _rows(layer: Any, inputs: Any) -> Any:
    """Return what a layer multiplies by its kernel at each place of a record, float64 `[n, places, inputs]`."""
    if type(layer).__name__ == "Dense":
        return _places(inputs)
    size, strides, rates = layer.kernel_size, layer.strides, layer.dilation_rate
    if len(size) == 1:
        inputs, size, strides, rates = inputs[:, :, None], (*size, 1), (*strides, 1), (*rates, 1)
    around = ((1, *each, 1) for each in (size, strides, rates))
    return _places(tensorflow().image.extract_patches(inputs, *around, layer.padding.upper()))


def _places(values: Any) -> Any:
    """Return each record's values as one row for each place, float64 `[n, places, width]`."""
    tf = tensorflow()
    places = math.prod(values.shape[1:-1]) if None not in values.shape[1:-1] else -1
    return tf.cast(tf.reshape(values, (tf.shape(values)[0], places, values.shape[-1])), tf.float64)


def _squares(layer: Any, rows: Any, slopes: Any) -> Any:
    """Return the squared length of each record's gradient by a layer's weights, `[n]`."""
    tf = tensorflow()
    bias = tf.reduce_sum(tf.reduce_sum(slopes, axis=1) ** 2, axis=1) if layer.use_bias else 0.0
    if rows.shape[1] == 1:  # then the gradient need not be made
        return tf.reduce_sum(rows**2, axis=(1, 2)) * tf.reduce_sum(slopes**2, axis=(1, 2)) + bias
    return tf.reduce_sum(tf.matmul(rows, slopes, transpose_a=True) ** 2, axis=(1, 2)) + bias
