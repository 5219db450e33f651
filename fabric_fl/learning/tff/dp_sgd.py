"""DP-SGD for Keras 2 models, in this process. See `privacy/dp_sgd.py` for the conditions of the guarantee.

Layers run in inference mode: one that averages over a batch would mix records, and one that keeps running statistics
would store them without noise.

If only dense and convolutional layers are trained, per-example norms are computed in one pass over the batch, which is
much faster.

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
from fabric_fl.learning.interruption import unless_interrupted
from fabric_fl.learning.privacy.dp_sgd import DPSGD, Weights, require_sgd, train_dp_sgd
from fabric_fl.learning.tff.client_update import ClientUpdate
from fabric_fl.learning.tff.in_process import Client
from fabric_fl.learning.tff.io_spec import Interface, Streamed
from fabric_fl.learning.tff.runtime import loop, tensorflow, trace_function
from fabric_fl.learning.trainer import TrainingTask

PER_RECORD_LAYERS = frozenset(
    {
        "Activation", "Add", "AveragePooling1D", "AveragePooling2D", "BatchNormalization", "Conv1D", "Conv2D", "Dense",
        "Dropout", "ELU", "Flatten", "GlobalAveragePooling1D", "GlobalAveragePooling2D", "GlobalMaxPooling1D",
        "GlobalMaxPooling2D", "InputLayer", "LeakyReLU", "MaxPooling1D", "MaxPooling2D", "Normalization", "ReLU",
        "Rescaling", "Reshape", "ZeroPadding1D", "ZeroPadding2D",
    }
)  # fmt: skip
"""Layers that never mix the records of a batch in inference mode, whatever their settings."""
_BATCHES_PER_CALL = 16  # Each call of TensorFlow takes some time, but Python handles no signal during one.


class DPSGDRunner:
    """Train an organisation's local clients with DP-SGD.

    Args:
        task: The task's training settings, with `privacy`.
        keras_model: The model, whose variables are overwritten in training.
        interface: The model's input and label shapes.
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
        """Trace the TensorFlow function that sums clipped gradients, so that the first round need not wait for it."""
        _ = self._compiled

    def begin(self, task: TrainingTask) -> None:
        """Set the learning rate for the coming round."""
        self._rate = float(task.learning_rate)

    def train(self, weights: Sequence[Array], clients: Sequence[Client], seed: int) -> list[list[Array]]:
        """Train each local client with DP-SGD, and return each one's initial minus final weights.

        `seed` is unused, because sampling and noise must be unpredictable.
        """
        return [self._train_one_client(weights, client.data) for client in clients]

    def close(self) -> None:
        """Do nothing: there are no resources to release."""

    def _train_one_client(self, initial: Sequence[Array], data: Sequence[Any] | Streamed) -> list[Array]:
        """Train on one client's data with DP-SGD, and return initial minus final weights."""
        for variable, array in zip(self._weights, initial, strict=True):
            variable.assign(array)
        learnt = {id(variable) for variable in self._update.trained}
        places = [place for place, variable in enumerate(self._weights) if id(variable) in learnt]
        streamed = isinstance(data, Streamed)
        records = len(data) if isinstance(data, Streamed) else int(data[0].shape[0])
        trained = train_dp_sgd(
            [initial[place].astype(np.float64) for place in places],
            records,
            self._noise,
            epochs=self._epochs,
            rate=self._rate,
            at_once=self._at_once * (_BATCHES_PER_CALL if self._kernels and not streamed else 1),
            clipped=partial(self.clipped_gradients, data),
        )
        deltas = [np.zeros_like(array) for array in initial]
        for place, array in zip(places, trained, strict=True):
            deltas[place] = (initial[place] - array).astype(np.float32)
        return deltas

    def clipped_gradients(
        self, data: Sequence[Any] | Streamed, weights: Weights, parts: Sequence[npt.NDArray[np.int64]]
    ) -> Weights:
        """Sum the gradients of the records with these indices, each clipped to the L2 norm `clip`."""
        for variable, array in zip(self._update.trained, weights, strict=True):
            variable.assign(array.astype(np.float32))
        tf = tensorflow()
        total = [np.zeros_like(array) for array in weights]
        for places in unless_interrupted(parts):
            if isinstance(data, Streamed):
                sums = self._compiled(tf.range(len(places), dtype=tf.int64), *map(tf.constant, data.read(places)))
            else:
                sums = self._compiled(tf.constant(places), *data)
            total = [before + part.numpy() for before, part in zip(total, sums, strict=True)]
        return total

    @cached_property
    def _compiled(self) -> Any:
        """The traced TensorFlow function that sums the clipped gradients of the records at given indices."""
        tf = tensorflow()
        sums = self._of_batches if self._kernels else self._of_single_records
        return trace_function(sums, tf.TensorSpec((None,), tf.int64), *self._spec)

    def _of_single_records(self, drawn: Any, *data: Any) -> list[Any]:
        """Sum clipped gradients, float64, by computing each record's gradient separately. This works for all models.

        The loop over batches is in Python: inside a graph loop, TensorFlow 2.14 writes out of bounds if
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
        factors, usable = self._clip_factors(tf.add_n([tf.reduce_sum(row * row, axis=1) for row in rows]))
        sums = [tf.reduce_sum(tf.where(usable, row, 0.0) * factors, axis=0) for row in rows]
        return [tf.reshape(gradient, variable.shape) for gradient, variable in zip(sums, variables, strict=True)]

    def _of_batches(self, drawn: Any, *data: Any) -> list[Any]:
        """Return the float64 sum of the clipped gradients of the records at the indices `drawn`, batch by batch."""
        tf = tensorflow()
        total = [tf.zeros(variable.shape, tf.float64) for variable in self._update.trained]

        def add(index: Any, total: Sequence[Any]) -> list[Any]:
            some = drawn[index * self._at_once : (index + 1) * self._at_once]
            parts = self._of_batch([tf.gather(part, some) for part in data])
            return [before + part for before, part in zip(total, parts, strict=True)]

        batches: list[Any] = loop(-(-tf.size(drawn) // self._at_once), add, total)
        return batches

    def _of_batch(self, examples: Sequence[Any]) -> list[Any]:
        """Return the sum of a batch's clipped per-record gradients for DP-SGD, without building each record's gradient.

        The norms and the sum are computed from each layer's inputs and the gradients of its outputs.
        """
        tf = tensorflow()
        with tf.GradientTape(watch_accessed_variables=False) as tape, _recording_layers(self._kernels, tape) as passed:
            loss, _ = self._update.forward(examples, training=False)
            loss *= tf.cast(tf.shape(examples[0])[0], loss.dtype)  # from the mean to the sum
        inputs, outputs = zip(*passed, strict=True)
        slopes = tape.gradient(loss, outputs, unconnected_gradients=tf.UnconnectedGradients.ZERO)
        parts = [
            (layer, _kernel_inputs(layer, before), _by_position(slope))
            for layer, before, slope in zip(self._kernels, inputs, slopes, strict=True)
        ]
        factors, usable = self._clip_factors(tf.add_n([_squared_norms(*part) for part in parts]))
        factors, usable = factors[:, tf.newaxis], usable[:, tf.newaxis]
        gradients: list[Any] = []
        for layer, rows, slope in parts:
            clipped = tf.where(usable, slope, 0.0) * factors
            kernel = tf.tensordot(tf.where(usable, rows, 0.0), clipped, [[0, 1], [0, 1]])
            gradients.append(tf.reshape(kernel, layer.kernel.shape))
            if layer.use_bias:
                gradients.append(tf.reduce_sum(clipped, axis=(0, 1)))
        return gradients

    def _clip_factors(self, squares: Any) -> tuple[Any, Any]:
        """Return the clipping factors for these squared norms, and which norms are finite, both `[n, 1]`."""
        tf = tensorflow()
        norms = tf.sqrt(squares)[:, tf.newaxis]
        usable = tf.math.is_finite(norms)
        factors = tf.minimum(tf.constant(1.0, tf.float64), self._noise.clip / norms)
        return tf.where(usable, factors, 0.0), usable


def kernel_layers(keras_model: Any) -> list[Any]:
    """Return a Keras model's trainable layers if DP-SGD can clip their gradients in one pass per batch; otherwise [].

    This requires that they are all dense layers or convolutions, that each is called once, and that the model adds no
    regularisation term to the loss. Also, every layer, trainable or not, must be of a type that treats each record
    separately (`PER_RECORD_LAYERS`).
    """
    layers = [layer for layer in keras_model.layers if layer.trainable_variables]
    is_per_record = all(type(layer).__name__ in PER_RECORD_LAYERS for layer in keras_model.layers)
    return layers if is_per_record and not keras_model.losses and all(map(_supports_fast_clipping, layers)) else []


def _supports_fast_clipping(layer: Any) -> bool:
    """Return whether a layer is a Dense or plain convolution, called once, whose gradient norms are cheap to get."""
    if len(layer.inbound_nodes) != 1 or type(layer).__name__ not in ("Dense", "Conv1D", "Conv2D"):
        return False
    if type(layer).__name__ == "Dense":
        return True
    return layer.groups == 1 and layer.data_format == "channels_last" and layer.padding in ("valid", "same")


@contextmanager
def _recording_layers(layers: Sequence[Any], tape: Any) -> Iterator[list[tuple[Any, Any]]]:
    """Record each layer's inputs and pre-activation outputs until the block ends."""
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


