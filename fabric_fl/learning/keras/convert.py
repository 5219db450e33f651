"""Convert architectures between the JSON formats of Keras 3 and Keras 2.14, so that both can train in one task.

A task stores the format of Keras 2.14. A layer setting that only one version has is dropped if it has its default
value, and rejected otherwise.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.models.layer_allowlist import check_architecture

_ANY = object()  # in the tables below: the setting may be dropped whatever its value
_ONLY_3: Mapping[str, Any] = {
    "backward_layer": _ANY,  # Bidirectional builds this layer itself.
    "flash_attention": None,
    "input_axes": None,
    "lora_alpha": None,
    "lora_rank": None,
    "optional": False,
    "output_axes": None,
    "quantization_config": None,
    "renorm": False,
    "renorm_clipping": None,
    "renorm_momentum": _ANY,
    "rms_scaling": False,
    "sliding_window": None,
    "use_gate": False,
    "zero_output_for_mask": False,
}
"""Settings that Keras 2.14 does not know, each with the value at which that makes no difference."""
_ONLY_2: Mapping[str, Any] = {
    "batch_input_shape": _ANY,  # in layers other than InputLayer
    "groups": 1,
    "implementation": _ANY,
    "input_length": None,
    "key_shape": _ANY,
    "noise_shape": None,
    "query_shape": _ANY,
    "time_major": False,
    "value_shape": _ANY,
}
"""Settings that Keras 3 does not know, in the same form."""
_SEEDED = {"GRU", "GRUCell", "LSTM", "LSTMCell", "MultiHeadAttention", "SimpleRNN", "SimpleRNNCell"}
_RENAMED = {"InputLayer": ("batch_input_shape", "batch_shape"), "LeakyReLU": ("alpha", "negative_slope")}
"""What the same setting is called in Keras 2.14 and in Keras 3."""
_GROUPED = {"Conv1D", "Conv2D", "Conv3D", "GroupNormalization"}  # These keep `groups` in Keras 3.
_SHAPES = ("query_shape", "key_shape", "value_shape")
_ATTENDED = ("value", "key")
"""What the second and third input of MultiHeadAttention are called."""
_ACTIVATIONS = ("activation", "recurrent_activation")
MASK_PROPAGATING_LAYERS = frozenset(
    {
        "Activation", "Add", "Average", "BatchNormalization", "Bidirectional", "Concatenate", "Dense", "Dot", "Dropout",
        "ELU", "GRU", "GaussianDropout", "GaussianNoise", "GlobalAveragePooling1D", "GroupNormalization", "LSTM",
        "LayerNormalization", "LeakyReLU", "Masking", "Maximum", "Minimum", "MultiHeadAttention", "Multiply", "PReLU",
        "ReLU", "SimpleRNN", "Softmax", "SpatialDropout1D", "SpatialDropout2D", "SpatialDropout3D", "Subtract",
        "TimeDistributed", "UnitNormalization",
    }
)  # fmt: skip
"""Layers that propagate a mask in Keras 2.14. Embedding creates a mask, and all other layers drop it."""
HARD_SIGMOID = {
    "module": "builtins",
    "class_name": "function",
    "config": "hard_sigmoid_2",
    "registered_name": "function",
}
"""The `hard_sigmoid` of Keras 2.14, in a form for Keras 3, whose own version is less steep."""
_MODELS = {"Functional": "keras.src.engine.functional", "Sequential": "keras.src.engine.sequential"}


def is_of_keras_3(architecture: Any) -> bool:
    """Return whether a parsed architecture was written by Keras 3: it names a module, and no Keras version."""
    return isinstance(architecture, dict) and "keras_version" not in architecture and "module" in architecture


def as_keras_2(text: str) -> str:
    """Convert an architecture from Keras 3 to Keras 2.14; return any other text unchanged.

    Raises:
        ModelError: The architecture uses something that Keras 2.14 lacks (FL-MODEL-OPTION).
    """
    try:
        architecture = json.loads(text)
    except (ValueError, RecursionError):
        return text
    if not is_of_keras_3(architecture):
        return text
    try:
        model = _to_keras_2(architecture)
    except (KeyError, TypeError, IndexError, AttributeError, RecursionError) as error:
        raise ModelError(f"the architecture is not one of Keras 3: {error!r}", code="FL-MODEL-SHAPE") from error
    about = {"class_name": model["class_name"], "config": model["config"]}
    return json.dumps(about | {"keras_version": "2.14.0", "backend": "tensorflow"})


def task_architecture(text: str) -> str:
    """Convert a Keras architecture's JSON to the Keras 2.14 format that tasks store, and check its layers are allowed.

    Raises:
        ModelError: The architecture uses something that is not on the allowlist of layers and settings.
    """
    older = as_keras_2(text)
    check_architecture(older, own=True)
    return older


def as_keras_3(text: str) -> str:
    """Return a task's architecture as Keras 3 reads it.

    Raises:
        ModelError: The architecture uses something that Keras 3 lacks.
    """
    try:
        return json.dumps(_to_keras_3(json.loads(text)))
    except (KeyError, TypeError, IndexError, AttributeError, RecursionError) as error:
        raise ModelError(f"the architecture is not one of Keras 2.14: {error!r}", code="FL-MODEL-SHAPE") from error


def portable_config(saved: Any) -> Any:
    """Rewrite the configuration of a model saved by Keras 2.14 so that Keras 3 can load it too.

    Models with attention, or with nested models inside a functional one, still load only in Keras 2.14.
    """
    if isinstance(saved, list):
        return [portable_config(item) for item in saved]
    if not isinstance(saved, dict):
        return saved
    changed = {key: portable_config(item) for key, item in saved.items()}
    name, config = _class_and_config(changed)
    if name == "Functional":
        return changed | {"module": "keras", "class_name": "Model", "registered_name": None}
    if (
        not isinstance(name, str)
        or name in (*_MODELS, "InputLayer", "MultiHeadAttention")
        or not isinstance(config, dict)
    ):
        return changed
    unknown = _unknown_to_keras_3(name)
    usual = {key for key, item in config.items() if key in unknown and unknown[key] in (_ANY, item)}
    return _in_common_format(changed | {"config": {key: item for key, item in config.items() if key not in usual}})


def _to_keras_2(value: Any) -> Any:
    """Recursively convert part of a parsed architecture from the format of Keras 3 to that of Keras 2.14."""
    if isinstance(value, list):
        return [_to_keras_2(item) for item in value]
    if not isinstance(value, dict):
        return value
    name, config = _class_and_config(value)
    if name == "DTypePolicy":
        return config["name"]
    if not isinstance(name, str) or not isinstance(config, dict):
        return {key: _to_keras_2(item) for key, item in value.items()}
    if name in _MODELS:
        return {**value, "module": _MODELS[name], "registered_name": name, "config": _model_to_keras_2(name, config)}
    config = _drop_unknown_settings(config, _ONLY_3, name, "Keras 2.14")
    if name in _SEEDED:
        config.pop("seed", None)  # These layers have this setting only in Keras 3.
    if name == "ZeroPadding1D":
        config.pop("data_format", None)
    if name == "MultiHeadAttention":
        shapes = (value.get("build_config") or {}).get("shapes_dict") or {}
        config |= {part: shapes.get(part, shapes.get("value_shape")) for part in _SHAPES}
    older, newer = _RENAMED.get(name, ("", ""))
    config = {older if key == newer else key: item for key, item in config.items()}
    changed = {key: _to_keras_2(item) for key, item in value.items() if key not in ("config", "inbound_nodes")}
    if "inbound_nodes" in value:
        changed["inbound_nodes"] = [_node_to_keras_2(name, node) for node in value["inbound_nodes"]]
    return changed | {"config": {key: _to_keras_2(item) for key, item in config.items()}}


def _model_to_keras_2(name: str, config: dict[str, Any]) -> dict[str, Any]:
    kept = {"name": config["name"], "layers": _to_keras_2(config["layers"])}
    if name == "Sequential":
        return kept
    ends = {end: config[end] for end in ("input_layers", "output_layers")}
    # if there is one input, it has no list around it
    ends = {end: [place] if place and isinstance(place[0], str) else place for end, place in ends.items()}
    functional = kept | {"trainable": config.get("trainable", True)} | ends
    for call in _calls_of_models(functional):
        call[1] += 1
    return functional


def _node_to_keras_2(layer: str, node: dict[str, Any]) -> list[Any]:
    """Convert one of a layer's inbound nodes from Keras 3 to Keras 2.14: `[[name, node, tensor, options], …]`."""
    first, *further = node["args"]
    options = {name: _tensor_origin(item) for name, item in node["kwargs"].items() if item not in (None, False)}
    if further and layer != "MultiHeadAttention":
        raise _unsupported_error(layer, "several arguments", "Keras 2.14")
    options |= {name: _tensor_origin(item) for name, item in zip(_ATTENDED, further, strict=False)}
    return [[*_tensor_origin(tensor), options] for tensor in (first if isinstance(first, list) else [first])]


