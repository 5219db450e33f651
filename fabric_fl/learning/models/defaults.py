"""Small default models for tables and images. Keras models are described here without importing TensorFlow.

Their architecture is the text that Keras writes for the same layers; the weights are drawn as Keras draws them.
"""

from __future__ import annotations

import json
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.data.policy import Policy
from fabric_fl.data.schema import Category, Number, Schema
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.models.description import ModelDescription, ModelRequest
from fabric_fl.learning.numpy_trainer import KIND as NUMPY
from fabric_fl.learning.numpy_trainer import describe_mlp
from fabric_fl.learning.tff.model import KIND as KERAS

OUTPUT_LAYERS = {
    "yes-no": ("sigmoid", "binary_crossentropy"),
    "class": ("softmax", "sparse_categorical_crossentropy"),
    "number": ("linear", "mean_squared_error"),
}
"""For each type of target, the last layer's activation and the loss."""
MAX_UNITS = 1 << 20
"""Maximum number of inputs, of units in a layer, and of pixels along a side."""
_CHOOSE = "Choose one of these."


def describe_table_model(
    inputs: int, *, answer: str, classes: int = 1, hidden: int = 16, seed: int = 0
) -> ModelDescription:
    """Return the architecture and initial weights of a Keras network for tables, with one hidden layer or none.

    Args:
        inputs: Number of input features.
        answer: Type of the target, a key of `OUTPUT_LAYERS`.
        classes: Number of classes, if the target is a class.
        hidden: Units of the hidden layer.
        seed: Seed of the initial weights.

    Raises:
        ModelError: A number is too small or too large, or `answer` is unknown.
    """
    _require_in_range(inputs=(inputs, 1), hidden=(hidden, 0))
    network = _Network((inputs,), seed)
    if hidden:
        network.dense(hidden, "relu")
    return network.described(answer, classes)


def describe_model_of(schema: Schema, kind: str, hidden: int = 16, seed: int = 0) -> ModelDescription:
    """Return the architecture and initial weights of a neural network that predicts a table's target column.

    `kind` is `keras` or `numpy-mlp`. `hidden` is the number of units in the hidden layer, or 0 for no such layer.

    Raises:
        ModelError: `hidden` is too small or too large, or there is no such kind.
    """
    target = schema.column(schema.target)
    answer = "class" if isinstance(target, Category) else "number" if isinstance(target, Number) else "yes-no"
    classes = target.width if answer == "class" else 1
    if kind == KERAS:
        return describe_table_model(schema.width, answer=answer, classes=classes, hidden=hidden, seed=seed)
    if kind != NUMPY:
        raise ModelError(
            f"a model's kind must be {KERAS} or {NUMPY}, not {kind!r}", code="FL-MODEL-OPTION", remedy=_CHOOSE
        )
    _require_in_range(hidden=(hidden, 0))
    return describe_mlp([schema.width, *([hidden] if hidden else []), classes], OUTPUT_LAYERS[answer][1], seed)


def describe_requested(request: ModelRequest) -> ModelDescription:
    """Return the architecture and initial weights of the default network for a task file's table schema.

    Raises:
        TaskFileError: There is no schema, or `hidden` is too small or too large.
    """
    hidden = request.fields.get("hidden")
    if request.terms is None:
        assert hidden is not None  # Without `hidden`, the task file would name model files instead.
        raise hidden.error("this needs `data`, the schema of the table that the model reads")
    usual = 0 if request.private else 16  # With noise, fewer weights learn better, because each gets noise.
    units = usual if hidden is None else hidden.integer(0, MAX_UNITS)
    if request.terms.policy is not None:
        return describe_q_network(request.terms.policy, request.kind, units, request.seed)
    return describe_model_of(request.terms.schema, request.kind, units, request.seed)


def describe_q_network(policy: Policy, kind: str = NUMPY, hidden: int = 16, seed: int = 0) -> ModelDescription:
    """Return the architecture and initial weights of a Q-network, which estimates each action's value in a state.

    Raises:
        ModelError: `kind` is not `numpy-mlp`, or `policy` does not name the numbers that make up a state.
    """
    if kind != NUMPY:
        raise ModelError(
            f"a rule for decisions is learnt by a model of the kind {NUMPY}, not {kind}",
            code="FL-MODEL-KIND",
            remedy="Leave out `model` in the task's file.",
        )
    if not policy.state:
        raise ModelError(
            "the policy does not say which numbers describe a state",
            code="FL-MODEL-SHAPE",
            remedy="Name them in the task's file, such as `state: [wear, planned work]`; or name the model's files.",
        )
    layers = [len(policy.state), *([hidden] if hidden else []), len(policy.actions)]
    return describe_mlp(layers, "mean_squared_error", seed)


def describe_image_model(
    height: int, width: int, *, channels: int = 1, answer: str = "class", classes: int = 10, seed: int = 0
) -> ModelDescription:
    """Return the architecture and initial weights of a small convolutional Keras network for images.

    `answer` is the type of the target: `yes-no`, `class` or `number`. `classes` is the number of classes, and `seed`
    determines the initial weights. Raise ModelError if a number is too small or too large, or `answer` is unknown.
    """
    _require_in_range(height=(height, 10), width=(width, 10), channels=(channels, 1))
    network = _Network((height, width, channels), seed)
    network.convolution(16)
    network.halved()
    network.convolution(32)
    network.averaged()
    return network.described(answer, classes)