def _kernel_inputs(layer: Any, inputs: Any) -> Any:
    """Return what a layer multiplies by its kernel at each position, float64 `[n, positions, inputs]`."""
    if type(layer).__name__ == "Dense":
        return _by_position(inputs)
    size, strides, rates = layer.kernel_size, layer.strides, layer.dilation_rate
    if len(size) == 1:
        inputs, size, strides, rates = inputs[:, :, None], (*size, 1), (*strides, 1), (*rates, 1)
    around = ((1, *each, 1) for each in (size, strides, rates))
    return _by_position(tensorflow().image.extract_patches(inputs, *around, layer.padding.upper()))


def _by_position(values: Any) -> Any:
    """Reshape a layer's values `[n, …, width]` to float64 `[n, positions, width]`, such as an image's pixels."""
    tf = tensorflow()
    places = math.prod(values.shape[1:-1]) if None not in values.shape[1:-1] else -1
    return tf.cast(tf.reshape(values, (tf.shape(values)[0], places, values.shape[-1])), tf.float64)


def _squared_norms(layer: Any, rows: Any, slopes: Any) -> Any:
    """Return the squared L2 norm of each record's gradient with respect to a layer's weights, `[n]`."""
    tf = tensorflow()
    bias = tf.reduce_sum(tf.reduce_sum(slopes, axis=1) ** 2, axis=1) if layer.use_bias else 0.0
    if rows.shape[1] == 1:  # With one position, the norm follows without building the gradient.
        return tf.reduce_sum(rows**2, axis=(1, 2)) * tf.reduce_sum(slopes**2, axis=(1, 2)) + bias
    return tf.reduce_sum(tf.matmul(rows, slopes, transpose_a=True) ** 2, axis=(1, 2)) + bias
