"""Run TensorFlow Federated's local training loop in the current process, compiled once by TensorFlow.

This process imports a different build of TensorFlow from the one in TFF's executor (which uses fused multiply-add).
So the results of `tanh`, `exp`, `log` and `rsqrt` differ from the executor's in the last bits.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property
from typing import Any, NamedTuple, Protocol

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.malloc_tuning import KeptMemory
from fabric_fl.learning.tff.client_update import (
    Batches,
    ClientUpdate,
    Reader,
    generator_states,
    hyper_parameters,
    make_repeatable,
)
from fabric_fl.learning.tff.io_spec import Interface, Streamed, mask_of
from fabric_fl.learning.tff.runtime import tensorflow, trace_function
from fabric_fl.learning.trainer import TrainingTask


class Client(NamedTuple):
    """One local client's input to a round of training: its data, and the example indices of each batch.

    `data` has the features, labels and any sample weights, or a `Streamed` that loads them batch by batch.
    """

    data: tuple[Any, ...] | Streamed
    batches: Sequence[np.ndarray[Any, np.dtype[np.int64]]]


class ClientRunner(Protocol):
    """The interface for training a Keras model on each of an organisation's local clients, from the same weights."""

    def compile(self) -> None:
        """Trace or compile the training loop now, so that the first round need not wait for it."""

    def begin(self, task: TrainingTask) -> None:
        """Set the learning rate, and SCAFFOLD's correction if any, for the coming round."""

    def train(self, weights: Sequence[Array], clients: Sequence[Client], seed: int) -> list[list[Array]]:
        """Return initial minus final weights of each client, in the model's order, float32."""

    def close(self) -> None:
        """Release the runner's resources."""


class InProcess:
    """Train and evaluate a Keras model in this process.

    Args:
        task: The task's training settings.
        keras_model: A newly built model, whose variables are overwritten in training and evaluation.
        interface: The model's input and label shapes.
        weighted: Whether examples have weights.
        streamed: Whether batches are read when they are needed.
    """

    def __init__(
        self, task: TrainingTask, keras_model: Any, interface: Interface, *, weighted: bool, streamed: bool = False
    ) -> None:
        tf = tensorflow()
        make_repeatable(keras_model)
        self._memory = KeptMemory()
        self._model = keras_model
        self._weights = keras_model.weights
        self._update = ClientUpdate(keras_model, task)
        self._options = {name: tf.constant(value) for name, value in hyper_parameters(task).items()}
        self._interface = interface
        self._weighted = weighted
        self._reader = Reader(interface.spec(weighted=weighted)) if streamed else None

    # Each of these takes seconds to trace, and few processes need all three, so they are traced on first use.

    @cached_property
    def _train(self) -> Any:
        """The traced TensorFlow function that runs one client's training loop."""
        tf, reader = tensorflow(), self._reader
        indices = tf.TensorSpec((None,), tf.int64)

        def update(initial: Any, data: Any, *others: Any) -> Any:
            return self._update(initial, data if reader is None else reader, *others)

        return trace_function(
            update,
            [tf.TensorSpec(variable.shape, variable.dtype) for variable in self._weights],
            self._interface.spec(weighted=self._weighted) if reader is None else (),
            Batches(indices, indices, indices),
            tf.TensorSpec((len(self._update.generators), 3), tf.int64),
            {name: tf.TensorSpec((), tf.float32) for name in self._options},
        )

    @cached_property
    def _forward(self) -> Any:
        return trace_function(self._forward_batch, *self._interface.spec())

    @cached_property
    def _traced_gradient(self) -> Any:
        return trace_function(self._batch_gradient, *self._interface.spec())

    def compile(self) -> None:
        """Trace the training loop."""
        _ = self._train

    def begin(self, task: TrainingTask) -> None:
        """Set the learning rate, and SCAFFOLD's correction if any, for the coming round."""
        self._options["learning_rate"] = tensorflow().constant(np.float32(task.learning_rate))
        given = (
            {} if task.correction is None else dict(zip(map(id, self._weights), task.correction.arrays(), strict=True))
        )
        for variable, correction in zip(self._update.trained, self._update.corrections, strict=False):
            correction.assign(given[id(variable)] if given else np.zeros(variable.shape, np.float32))

    def train(self, weights: Sequence[Array], clients: Sequence[Client], seed: int) -> list[list[Array]]:
        """Train each local client from `weights` in this process; return each one's initial minus final weights."""
        tf = tensorflow()
        self._memory.hold()
        deltas = []
        for index, client in enumerate(clients):
            self._model.reset_states()
            with self._reading(client):
                delta = self._train(
                    [tf.constant(array) for array in weights],
                    () if isinstance(client.data, Streamed) else client.data,
                    Batches(*map(tf.constant, Batches.of(client.batches))),
                    tf.constant(generator_states(seed, index, len(self._update.generators))),
                    self._options,
                )
            deltas.append([np.asarray(memoryview(array)) for array in delta])  # Unlike numpy(), this does not copy.
        return deltas

    @contextmanager
    def _reading(self, client: Client) -> Iterator[None]:
        """Stream this client's examples to the training loop during the block, and re-raise any error in reading."""
        if self._reader is None:
            yield
            return
        assert isinstance(client.data, Streamed)
        self._reader.source, self._reader.error = client.data, None
        try:
            yield
        except tensorflow().errors.OpError:
            if self._reader.error is None:
                raise
            raise self._reader.error from None
        finally:
            self._reader.source = None  # TensorFlow keeps the reader with what it has compiled

    def close(self) -> None:
        """Give back the memory that was kept for training."""
        self._memory.release()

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
        """Return the gradient of the mean loss on these examples for each weight, float32; zeros if not trainable."""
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
        """Return the gradient of a batch's loss for each of the model's weights; zeros for those not trained."""
        tf = tensorflow()
        trained = self._update.trained
        with tf.GradientTape() as tape:
            loss, *_ = self._forward_batch(x, y)
        gradients = tape.gradient(loss, trained, unconnected_gradients=tf.UnconnectedGradients.ZERO)
        known = {id(variable): tf.convert_to_tensor(slope) for variable, slope in zip(trained, gradients, strict=True)}
        return [known.get(id(variable), tf.zeros(variable.shape)) for variable in self._weights]


def _batches(x: Array, y: Array, size: int) -> Iterator[tuple[int, tuple[Any, Any]]]:
    tf = tensorflow()
    for start in range(0, len(x), size):
        features = x[start : start + size]
        yield len(features), (tf.constant(features), tf.constant(y[start : start + size]))
