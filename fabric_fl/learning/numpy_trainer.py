"""Trainer for a multilayer perceptron (MLP) in plain numpy, for tests and for tasks that need no TensorFlow.

The forward and backward passes are in `fl_device.network`, because devices use them too.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import pairwise
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.data import ReadingOptions
from fabric_fl.learning.base_trainer import BaseTrainer
from fabric_fl.learning.datasets.examples import Examples, require_max_examples, require_weighted_classes
from fabric_fl.learning.errors import DataError, ModelError, TrainingError
from fabric_fl.learning.interruption import unless_interrupted
from fabric_fl.learning.metrics import measure
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.privacy.dp_sgd import DPSGD, Float64, Weights, train_dp_sgd
from fabric_fl.learning.trainer import TrainingTask, TrainResult, require_kind
from fl_device import network

KIND = "numpy-mlp"
LOSSES = ("binary_crossentropy", "sparse_categorical_crossentropy", "mean_squared_error")
OPTIMIZERS = ("sgd",)
_WIDTHS = "Give the widths from the features to the outputs, such as [30, 16, 1] for one output."


def describe_mlp(layers: Sequence[int], loss: str = "binary_crossentropy", seed: int = 0) -> ModelDescription:
    """Return the architecture and random initial weights of a multilayer perceptron with these layer widths.

    The widths begin with the number of inputs.

    Raises:
        ModelError: The widths or the loss are not valid.
    """
    architecture = json.dumps({"layers": list(layers)}, separators=(",", ":"))
    widths = _parse_layer_widths(architecture, loss)
    generator = np.random.default_rng(seed)
    named: list[tuple[str, npt.NDArray[Any]]] = []
    for index, (inputs, outputs) in enumerate(pairwise(widths)):
        limit = (6.0 / (inputs + outputs)) ** 0.5
        named.append((f"dense_{index}/kernel", generator.uniform(-limit, limit, (inputs, outputs)).astype(np.float32)))
        named.append((f"dense_{index}/bias", np.zeros(outputs, np.float32)))
    return ModelDescription(KIND, architecture, loss, ModelBlob(Tensors.in_order(named)))


class NumpyTrainer(BaseTrainer):
    """Train and evaluate a multilayer perceptron on one organisation's data.

    Args:
        data: What to train on: a pair (features `[n, inputs]`, labels `[n]`) of arrays, with weights of the examples as
            (features, labels, weights); or, if the task has a schema, a table: a file, a DataFrame, or a
            database cursor after its query. A folder that `fabric-fl data pack` has written, or one with arrays, may be
            larger than the memory.
        holdout: Held-out data in the same forms as `data` but without weights, or a share of `data` such as 0.2. They
            are used for scoring and evaluation, never for training.
        reading: Options for reading a table: its column headers, units and category labels.
        class_weight: Weight of each class in the loss, by class number, as in Keras's `fit`.

    Raises:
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
        super().__init__(data, holdout, reading, class_weight)

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        """Check that the data fit the task and its model."""
        self._read(task)
        require_max_examples(len(self._data), task.max_examples)
        for examples in (self._data, self._holdout):
            if examples is not None:
                _require_examples_fit_model(task, model, examples)
        require_weighted_classes(self._class_weight, task.loss, model.tensors.shapes[-1][0])
        require_sgd(task)

    def num_examples(self, _task: TrainingTask) -> int:
        """Return the number of training examples, which a masked task needs before the first round."""
        return len(self._data)

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        """Train from the given global model on the organisation's data, and return initial minus final weights.

        Without differential-privacy noise, equal arguments give bit-identical results.
        """
        self.check(task, model)
        initial = _weights_as_float64(model)
        with np.errstate(all="ignore"):  # what overflows is found below
            weights = (
                self._train_with_sgd(initial, task, seed)
                if task.privacy is None
                else self._train_with_dp_sgd(initial, task)
            )
        if not all(np.isfinite(array).all() for array in weights):
            raise TrainingError("training diverged: the weights are not finite any more")
        delta = dict(zip(model.tensors.names, (a - b for a, b in zip(initial, weights, strict=True)), strict=True))
        return TrainResult(Tensors(delta), len(self._data), _measure(weights, self._data, task.loss, task.metrics))

    def _train_with_sgd(self, weights: Weights, task: TrainingTask, seed: int) -> Weights:
        """Return the weights after the task's epochs of mini-batch SGD, with FedProx's or SCAFFOLD's term if any."""
        first = weights
        correction: list[Any] = [0.0] * len(first) if task.correction is None else task.correction.arrays()

        def pull(place: int, now: Float64) -> Float64:
            return np.asarray(task.mu * (now - first[place]) - correction[place])

        for read in self._data.read(task.batches(partial(network.each_batch, len(self._data), task.batch_size, seed))):
            weights = network.train(
                weights,
                np.asarray(read.x, np.float64),
                read.y,
                task.loss,
                rate=float(task.learning_rate),
                batches=unless_interrupted(read.batches),
                sample_weights=read.weights,
                extra_gradient=None if task.algorithm is None else pull,
            )
        return weights

    def _train_with_dp_sgd(self, weights: Weights, task: TrainingTask) -> Weights:
        """Return the weights after the task's epochs of DP-SGD."""
        assert task.privacy is not None
        noise = DPSGD.of(task.privacy)

        def clipped(current: Weights, parts: list[npt.NDArray[np.int64]]) -> Weights:
            total = [np.zeros_like(array) for array in current]
            for read in self._data.read(parts):
                for some in unless_interrupted(read.batches):
                    own = None if read.weights is None else read.weights[some]
                    x, y = read.x[some].astype(np.float64), read.y[some]
                    part = clipped_gradients(current, x, y, task.loss, noise, own)
                    total = [a + b for a, b in zip(total, part, strict=True)]
            return total

        return train_dp_sgd(
            weights,
            len(self._data),
            noise,
            epochs=task.epochs,
            rate=float(task.learning_rate),
            at_once=task.batch_size,
            clipped=clipped,
        )

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        """Return the loss, the accuracy if there are classes, and the task's metrics on the holdout."""
        return _measure(_weights_as_float64(model), self._checked_holdout(task, model), task.loss, task.metrics)

    def holdout_gradient(self, task: TrainingTask, model: ModelBlob) -> Tensors:
        """Gradient of the holdout's mean loss by each weight of a model, float64."""
        holdout, weights = self._checked_holdout(task, model), _weights_as_float64(model)
        total: Weights = []
        with np.errstate(all="ignore"):
            for x, y in holdout.parts():
                gradients = network.gradients(weights, np.asarray(x, np.float64), y, task.loss)
                if len(x) < len(holdout):
                    gradients = [gradient * (len(x) / len(holdout)) for gradient in gradients]
                total = [a + b for a, b in zip(total, gradients, strict=True)] if total else gradients
        return Tensors(dict(zip(model.tensors.names, total, strict=True)))

    def holdout_answers(self, task: TrainingTask, model: ModelBlob) -> tuple[npt.NDArray[Any], npt.NDArray[Any]]:
        """Return a model's prediction for each held-out example, and the labels."""
        holdout = self._checked_holdout(task, model)
        return np.concatenate([probabilities(task, model, x) for x, _ in holdout.parts()]), np.asarray(holdout.y)

    def holdout_examples(self, task: TrainingTask, model: ModelBlob) -> int:
        """Return the number of held-out examples on which `evaluate` measures a model."""
        return len(self._checked_holdout(task, model))

    def _checked_holdout(self, task: TrainingTask, model: ModelBlob) -> Examples:
        self._read(task)
        holdout: Examples = self._held_out()
        _require_examples_fit_model(task, model, holdout)
        return holdout

    def close(self) -> None:
        """Do nothing: this trainer holds no resources."""

    def _to_train_on(self, data: Any) -> Examples:
        examples = Examples.of(data)
        return examples.weighted(self._class_weight) if self._class_weight else examples

    def _to_score_on(self, data: Any) -> Examples:
        return Examples.held_out(data)


