"""Training Keras models with Keras 3, on any of its backends: for systems that cannot run TensorFlow Federated.

Batches, order and optimizers are those of `TFFTrainer`, so that both take part in the same task.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np

from fabric_fl.aggregation import Layout, ModelBlob, Tensors
from fabric_fl.aggregation.tensors import loadable_arrays
from fabric_fl.data import ReadingOptions
from fabric_fl.learning.base_trainer import BaseTrainer
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.examples import require_weighted_classes
from fabric_fl.learning.errors import DataError, ModelError, TrainingError
from fabric_fl.learning.interruption import raise_if_interrupted
from fabric_fl.learning.keras.batch_normalisation import require_frozen_statistics
from fabric_fl.learning.keras.dp_sgd import KerasDPSGD, require_dp_sgd_support
from fabric_fl.learning.keras.fingerprint import require_same_outputs
from fabric_fl.learning.keras.model import build_keras_3_model, keras_3, require_keras_3
from fabric_fl.learning.keras.target_scale import warn_of_large_target
from fabric_fl.learning.metrics import measure
from fabric_fl.learning.optimizers import settings_of
from fabric_fl.learning.tff.clients import Clients, client_seed
from fabric_fl.learning.tff.io_spec import Interface, mask_of
from fabric_fl.learning.tff.model import KIND, LOSS_CLASSES, require_loss
from fabric_fl.learning.tff.stateful import without_state
from fabric_fl.learning.tff.trainer import weighted_mean
from fabric_fl.learning.trainer import TrainingTask, TrainResult, require_kind
from fl_device.network import batches_of

OPTIMIZERS: Mapping[str, tuple[str, Mapping[str, float]]] = {
    "sgd": ("SGD", {}),
    "sgdm": ("SGD", {}),
    "adam": ("Adam", {}),
    "adamw": ("AdamW", {}),
    "adagrad": ("Adagrad", {"initial_accumulator_value": 0.1}),
    "rmsprop": ("RMSprop", {"rho": 0.9}),
}
_EVALUATION_BATCH_SIZE = 1024


class KerasTrainer(BaseTrainer):
    """Train and evaluate a Keras model on one organisation's data, with Keras 3.

    Args:
        data: Training data: arrays as (features, labels) or (features, labels, weights);
            if the task has a schema, also a table.
        holdout: Held-out data in the same forms as `data` but without weights, or a share of `data` such as 0.2. They
            are used for scoring, never for training.
        reading: Options for reading a table: its column headers, units and category labels.
        class_weight: Weight of each class in the loss, by class number.

    Raises:
        LearningUnavailableError: Keras 3 is not installed.
        DataError: The data are not finite numbers, or empty.
    """

    adds_noise = True
    corrects_drift = True
    counts_steps = True

    def __init__(
        self,
        data: Any,
        holdout: Any = None,
        *,
        reading: ReadingOptions | None = None,
        class_weight: Mapping[int, float] | None = None,
    ) -> None:
        require_keras_3()
        super().__init__(data, holdout, reading, class_weight)
        self._key: tuple[TrainingTask, Layout] | None = None
        self._model: Any = None
        self._interface: Interface | None = None
        self._lock = threading.Lock()  # a model has one set of weights

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        """Check before the first round that the data fit the task and its model."""
        with self._lock:
            self._prepare(task, model)
            _require_optimizer(task)
            if task.privacy is not None:
                require_dp_sgd_support(task, keras_3().config.backend())
            _, labels, *_ = next(iter(self._training_arrays(task.max_examples).values()))
            warn_of_large_target(task.loss, labels)
            self._data.warn_of_batches(task)
            if self._holdout is not None:
                if without_state(task.architecture) is not None:
                    raise ModelError(
                        "KerasTrainer cannot score a model with stateful layers",
                        code="FL-MODEL-OPTION",
                        remedy="Take part with TFFTrainer, or without a holdout.",
                    )
                self._holdout_arrays()

    def num_examples(self, task: TrainingTask) -> int:
        """Return the number of training examples, which a masked task needs before the first round."""
        self._read(task)
        return int(self._data.count)

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        """Train from the given global model on the organisation's data, and return initial minus final weights.

        Without noise, on a CPU and with the same number of threads, equal calls give the same bits.
        """
        with self._lock:
            network = self._prepare(task, model)
            deltas, counts = [], []
            clients = self._training_arrays(task.max_examples)
            if self._data.read_again(seed):
                clients = self._training_arrays(task.max_examples)
            for name, arrays in clients.items():
                own = replace(task, batch_size=task.batch_size_for(self._data.batch_size(name)))
                self._train_one_client(network, own, model, arrays, client_seed(seed, name))
                after = network.get_weights()
                if not all(np.isfinite(array).all() for array in after):
                    raise TrainingError("training diverged: the weights are not finite any more")
                deltas.append([old - new for old, new in zip(loadable_arrays(model.tensors), after, strict=True)])
                counts.append(len(arrays[0]))
        mean = weighted_mean(deltas, counts)
        return TrainResult(Tensors(dict(zip(model.tensors.names, mean, strict=True))), sum(counts))

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        """Return the loss, the accuracy if there are classes, and the task's metrics on the holdout."""
        answers, labels, penalty = self._holdout_outputs(task, model)
        loss = penalty + float(keras_3().ops.convert_to_numpy(_make_keras_loss(task.loss)(labels, answers)))
        return {"loss": loss, **measure(task.loss, answers, labels, task.metrics)}

    def holdout_answers(self, task: TrainingTask, model: ModelBlob) -> tuple[Array, Array]:
        """Return the prediction and label of each held-out example, or of each unmasked step of a sequence.

        Raises:
            DataError: There is no holdout (FL-DATA-HOLDOUT), or it does not fit the model.
        """
        return self._holdout_outputs(task, model)[:2]

    def _holdout_outputs(self, task: TrainingTask, model: ModelBlob) -> tuple[Array, Array, float]:
        """Return the predictions, the labels, and what regularisers add to the loss in Keras and in `TFFTrainer`."""
        with self._lock:
            network = self._prepare(task, model)
            x, y = self._holdout_arrays()
            as_array = keras_3().ops.convert_to_numpy
            outputs = []
            penalty = 0.0
            for start in range(0, len(x), _EVALUATION_BATCH_SIZE):
                batch = x[start : start + _EVALUATION_BATCH_SIZE]
                outputs.append(network(batch, training=False))
                penalty += sum(float(as_array(term)) for term in network.losses) * len(batch) / len(x)
            masks = [as_array(mask) for mask in map(mask_of, outputs) if mask is not None]
            counted = np.concatenate(masks) if masks else ...
            return np.concatenate([as_array(part) for part in outputs])[counted], y[counted], penalty

    def holdout_examples(self, task: TrainingTask, model: ModelBlob) -> int:
        """Return the number of held-out examples on which `evaluate` measures a model."""
        with self._lock:
            self._prepare(task, model)
            return len(self._holdout_arrays()[0])

    def close(self) -> None:
        """Drop the cached Keras model, to free its memory."""
        self._key, self._model, self._interface = None, None, None

    def _to_train_on(self, data: Any) -> Clients:
        return Clients(data, self._class_weight)

    def _to_score_on(self, data: Any) -> Clients:
        """Wrap the held-out data in `Clients`, this trainer's container of examples, without class weights."""
        return Clients(data)

    def _prepare(self, task: TrainingTask, model: ModelBlob) -> Any:
        """Return the task's Keras model with the given weights loaded, building and checking it on first use."""
        if self._key != (task.setup, model.layout):
            require_kind(task, KIND)
            if task.privacy is not None:
                require_frozen_statistics(KIND, task.architecture)
            self._read(task)
            self._model = build_keras_3_model(task.architecture, model)
            require_same_outputs(task.architecture, self._model)
            self._interface = Interface.of(self._model, task.loss)
            require_weighted_classes(self._class_weight, task.loss, self._interface.classes)
            self._key = task.setup, model.layout
        self._model.set_weights(loadable_arrays(model.tensors))
        return self._model

    def _train_one_client(
        self, network: Any, task: TrainingTask, model: ModelBlob, arrays: Sequence[Array], seed: int
    ) -> None:
        """Train the Keras model from the global weights on one local client's features, labels and sample weights."""
        network.set_weights(loadable_arrays(model.tensors))
        if task.privacy is not None:
            KerasDPSGD(network, _make_keras_loss(task.loss), task, keras_3().config.backend()).learn(arrays)
            return
        compile_for_task(keras_3(), network, task)
        drawing = [variable for variable in network.variables if "seed_generator" in variable.path]
        for index, variable in enumerate(drawing):  # dropout and noise
            variable.assign(np.array([seed % (1 << 32), index], np.uint32))
        with nullcontext() if task.algorithm is None else _drift_correction(network, task, model):
            for batch in task.batches(partial(batches_of, len(arrays[0]), task.batch_size, seed)):
                raise_if_interrupted()
                network.train_on_batch(*(part[batch] for part in arrays))

    def _training_arrays(self, max_examples: int | None) -> dict[str, tuple[Array, ...]]:
        assert self._interface is not None
        fitting = self._data.fit(self._interface.input_shape, max_examples)
        return {name: self._interface.prepare(examples) for name, examples in fitting.items()}

    def _holdout_arrays(self) -> tuple[Array, Array]:
        """Return all held-out features and labels, converted to the model's shapes and types."""
        assert self._interface is not None
        clients = self._held_out().fit(self._interface.input_shape, None)
        parts = [self._interface.prepare(dataset) for dataset in clients.values()]
        if any(len(part) > 2 for part in parts):
            raise DataError("a holdout cannot have weights", code="FL-DATA-WEIGHTS")
        x, y = zip(*parts, strict=True)
        return np.concatenate(x), np.concatenate(y)


