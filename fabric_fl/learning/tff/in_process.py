"""Train an organisation's local clients with a computation of TensorFlow Federated (TFF), in the job's own process.

A local client is one of the data sets, such as a ward's, into which an organisation divides its data.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from functools import cache
from typing import Any, NamedTuple, Protocol

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.malloc_tuning import KeptMemory
from fabric_fl.learning.tff import onednn
from fabric_fl.learning.tff.client_update import Batches, ClientUpdate, Reader, generator_states, hyper_parameters
from fabric_fl.learning.tff.computation import ComputationSession, as_computation
from fabric_fl.learning.tff.io_spec import Streamed
from fabric_fl.learning.tff.runtime import tensorflow, trace_function
from fabric_fl.learning.tff.stateful import reset_states
from fabric_fl.learning.trainer import TrainingTask
from fl_chaincode.specification import SCAFFOLD
from hlf.osutil.portability import cores

_turns = threading.Semaphore(cores() + 1)  # That keeps all cores busy, and each further computation takes memory.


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


class TrainingComputation:
    """A model's training loop as a TFF computation.

    Each run gets weights and data as arguments. So several organisations can run it at once, unless it streams data.

    Args:
        task: The task's training settings.
        keras_model: The model, after `make_repeatable`. Its variables are not changed.
        spec: Tensor specs of the data, from `Interface.spec`.
        streamed: Whether batches are read when they are needed.
    """

    def __init__(self, task: TrainingTask, keras_model: Any, spec: Sequence[Any], *, streamed: bool = False) -> None:
        tf = tensorflow()
        onednn.warn_if_slow(keras_model)
        update = ClientUpdate(keras_model, task, spec[:2])
        self._reader = reader = Reader(spec) if streamed else None
        self._generators = len(update.generators)
        self._options = hyper_parameters(task)

        def train(initial: Any, data: Any, *others: Any) -> Any:
            reset_states(keras_model)
            return update(initial, reader or data, *others)

        weights = [tf.TensorSpec(variable.shape, variable.dtype) for variable in keras_model.weights]
        indices = tf.TensorSpec((None,), tf.int64)
        # Keep the traced function: TensorFlow drops its callback to the reader when the function is deleted.
        self._traced = trace_function(
            train,
            weights,
            () if streamed else spec,
            Batches(indices, indices, indices),
            tf.TensorSpec((self._generators, 3), tf.int64),
            {name: tf.TensorSpec((), tf.float32) for name in self._options},
            weights if task.algorithm == SCAFFOLD else (),
        )
        self._session = ComputationSession(as_computation(self._traced))

    def run(self, task: TrainingTask, weights: Sequence[Array], client: Client, seed: int, index: int) -> list[Array]:
        """Train the local client number `index` with a round's settings, and return initial minus final weights."""
        arguments = (
            weights,
            () if isinstance(client.data, Streamed) else [np.asarray(memoryview(part)) for part in client.data],
            Batches.of(client.batches),
            generator_states(seed, index, self._generators),
            self._options | {"learning_rate": np.float32(task.learning_rate)},
            _correction(task, weights),
        )
        with _turns, self._reader.reading(client.data) if self._reader else nullcontext():
            return self._session.run(tensorflow().nest.flatten(arguments))


def _correction(task: TrainingTask, weights: Sequence[Array]) -> Sequence[Array]:
    if task.algorithm != SCAFFOLD:
        return ()
    return [np.zeros_like(array) for array in weights] if task.correction is None else task.correction.arrays()


class ComputationRunner:
    """Train one organisation's local clients with a `TrainingComputation`.

    Args:
        task: The task's training settings.
        computation: Builds the computation. It is called on first use, because tracing can take seconds.
    """

    def __init__(self, task: TrainingTask, computation: Callable[[], TrainingComputation]) -> None:
        self._task = task
        self._computation = cache(computation)
        self._memory = KeptMemory()

    def compile(self) -> None:
        """Trace the training loop."""
        self._computation()

    def begin(self, task: TrainingTask) -> None:
        """Set the learning rate, and SCAFFOLD's correction if any, for the coming round."""
        self._task = task

    def train(self, weights: Sequence[Array], clients: Sequence[Client], seed: int) -> list[list[Array]]:
        """Train each local client from `weights`, and return each one's initial minus final weights."""
        computation = self._computation()
        self._memory.hold()
        return [computation.run(self._task, weights, client, seed, index) for index, client in enumerate(clients)]

    def close(self) -> None:
        """Give back the memory that was kept for training."""
        self._memory.release()