def _weights_as_float64(model: ModelBlob) -> Weights:
    return [array.astype(np.float64) for array in model.tensors.arrays()]


def probabilities(task: TrainingTask, model: ModelBlob, x: npt.NDArray[Any]) -> Float64:
    """Return a multilayer perceptron's predictions for features `[n, inputs]`: class probabilities, or numbers."""
    _parse_layer_widths(task.architecture, task.loss)
    output = network.forward(_weights_as_float64(model), np.asarray(x, np.float64))[-1]
    return output if task.loss == "mean_squared_error" else network.probabilities_of(output, task.loss)


def _parse_layer_widths(architecture: str, loss: str) -> list[int]:
    """Return the layer widths in an MLP's architecture JSON; raise ModelError if they or the loss are invalid."""
    try:
        fields = json.loads(architecture)
        widths = fields["layers"]
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        message = f"the architecture is not a JSON object with layers: {error}"
        raise ModelError(message, code="FL-MODEL-SHAPE") from error
    if (
        not isinstance(widths, list)
        or set(fields) != {"layers"}
        or not 2 <= len(widths) <= 100
        or not all(type(width) is int and 1 <= width <= 1 << 20 for width in widths)
    ):
        raise ModelError("the architecture's layers must be two or more widths", code="FL-MODEL-SHAPE", remedy=_WIDTHS)
    if loss not in LOSSES:
        raise ModelError(
            f"the loss must be one of {', '.join(LOSSES)}, not {loss!r}",
            code="FL-MODEL-OPTION",
            remedy="The task's creator chooses one of these, or a Keras model, which has more.",
        )
    if loss == "binary_crossentropy" and widths[-1] != 1:
        raise ModelError("binary_crossentropy needs one output", code="FL-MODEL-SHAPE", remedy=_WIDTHS)
    return widths


