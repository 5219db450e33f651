"""Convert Keras models to and from a task's description, and build loss and optimizer for TensorFlow Federated (TFF).

A task's creator describes its model as JSON in the format of Keras 2.14, with the initial weights. Each organisation
rebuilds the model from that description, so no code is exchanged.
"""

from __future__ import annotations

import json
import logging
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import numpy as np

from fabric_fl.aggregation import BlobError, ModelBlob, Tensors
from fabric_fl.aggregation.tensors import loadable_arrays
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.fingerprint import OUTPUT_TOLERANCE
from fabric_fl.learning.keras.convert import as_keras_2, is_of_keras_3
from fabric_fl.learning.keras.fingerprint import distance_between, reference_outputs, with_fingerprint
from fabric_fl.learning.keras.model import build_keras_3_model
from fabric_fl.learning.keras.normalisation import adapted_layers
from fabric_fl.learning.metrics import warn_of_logits
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.models.layer_allowlist import check_architecture
from fabric_fl.learning.optimizers import DEFAULTS, settings_of
from fabric_fl.learning.tff.runtime import federated, quiet, tensorflow
from fabric_fl.learning.tff.unwrap import unwrapped
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

KIND = "keras"

LOSS_CLASSES: dict[str, tuple[str, dict[str, Any]]] = {
    "binary_crossentropy": ("BinaryCrossentropy", {}),
    "binary_crossentropy_from_logits": ("BinaryCrossentropy", {"from_logits": True}),
    "categorical_crossentropy": ("CategoricalCrossentropy", {}),
    "categorical_crossentropy_from_logits": ("CategoricalCrossentropy", {"from_logits": True}),
    "sparse_categorical_crossentropy": ("SparseCategoricalCrossentropy", {}),
    "sparse_categorical_crossentropy_from_logits": ("SparseCategoricalCrossentropy", {"from_logits": True}),
    "mean_squared_error": ("MeanSquaredError", {}),
    "mean_absolute_error": ("MeanAbsoluteError", {}),
    "huber": ("Huber", {}),
}
LOSSES = tuple(LOSS_CLASSES)
_KNOWN = "Choose one of these. If the task exists already, take part with its creator's version of fabric-fl."

OPTIMIZERS = tuple(DEFAULTS)


_has_alternative: ContextVar[Callable[[], bool]] = ContextVar("has_alternative", default=lambda: False)


@contextmanager
def requiring_same_outputs(has_alternative: Callable[[], bool]) -> Iterator[None]:
    """Let a description with other outputs than its model be a ModelError, if the model can train in another way."""
    token = _has_alternative.set(has_alternative)
    try:
        yield
    finally:
        _has_alternative.reset(token)


def describe_keras_model(model: Any, loss: str) -> ModelDescription:
    """Turn a Keras model into data: its architecture as JSON and its weights as they are now.

    Args:
        model: A built Sequential or functional model of `tf.keras` or Keras 3, with one input and one output;
            or a function that returns one, or a `model_fn` of TensorFlow Federated.
        loss: One of `LOSSES`.

    Raises:
        ModelError: The model has parts other than known layers, is not built, or has weights that are not float32.
    """
    require_loss(loss)
    model = unwrapped(model).model
    if not hasattr(model, "to_json"):
        message = f"a {type(model).__name__} is not a Keras model"
        raise ModelError(message, code="FL-MODEL-KIND", remedy="Pass a Sequential or functional Keras model.")
    if type(model).__name__ == "Sequential" and not model.built:  # Keras cannot write it as JSON.
        _require_built(model)
    try:
        architecture = as_keras_2(model.to_json())
    except (NotImplementedError, TypeError, ValueError) as error:
        raise ModelError(
            f"the model cannot be written as JSON: {error}",
            code="FL-MODEL-UNSAFE",
            remedy="Build it as a Sequential or functional model of Keras's own layers.",
        ) from error
    check_architecture(architecture, own=True)
    _require_built(model)
    _require_no_repeated_layer(model)
    architecture, constants = _with_constant_normalisations(architecture, model)
    named = []
    for variable in (variable for variable in model.weights if id(variable) not in constants):
        values = variable.numpy()
        if values.dtype != np.float32:
            raise ModelError(
                f"the weight {variable.name} holds {values.dtype} values, a model's weights are float32",
                code="FL-MODEL-SHAPE",
                remedy="Build the model with the dtype float32.",
            )
        named.append((_weight_name(variable), values))
    built = _rebuild_from_architecture(architecture, model)
    if built is not None:
        named = _in_order_of(built, named)
    try:
        initial = ModelBlob(Tensors.in_order(named))
    except BlobError as error:
        message = f"the model's weights cannot be sent: {error.message}"
        raise ModelError(message, code="FL-MODEL-SHAPE", remedy=error.remedy) from error
    if built is not None:
        built.set_weights(initial.tensors.arrays())
        # A task's model follows Keras 2.14, from which Keras 3 differs in `hard_sigmoid` and in passing on masks.
        distance = distance_between(architecture, model, built)
        if distance > OUTPUT_TOLERANCE:
            difference = f"in a task's description, this model's outputs differ by {100 * distance:.2g}%"
            text = f"{difference}, because `hard_sigmoid` and masks follow Keras 2.14"
            if _has_alternative.get()():
                raise ModelError(text, code="FL-MODEL-OPTION", remedy="Train it with Keras's `fit`.")
            warn(logger, "FL-WARN-KERAS-VERSION", "%s", text)
        # The fingerprint is the outputs for fixed inputs, with which each organisation checks its rebuilt model.
        architecture = with_fingerprint(architecture, built)
        warn_of_logits(loss, reference_outputs(architecture))
    adapted = tuple(layer.name for layer in adapted_layers(model._flatten_layers()))
    return ModelDescription(KIND, architecture, loss, initial, adapted=adapted)


