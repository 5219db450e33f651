"""Write the lines with which a Keras model that a task cannot describe trains by Keras's own `fit`."""

from __future__ import annotations

from collections.abc import Mapping
from numbers import Real
from typing import Any

import numpy as np

from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.framework_names import loss_name, optimizer_fields
from fabric_fl.learning.keras.trainer import OPTIMIZERS
from fabric_fl.learning.optimizers import DEFAULTS
from fabric_fl.learning.tff.model import LOSS_CLASSES
from fabric_fl.tasks.taskfields import PARTS
from fl_chaincode.specification import SETTINGS

_OF_THE_OPTIMIZER = ("optimizer", "learning_rate", *SETTINGS)
_COMPILED = ("loss", "client_optimizer", "optimizer", "learning_rate")
"""The arguments of `create_task` that become those of `compile`."""


def keras_hint(task: str, model: Any, fields: Mapping[str, Any], simulated: str, builder: str = "") -> str:
    """Return a sentence, and the indented lines that replace the calls of `create_task` and `train`.

    Args:
        task: ID of the task.
        model: The rejected Keras model.
        fields: The other arguments of `create_task`, which the lines keep.
        simulated: The creator's name in a local network; "" in a separate job.
        builder: The name of the function that the user has passed in place of the model, if any.
    """
    fields = {name: value for name, value in fields.items() if value is not None}
    creator, trainer, data = "me", "me", "data"
    if simulated:
        creator, trainer, data = f"network[{simulated!r}]", "network", f"data[{simulated!r}]"
    lines = [f"model = {builder}()"] if builder else []
    lines += _compile_lines(model, fields)
    if not model.built:
        lines.append(f"model.predict({data}[0], verbose=0)  # builds the model; for a data set, leave out [0]")
    kept = {name: value for name, value in fields.items() if name not in (*_COMPILED, "training")}
    if training := {name: value for name, value in fields.get("training", {}).items() if name not in _OF_THE_OPTIMIZER}:
        kept["training"] = training
    arguments = "".join(f", {name}={_source(value, name)}" for name, value in kept.items())
    lines.append(f"{creator}.create_task({task!r}, fl.weights_of(model){arguments})")
    lines.append(
        f"result = {trainer}.train({task!r}, data, holdout=0.2, model=model)  # Keep your own holdout and class_weight."
    )
    sentence = "Or keep the model, and let Keras's own `fit` train it. Each organisation then needs the model's code:"
    return "\n    ".join([sentence, *lines])


def _compile_lines(model: Any, fields: Mapping[str, Any]) -> list[str]:
    """Return the lines that give the model the loss and the optimizer that the user has passed to `create_task`."""
    settings = {name: value for name, value in fields.get("training", {}).items() if name in _OF_THE_OPTIMIZER}
    settings |= {name: fields[name] for name in ("optimizer", "learning_rate") if name in fields}
    optimizer = fields.get("client_optimizer", settings.pop("optimizer", None))
    is_compiled = getattr(model, "optimizer", None) is not None
    lines = []
    if is_compiled and optimizer is None:
        lines = [f"model.optimizer.{name} = {value}" for name, value in settings.items()]
        if "loss" not in fields or fields["loss"] == model.loss:
            return lines
        optimizer_source = "model.optimizer"
    else:
        optimizer_source = _optimizer_source(optimizer or "sgd", settings)
    loss = "model.loss" if is_compiled and "loss" not in fields else _loss_source(fields.get("loss"))
    is_classifier = "crossentropy" in str(fields.get("loss", getattr(model, "loss", ""))).lower()
    metrics = ", metrics=['accuracy']" if is_classifier else ""
    call = f"model.compile({optimizer_source}, {loss}{metrics})"
    return [*(["import keras"] if "keras." in call else []), *lines, call]


def _optimizer_source(optimizer: Any, settings: Mapping[str, Any]) -> str:
    """Return an optimizer as code for Keras, or else a placeholder."""
    try:
        given = optimizer_fields(optimizer) | dict(settings)
    except ModelError:
        return _object_source(optimizer, "optimizers", **settings) or "your_optimizer"
    name = given.pop("optimizer").lower()
    if name in ("sgd", "sgdm"):  # A task has other defaults for these than Keras.
        given = {"learning_rate": PARTS["training"]({"optimizer": name})["learning_rate"], **DEFAULTS[name], **given}
    kind = OPTIMIZERS[name][0] if name in OPTIMIZERS else name.capitalize()
    arguments = ", ".join(f"{setting}={value}" for setting, value in given.items())
    return f"keras.optimizers.{kind}({arguments})" if arguments else repr(name)


def _loss_source(loss: Any) -> str:
    try:
        name = loss_name(loss)
    except ModelError:
        return _object_source(loss, "losses") or _source(loss, "loss")
    kind, options = LOSS_CLASSES.get(name, ("", {}))
    return f"keras.losses.{kind}(from_logits=True)" if options else repr(name)


def _object_source(thing: Any, module: str, **changed: Any) -> str:
    """Return the call that creates one of Keras's own optimizers or losses; "" if it has more than plain settings."""
    kind = type(thing)
    if not kind.__module__.startswith("keras.") or "legacy" in kind.__module__:
        return ""
    try:
        usual = kind().get_config()
    except TypeError:  # It wraps another object.
        return ""
    settings = {name: value for name, value in thing.get_config().items() if value != usual.get(name)} | changed
    if not all(isinstance(value, Real | str) for value in settings.values()):
        return ""
    arguments = ", ".join(f"{name}={_source(value, name)}" for name, value in settings.items())
    return f"keras.{module}.{kind.__name__}({arguments})"


def _source(value: Any, name: str) -> str:
    """Return a value as Python code. An object appears under its own name, or else as a placeholder."""
    if isinstance(value, Mapping):
        items = (f"{key!r}: {_source(item, str(key))}" for key, item in value.items() if item is not None)
        return f"{{{', '.join(items)}}}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(_source(item, name) for item in value)}]"
    if isinstance(value, np.generic):
        value = value.item()
    if isinstance(value, str | int | float):
        return repr(value)
    own_name = getattr(value, "__name__", "")
    return own_name if own_name.isidentifier() else f"your_{name}"