def widths_of(task: TrainingTask, model: ModelBlob) -> list[int]:
    """Return the number of units in each layer of a task's multilayer perceptron, starting with the input layer.

    Raises:
        ModelError: The model is not an MLP, or its weights do not match the architecture.
    """
    require_kind(task, KIND)
    widths = _parse_layer_widths(task.architecture, task.loss)
    shapes = [shape for pair in pairwise(widths) for shape in (pair, pair[1:])]
    if list(model.tensors.shapes) != shapes:
        raise ModelError("the weights do not have the shapes of the architecture's layers", code="FL-MODEL-SHAPE")
    return widths


def require_sgd(task: TrainingTask) -> None:
    """Refuse a task that asks for another optimizer than gradient descent.

    Raises:
        ModelError: The task names another optimizer (FL-MODEL-OPTION).
    """
    if task.optimizer not in OPTIMIZERS:
        message = f"this trainer supports the optimizer {', '.join(OPTIMIZERS)}, not {task.optimizer!r}"
        raise ModelError(message, code="FL-MODEL-OPTION")


def _require_examples_fit_model(task: TrainingTask, model: ModelBlob, examples: Examples) -> None:
    widths = widths_of(task, model)
    examples.require_features((widths[0],))
    if task.loss == "mean_squared_error":
        if np.prod(examples.y.shape[1:], dtype=np.int64) != widths[-1]:
            raise DataError(f"the model predicts {widths[-1]} numbers per example", code="FL-DATA-SHAPE")
    else:
        examples.require_classes(2 if task.loss == "binary_crossentropy" else widths[-1])


def clipped_gradients(
    weights: Weights,
    x: Float64,
    y: npt.NDArray[Any],
    loss: str,
    noise: DPSGD,
    counts: npt.NDArray[Any] | None = None,
) -> Weights:
    """Return the sum of per-example gradients for DP-SGD, each clipped to the L2 norm `noise.clip` over all layers.

    No per-example gradient is materialised: its squared norm is the sum over all layers of |slope|² · (|input|² + 1),
    where `slope` is the gradient with respect to the layer's output.
    """
    outputs = network.forward(weights, x)
    slope = network.output_gradient(outputs[-1], y, loss)
    if counts is not None:
        slope = slope * counts[:, np.newaxis]
    layers = network.backward(weights, outputs, slope)
    squares = np.zeros(len(x))
    for before, slopes in layers:
        squares += (slopes * slopes).sum(axis=1) * ((before * before).sum(axis=1) + 1)
    factors = noise.clip_factors(squares)[:, np.newaxis]
    gradients: Weights = []
    for before, slopes in layers:
        clipped_slopes = np.where(factors > 0, slopes * factors, 0.0)  # also zeroes a gradient that is NaN
        gradients += [np.where(factors > 0, before, 0.0).T @ clipped_slopes, clipped_slopes.sum(axis=0)]
    return gradients


def _measure(weights: Weights, examples: Examples, loss: str, metrics: Sequence[str] = ()) -> dict[str, float]:
    """Return the loss and metrics of a network, evaluated in chunks that fit into memory."""
    classes = loss != "mean_squared_error"
    metrics_loss = "sparse_categorical_crossentropy_from_logits" if classes else loss
    needs_predictions = not {*metrics} <= {"loss", "accuracy"}
    outputs = len(weights[-1]) if not classes else 1
    total, right, answers, labels = 0.0, 0, list[Float64](), list[npt.NDArray[Any]]()
    with np.errstate(all="ignore"):
        for x, y in examples.parts():
            output = network.forward(weights, np.asarray(x, np.float64))[-1]
            if classes:
                true: npt.NDArray[Any] = y.reshape(-1).astype(np.int64)
                output = np.hstack([np.zeros_like(output), output]) if loss == "binary_crossentropy" else output
                shifted = output - output.max(axis=1, keepdims=True)
                log_odds = shifted - np.log(np.exp(shifted).sum(axis=1, keepdims=True))
                total -= float(log_odds[np.arange(len(true)), true].sum())
                right += int(np.count_nonzero(output.argmax(axis=1) == true))
            else:
                true = y.reshape(output.shape)
                total += float(((output - true) ** 2).sum())
            if needs_predictions:
                answers.append(output)
                labels.append(true)
        measured = {"accuracy": right / len(examples)} if classes else {}
        if needs_predictions:
            measured = measure(metrics_loss, np.concatenate(answers), np.concatenate(labels), metrics)
    return {"loss": total / (len(examples) * outputs), **measured}