def _require_no_repeated_layer(model: Any) -> None:
    """Raise ModelError if a Sequential model uses a layer twice, because Keras writes it only once into the JSON."""
    for part in (part for part in model._flatten_layers() if type(part).__name__ == "Sequential"):
        graph = getattr(part, "_functional", part)  # Keras 3 keeps the graph in a separate object.
        nodes = (node for level in getattr(graph, "_nodes_by_depth", {}).values() for node in level)
        uses = Counter((getattr(node, "operation", None) or node.layer).name for node in nodes)
        if repeated := [name for name, count in uses.items() if count > 1]:
            raise ModelError(
                f"the Sequential model uses the layer {repeated[0]} more than once, and Keras saves only its first use",
                code="FL-MODEL-OPTION",
                remedy="Create a new layer for each use. To share a layer's weights, build a functional model.",
            )


def _with_constant_normalisations(architecture: str, model: Any) -> tuple[str, set[int]]:
    """Write the mean and variance of a Keras model's `Normalization` layers into its architecture JSON, as constants.

    Keras holds these values as weights, but they are not trained.

    Returns:
        The architecture, and the `id` of each weight that became a constant.
    """
    held = {
        layer.name: layer
        for layer in model._flatten_layers()
        if type(layer).__name__ == "Normalization" and layer.weights
    }

    def changed(entry: dict[str, Any]) -> dict[str, Any]:
        if entry.get("class_name") == "Normalization" and entry["config"]["name"] in held:
            mean, variance, *_ = held[entry["config"]["name"]].get_weights()
            entry["config"] |= {"mean": mean.tolist(), "variance": variance.tolist()}
        return entry

    constants = {id(variable) for layer in held.values() for variable in layer.weights}
    return json.dumps(json.loads(architecture, object_hook=changed)) if held else architecture, constants


def _rebuild_from_architecture(architecture: str, model: Any) -> Any:
    """Build the model as a trainer would, in the Keras version of `model`.

    If only Keras 3 has failed, warn and return None, because a task has the format of Keras 2.14.
    """
    is_keras_3 = is_of_keras_3(json.loads(model.to_json()))
    try:
        return build_keras_3_model(architecture) if is_keras_3 else _keras_model_from_json(architecture)
    except ModelError as error:
        if not is_keras_3:
            remedy = "Begin the model with a `keras.Input` that has the shape of one example."
            raise ModelError(error.message, code=error.code, remedy=remedy) from None
        warn(
            logger,
            "FL-WARN-KERAS-VERSION",
            "a task can have this model, but not every trainer can build it: %s",
            error.message,
        )
        return None


def _in_order_of(built: Any, named: list[tuple[str, Any]]) -> list[tuple[str, Any]]:
    """Reorder the (name, array) pairs `named` to match the weights of the Keras model `built`.

    A model rebuilt from its architecture may order its layers differently from the original. The order is left as it is
    if the names are not unique or do not match.
    """
    values, names = dict(named), [_weight_name(variable) for variable in built.weights]
    if len(values) != len(named) or set(names) != set(values):
        return named
    return [(name, values[name]) for name in names]


def paired_weights(model: Any, rebuilt: Any) -> dict[str, tuple[Any, Any]]:
    """Pair each weight of the user's Keras model with its counterpart in the model rebuilt from the task, by name.

    The weights of `Normalization` layers are omitted, because a task stores them as constants.
    """
    normalisations = (layer for layer in model._flatten_layers() if type(layer).__name__ == "Normalization")
    constants = {id(variable) for layer in normalisations for variable in layer.weights}
    named = _in_order_of(rebuilt, [(_weight_name(own), own) for own in model.weights if id(own) not in constants])
    pairs: dict[str, tuple[Any, Any]] = {}
    for (name, own), other in zip(named, rebuilt.weights, strict=True):
        shown = name.removesuffix(":0")
        pairs[f"{shown} ({len(pairs)})" if shown in pairs else shown] = own, other  # Names can repeat; keys must not.
    return pairs


def _weight_name(variable: Any) -> str:
    return str(getattr(variable, "path", variable.name))  # In Keras 3, only `path` includes the layer's name.