class _Network:
    """A builder of a Sequential Keras model's architecture and initial weights, layer by layer, without Keras."""

    def __init__(self, shape: tuple[int, ...], seed: int) -> None:
        self._shape = shape
        self._generator = np.random.default_rng(seed)
        self._named: list[tuple[str, np.ndarray[Any, Any]]] = []
        self._counts: dict[str, int] = {}
        first = {"batch_input_shape": [None, *shape], "dtype": "float32", "sparse": False, "ragged": False}
        self._layers: list[dict[str, Any]] = [
            _serialised_keras_object("keras.layers", "InputLayer", first | {"name": "input_1"})
        ]

    def dense(self, units: int, activation: str) -> None:
        """Append a Dense layer, and draw its initial weights."""
        self._add_layer_with_weights("dense", "Dense", (self._shape[-1], units), {"units": units}, activation)
        self._shape = (*self._shape[:-1], units)

    def convolution(self, filters: int) -> None:
        """Append a 3x3 Conv2D layer with ReLU activation, and draw its initial weights."""
        about = {"filters": filters, "kernel_size": [3, 3], "strides": [1, 1], "padding": "valid"}
        about |= {"data_format": "channels_last", "dilation_rate": [1, 1], "groups": 1}
        self._add_layer_with_weights("conv2d", "Conv2D", (3, 3, self._shape[-1], filters), about, "relu")
        height, width, _ = self._shape
        self._shape = (height - 2, width - 2, filters)

    def halved(self) -> None:
        """Append a 2x2 max-pooling layer, which halves height and width."""
        about = {"pool_size": [2, 2], "padding": "valid", "strides": [2, 2], "data_format": "channels_last"}
        self._add_layer_config("max_pooling2d", "MaxPooling2D", about)
        height, width, channels = self._shape
        self._shape = (height // 2, width // 2, channels)

    def averaged(self) -> None:
        """Append a global average pooling layer."""
        about = {"data_format": "channels_last", "keepdims": False}
        self._add_layer_config("global_average_pooling2d", "GlobalAveragePooling2D", about)
        self._shape = self._shape[-1:]

    def described(self, answer: str, classes: int) -> ModelDescription:
        """Append the output layer for this type of target, and return the finished model's description."""
        if answer not in OUTPUT_LAYERS:
            message = f"a model's output must be one of {', '.join(OUTPUT_LAYERS)}, not {answer!r}"
            raise ModelError(message, code="FL-MODEL-OPTION", remedy=_CHOOSE)
        activation, loss = OUTPUT_LAYERS[answer]
        if answer == "class":
            _require_in_range(classes=(classes, 2))
        self.dense(classes if answer == "class" else 1, activation)
        config = {"name": "sequential", "layers": self._layers}
        written = {"class_name": "Sequential", "config": config, "keras_version": "2.14.0", "backend": "tensorflow"}
        return ModelDescription(KERAS, json.dumps(written), loss, ModelBlob(Tensors.in_order(self._named)))

    def _add_layer_with_weights(
        self, name: str, kind: str, kernel: tuple[int, ...], about: dict[str, Any], activation: str
    ) -> None:
        """Append a layer with a kernel and a bias, and draw the kernel from the Glorot uniform distribution."""
        name = self._add_layer_config(
            name,
            kind,
            {
                **about,
                "activation": activation,
                "use_bias": True,
                "kernel_initializer": _serialised_keras_object("keras.initializers", "GlorotUniform", {"seed": None}),
                "bias_initializer": _serialised_keras_object("keras.initializers", "Zeros", {}),
                **dict.fromkeys(("kernel_regularizer", "bias_regularizer", "activity_regularizer")),
                **dict.fromkeys(("kernel_constraint", "bias_constraint")),
            },
        )
        field = int(np.prod(kernel[:-2]))
        limit = (6.0 / (field * (kernel[-2] + kernel[-1]))) ** 0.5
        self._named.append((f"{name}/kernel", self._generator.uniform(-limit, limit, kernel).astype(np.float32)))
        self._named.append((f"{name}/bias", np.zeros(kernel[-1], np.float32)))

    def _add_layer_config(self, name: str, kind: str, about: dict[str, Any]) -> str:
        count = self._counts.get(name, 0)
        self._counts[name] = count + 1
        name = f"{name}_{count}" if count else name
        config = {"name": name, "trainable": True, "dtype": "float32", **about}
        layer = _serialised_keras_object("keras.layers", kind, config)
        self._layers.append({**layer, "build_config": {"input_shape": [None, *self._shape]}})
        return name


def _serialised_keras_object(module: str, kind: str, config: dict[str, Any]) -> dict[str, Any]:
    return {"module": module, "class_name": kind, "config": config, "registered_name": None}


def _require_in_range(**numbers: tuple[int, int]) -> None:
    for name, (number, least) in numbers.items():
        if not least <= number <= MAX_UNITS:
            message = f"{name} must be between {least} and {MAX_UNITS}, not {number}"
            raise ModelError(message, code="FL-MODEL-OPTION", remedy="Choose a number between these.")