def _tensor_origin(tensor: Any) -> Any:
    """Return a serialised Keras 3 tensor's source, `[layer name, node index, tensor index]`; other values unchanged."""
    return tensor["config"]["keras_history"] if isinstance(tensor, dict) else tensor


def _to_keras_3(value: Any) -> Any:
    """Recursively convert part of a parsed architecture from the format of Keras 2.14 to that of Keras 3."""
    if isinstance(value, list):
        return [_to_keras_3(item) for item in value]
    if not isinstance(value, dict):
        return value
    name, config = _class_and_config(value)
    if isinstance(name, str) and isinstance(config, dict) and name not in _MODELS:
        older, newer = _RENAMED.get(name, ("", ""))
        config = _drop_unknown_settings(config, _unknown_to_keras_3(name), name, "Keras 3")
        config = {newer if key == older else key: item for key, item in config.items()}
        config |= {key: HARD_SIGMOID for key in _ACTIVATIONS if config.get(key) == "hard_sigmoid"}
        value = _in_common_format({**value, "config": config})
        if name == "MultiHeadAttention":
            value.pop("build_config", None)  # It has one shape, but the layer needs three. The first call builds it.
    elif name in _MODELS:
        config = {key: item for key, item in config.items() if key != "build_input_shape"}  # includes a batch size
        calls = _calls_of_models(config)
        first = {model: min(call[1] for call in calls if call[0] == model) for model, *_ in calls}
        for call in calls:
            call[1] -= first[call[0]]
        value = {**value, "module": f"keras.src.models.{name.lower()}", "config": config}
        value.pop("build_config", None)
        shape = config["layers"][0]["config"].get("batch_input_shape")
        if name == "Sequential" and shape is not None:
            value["build_config"] = {"input_shape": shape}
    changed = {key: _to_keras_3(item) for key, item in value.items() if key != "inbound_nodes"}
    if "inbound_nodes" in value:
        changed["inbound_nodes"] = [_node_to_keras_3(node) for node in value["inbound_nodes"]]
    return changed


