"""Evaluate a Keras model on held-out examples: its loss, its predictions and the loss's gradient."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import cached_property
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.interruption import unless_interrupted
from fabric_fl.learning.tff.client_update import ClientUpdate
from fabric_fl.learning.tff.io_spec import Interface, mask_of
from fabric_fl.learning.tff.runtime import tensorflow, trace_function
from fabric_fl.learning.trainer import TrainingTask


class Evaluator:
    """Evaluate a Keras model with given weights. Only one thread may use it at a time.

    Args:
        task: The task, with its loss.
        keras_model: The model, whose variables are overwritten.
        interface: The model's input and label shapes.
    """

    def __init__(self, task: TrainingTask, keras_model: Any, interface: Interface) -> None:
        self._weights = keras_model.weights
        self._update = ClientUpdate(keras_model, task)
        self._interface = interface
        layers = keras_model._flatten_layers()
        self._normalisations = [layer for layer in layers if layer.trainable and hasattr(layer, "moving_mean")]

    # Tracing can take seconds, and few processes need both functions, so each is traced on first use.

    @cached_property
    def _forward(self) -> Any:
        return trace_function(self._forward_batch, *self._interface.spec())

    @cached_property
    def _traced_gradient(self) -> Any:
        return trace_function(self._batch_gradient, *self._interface.spec())

    def evaluate(
        self, weights: Sequence[Array], x: Array, y: Array, batch_size: int = 1024
    ) -> tuple[float, Array, Array]:
        """Return a model's mean loss on examples `[n, …]`, its predictions, and their labels.

        If the model masks steps of a sequence, predictions and labels have one row for each step that is not masked.
        """
        self._assign_model_weights(weights)
        total, predictions, masks = 0.0, [], []
        for count, batch in _batches(x, y, batch_size):
            loss, predicted, *mask = self._forward(*batch)
            total += float(loss) * count
            predictions.append(predicted.numpy())
            masks += [part.numpy() for part in mask]
        counted = np.concatenate(masks) if masks else ...
        return total / len(x), np.concatenate(predictions)[counted], y[counted]

    def gradient(self, weights: Sequence[Array], x: Array, y: Array, batch_size: int = 1024) -> list[Array]:
        """Return the gradient of the mean loss on these examples for each weight, float32; zeros if it is frozen."""
        self._assign_model_weights(weights)
        totals: list[Array] = []
        for count, batch in _batches(x, y, batch_size):
            # A memoryview avoids a copy.
            gradients: list[Array] = [np.asarray(memoryview(part)) for part in self._traced_gradient(*batch)]
            if count < len(x):
                gradients = [np.float32(count / len(x)) * part for part in gradients]
            totals = [total + part for total, part in zip(totals, gradients, strict=True)] if totals else gradients
        return totals

    def _assign_model_weights(self, weights: Sequence[Array]) -> None:
        tf = tensorflow()
        for variable, array in zip(self._weights, weights, strict=True):
            # The raw operation takes half as long as Keras's `assign`.
            tf.raw_ops.AssignVariableOp(resource=variable.handle, value=tf.constant(array))

    def _forward_batch(self, x: Any, y: Any) -> tuple[Any, ...]:
        """Evaluate the Keras model on a batch; return (loss, predictions), plus the padding mask if there is one."""
        loss, predictions = self._update.forward((x, y), training=False)
        mask = mask_of(predictions)
        return (loss, predictions) if mask is None else (loss, predictions, mask)

    def _batch_gradient(self, x: Any, y: Any) -> list[Any]:
        """Return the gradient of a batch's loss for each of the model's weights; zeros for frozen ones."""
        tf = tensorflow()
        statistics = [weight for layer in self._normalisations for weight in (layer.moving_mean, layer.moving_variance)]
        trained = (*self._update.trained, *statistics)
        with tf.GradientTape() as tape, ExitStack() as restore:
            tape.watch(statistics)
            for layer in self._normalisations:  # The fused operation has no gradient for its statistics.
                restore.callback(setattr, layer, "fused", layer.fused)
                layer.fused = False
            loss, *_ = self._forward_batch(x, y)
        gradients = tape.gradient(loss, trained, unconnected_gradients=tf.UnconnectedGradients.ZERO)
        known = {id(variable): tf.convert_to_tensor(slope) for variable, slope in zip(trained, gradients, strict=True)}
        return [known.get(id(variable), tf.zeros(variable.shape)) for variable in self._weights]


def _batches(x: Array, y: Array, size: int) -> Iterator[tuple[int, tuple[Any, Any]]]:
    tf = tensorflow()
    for start in unless_interrupted(range(0, len(x), size)):
        features = x[start : start + size]
        yield len(features), (tf.constant(features), tf.constant(y[start : start + size]))