def build_keras_model(architecture: str, weights: ModelBlob | None = None) -> Any:
    """Build a `tf.keras` model from a task's architecture, without importing or running anything that it names.

    Args:
        architecture: The architecture as `describe_keras_model` wrote it.
        weights: Initial weights; None to use the layers' initialisers.

    Raises:
        ModelError: The architecture is refused, or the weights do not belong to it.
    """
    check_architecture(architecture)
    if weights is None:
        return _keras_model_from_json(architecture)
    expected = weights.tensors.shapes
    guard = _ShapeGuard(expected)
    try:
        with tensorflow().variable_creator_scope(guard):
            model = _keras_model_from_json(architecture)
    except ModelError:
        if not guard.refused:
            raise
        model = None
    if model is None or [tuple(variable.shape) for variable in model.weights] != list(expected):
        raise ModelError(
            f"the architecture has weights of other shapes than the {len(expected)} tensors", code="FL-MODEL-SHAPE"
        )
    for variable, values in zip(model.weights, loadable_arrays(weights.tensors), strict=True):
        variable.assign(values)
    return model


class _ShapeGuard:
    """Let Keras create only variables of the given shapes, each once, so a hostile architecture cannot exhaust memory.

    Building the model in a graph first to inspect its shapes would be simpler. But in graph mode Keras swaps some of
    its classes for the whole process, which breaks models that other threads build meanwhile.
    """

    def __init__(self, shapes: Iterable[tuple[int, ...]]) -> None:
        self._left = Counter(tuple(shape) for shape in shapes)
        self.refused = False

    def __call__(self, create: Callable[..., Any], **options: Any) -> Any:
        if options.get("shape"):  # Keras passes a shape for a layer's weights, but not for scalars or random state.
            shape = tuple(options["shape"])
            self.refused = self.refused or not self._left[shape]
            if self.refused:
                raise ModelError(f"no weight has the shape {list(shape)}", code="FL-MODEL-SHAPE")
            self._left[shape] -= 1
        return create(**options)


def require_loss(name: str) -> None:
    """Raise ModelError unless `name` is one of the losses that a Keras task supports.

    Raises:
        ModelError: The loss is unknown.
    """
    if name not in LOSS_CLASSES:
        message = f"the loss {name!r} is unknown; known are {', '.join(LOSSES)}"
        raise ModelError(message, code="FL-MODEL-OPTION", remedy=_KNOWN)


def make_loss(name: str) -> Any:
    """Return a `tf.keras.losses.Loss` by its name in a task.

    Raises:
        ModelError: The loss is unknown.
    """
    require_loss(name)
    kind, options = LOSS_CLASSES[name]
    return getattr(tensorflow().keras.losses, kind)(**options)


def make_optimizer(name: str, learning_rate: str, settings: Iterable[tuple[str, str]] = ()) -> Any:
    """Return the `tff.learning.optimizers.Optimizer` that a task names, with the task's settings.

    Raises:
        ModelError: The optimizer or one of the settings is unknown.
    """
    if name not in OPTIMIZERS:
        message = f"the optimizer {name!r} is unknown; known are {', '.join(OPTIMIZERS)}"
        raise ModelError(message, code="FL-MODEL-OPTION", remedy=_KNOWN)
    build = getattr(federated("learning.optimizers"), "build_sgdm" if name == "sgd" else f"build_{name}")
    return build(learning_rate=float(learning_rate), **settings_of(name, settings))


def model_fn(architecture: str, loss: str, input_spec: Any) -> Callable[[], Any]:
    """Return a `model_fn` for TensorFlow Federated, which builds a new `VariableModel` from the Keras architecture."""

    def build() -> Any:
        return as_tff_model(_keras_model_from_json(architecture), loss, input_spec)

    return build


def as_tff_model(keras_model: Any, loss: str, input_spec: Any) -> Any:
    """Wrap a Keras model as a `tff.learning.models.VariableModel`."""
    return federated("learning.models.keras_utils").from_keras_model(
        keras_model, loss=make_loss(loss), input_spec=input_spec
    )


def _keras_model_from_json(architecture: str) -> Any:
    try:
        with quiet():
            model = tensorflow().keras.models.model_from_json(architecture)
    except Exception as error:  # Keras raises whatever its layers do
        raise ModelError(f"Keras cannot build the architecture: {error}", code="FL-MODEL-SHAPE") from error
    _require_built(model)
    return model


def _require_built(model: Any) -> None:
    """Raise ModelError unless a Keras model is built, has weights, and has exactly one input and one output."""
    if not model.built or not model.weights:
        raise ModelError(
            "the model has no weights yet",
            code="FL-MODEL-SHAPE",
            remedy="Begin a Sequential model with an InputLayer, so that its shapes are known.",
        )
    if len(model.inputs) != 1 or len(model.outputs) != 1:
        raise ModelError(
            "a model must have one input and one output",
            code="FL-MODEL-SHAPE",
            remedy="Take all features as one input; the layers Reshape and Cropping1D take it apart inside the model.",
        )