def _node_to_keras_3(node: list[Any]) -> dict[str, Any]:
    """Convert a layer's inbound node to Keras 3. Each tensor's shape and type are placeholders for its origin."""

    def tensor(place: Any) -> Any:
        if not (isinstance(place, list) and len(place) == 3 and isinstance(place[0], str)):
            return place
        about = {"shape": [None], "dtype": "float32", "keras_history": place}
        return {"class_name": "__keras_tensor__", "config": about}

    tensors = [tensor(list(place[:3])) for place in node]
    options = {name: tensor(item) for place in node for name, item in (place[3] if len(place) > 3 else {}).items()}
    return {"args": tensors if len(tensors) == 1 else [tensors], "kwargs": options}


def _unknown_to_keras_3(layer: str) -> dict[str, Any]:
    """Return the Keras 2.14 settings that Keras 3 does not accept for this layer class, each with its usual value."""
    kept = "batch_input_shape" if layer == "InputLayer" else "groups" if layer in _GROUPED else ""
    unknown = {key: usual for key, usual in _ONLY_2.items() if key != kept}
    if layer == "Dropout":  # Only its spatial variants lack this setting.
        del unknown["noise_shape"]
    if layer.startswith("SeparableConv"):
        unknown |= dict.fromkeys(("kernel_initializer", "kernel_regularizer", "kernel_constraint"), _ANY)
    return unknown


def _in_common_format(layer: dict[str, Any]) -> dict[str, Any]:
    """Rewrite a serialised Keras 2.14 layer so that both Keras 2.14 and Keras 3 can load it."""
    name, config = layer["class_name"], dict(layer["config"])
    if name == "BatchNormalization" and isinstance(config.get("axis"), list) and len(config["axis"]) == 1:
        (config["axis"],) = config["axis"]
    if name.startswith("SpatialDropout"):
        config.pop("trainable", None)  # it has no weights
    if name == "ThresholdedReLU":
        config["threshold"] = config.pop("theta")
        return {**layer, "class_name": "ReLU", "config": config}
    return {**layer, "config": config}


def _calls_of_models(config: Mapping[str, Any]) -> list[list[Any]]:
    """Return the references `[model, call, …]` from a functional model to the outputs of nested models.

    Keras 2.14 numbers the calls of a nested model from 1, and Keras 3 from 0.
    """
    inner = {layer["name"] for layer in config["layers"] if layer["class_name"] in _MODELS and "name" in layer}
    places: dict[int, list[Any]] = {}

    def look(value: Any) -> None:
        if isinstance(value, list) and len(value) > 2 and isinstance(value[0], str) and value[0] in inner:
            places[id(value)] = value
        for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
            look(item)

    look([layer.get("inbound_nodes") for layer in config["layers"]])
    look(config.get("output_layers"))
    return list(places.values())


def _class_and_config(value: dict[str, Any]) -> tuple[Any, Any]:
    return value.get("class_name"), value.get("config")


def _drop_unknown_settings(
    config: Mapping[str, Any], unknown: Mapping[str, Any], layer: str, library: str
) -> dict[str, Any]:
    """Return a Keras layer's configuration without the settings that the target Keras version does not accept.

    `unknown` maps each such setting to its default value. Raise ModelError if the layer has another value, because
    dropping the setting would then change the model.
    """
    for name, usual in unknown.items():
        if name in config and usual is not _ANY and config[name] != usual:
            raise _unsupported_error(layer, f"{name}={str(config[name])[:40]}", library)
    return {name: value for name, value in config.items() if name not in unknown}


def _unsupported_error(layer: str, what: str, library: str) -> ModelError:
    return ModelError(
        f"the model's layer {layer} has {what}, which {library} does not know",
        code="FL-MODEL-OPTION",
        remedy="Leave it out: trainers of a `keras` task use Keras 2.14 or Keras 3. A task from `fl.weights_of(model)` "
        "can keep it.",
    )
