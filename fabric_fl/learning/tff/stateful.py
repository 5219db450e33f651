"""Support for stateful recurrent Keras layers: form ordered batches of one size, and drop the state for scoring."""

from __future__ import annotations

import json
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.errors import DataError, ModelError
from fabric_fl.learning.trainer import TrainingTask


def without_state(architecture: str) -> str | None:
    """Return a Keras architecture with `stateful` turned off and any batch size allowed; None if no layer is stateful.

    This variant is used for evaluation, where each example starts from an empty recurrent state.
    """
    with_state = []

    def changed(settings: dict[str, Any]) -> dict[str, Any]:
        if settings.get("stateful"):
            with_state.append(settings)
            settings["stateful"] = False
        if settings.get("batch_input_shape"):
            settings["batch_input_shape"] = _any_batch(settings["batch_input_shape"])
        return settings

    stateless = json.loads(architecture, object_hook=changed)
    return json.dumps(stateless) if with_state else None


def _any_batch(shape: Any) -> Any:
    """Return a serialised Keras shape with its batch size set to None. The shape is a list, or a dict with `items`."""
    return {**shape, "items": _any_batch(shape["items"])} if isinstance(shape, dict) else [None, *shape[1:]]


def reset_states(keras_model: Any) -> None:
    """Empty the state of every stateful layer. The model's own method misses those within `TimeDistributed`."""
    for layer in keras_model._flatten_layers():
        if layer.stateful and hasattr(layer, "states"):
            layer.reset_states()


def require_batch_size(task: TrainingTask, keras_model: Any) -> None:
    """Reject a task in which a stateful model cannot be trained.

    Raises:
        ModelError: The task has another batch size than the model, or adds noise (FL-MODEL-OPTION).
    """
    size = keras_model.inputs[0].shape[0]
    if task.privacy is not None:
        raise ModelError(
            "a stateful model mixes the records of several batches, so noise cannot protect single records",
            code="FL-MODEL-OPTION",
            remedy="Build its recurrent layers with `stateful=False`, in a new task.",
        )
    if size != task.batch_size:
        raise ModelError(
            f"the stateful model takes batches of {size}, but the task trains in batches of {task.batch_size}",
            code="FL-MODEL-OPTION",
            remedy=f"Create a new task with `training: {{batch_size: {size}}}`.",
        )


def whole_batches(count: int, task: TrainingTask) -> list[npt.NDArray[np.int64]]:
    """Return the example indices of each training batch of a stateful recurrent model, for all epochs.

    The examples are not shuffled, because the state carries over between batches. An incomplete last batch is dropped.
    With `steps`, each round continues where the last one ended.

    Raises:
        DataError: There are too few examples for one batch.
    """
    if count < task.batch_size:
        message = f"there are {count} examples, and the stateful model takes batches of {task.batch_size}"
        raise DataError(message, code="FL-DATA-SHAPE", remedy="Give it at least one whole batch.")
    epoch = list(np.arange(count - count % task.batch_size).reshape(-1, task.batch_size))
    first = (task.round - 1) * (task.steps or 0) % len(epoch)
    return list(task.batches(lambda epochs: (epoch[first:] + epoch[:first]) * epochs))