def compile_for_task(keras: Any, network: Any, task: TrainingTask, metrics: list[Any] | None = None) -> None:
    """Compile a model of Keras 2 or 3 with a task's loss, and a new optimizer with the task's settings."""
    network.compile(keras_optimizer(keras, task), _make_keras_loss(task.loss, keras), metrics=metrics or None)


def keras_optimizer(keras: Any, task: TrainingTask) -> Any:
    """Return a new optimizer of Keras 2 or 3 with a task's settings."""
    _require_optimizer(task)
    name, fixed = OPTIMIZERS[task.optimizer]
    options = {**fixed, **settings_of(task.optimizer, task.settings)}
    return getattr(keras.optimizers, name)(learning_rate=float(task.learning_rate), **options)


def _require_optimizer(task: TrainingTask) -> None:
    if task.optimizer not in OPTIMIZERS:
        raise ModelError(
            f"Keras has no optimizer {task.optimizer!r}; known are {', '.join(OPTIMIZERS)}",
            code="FL-MODEL-OPTION",
            remedy="Train with TFFTrainer, or ask the creator for a task with one of these.",
        )


@contextmanager
def _drift_correction(network: Any, task: TrainingTask, model: ModelBlob) -> Iterator[None]:
    """Add FedProx's or SCAFFOLD's loss term to each Keras weight's regularizer during the `with` block.

    A regularizer is used because it works with every Keras backend.
    """
    ops = keras_3().ops

    def term(own: Any, first: Array, correction: Any, now: Any) -> Any:
        added = ops.sum(ops.square(ops.subtract(now, first)) * (task.mu / 2) - ops.multiply(now, correction))
        return added if own is None else added + own(now)

    before = [variable.regularizer for variable in network.weights]
    corrections = [0.0] * len(before) if task.correction is None else task.correction.arrays()
    arrays = loadable_arrays(model.tensors)
    for variable, own, first, correction in zip(network.weights, before, arrays, corrections, strict=True):
        variable._regularizer = partial(term, own, first, correction)  # The public setter takes only Keras's own class.
    try:
        yield
    finally:
        for variable, own in zip(network.weights, before, strict=True):
            variable.regularizer = own


def _make_keras_loss(name: str, keras: Any = None) -> Any:
    require_loss(name)
    kind, options = LOSS_CLASSES[name]
    return getattr((keras or keras_3()).losses, kind)(**options)
