"""Call a user's Keras model once, to compare it with its copy."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.fingerprint import fixed_numbers
from fabric_fl.learning.nested_arrays.convert import as_array, leaves

_OPEN_LENGTH = 32


def trial_outputs(keras: Any, model: Any, batch: Any) -> dict[str, Array]:
    """Return a model's outputs for a batch, or else for made-up inputs.

    If it takes neither, as a GAN without `call`, the outputs are those of the models inside it.
    """
    is_keras_3 = hasattr(keras, "ops")
    trees = keras.tree if is_keras_3 else sys.modules["tensorflow"].nest
    as_tensor = (keras.ops if is_keras_3 else sys.modules["tensorflow"]).convert_to_tensor
    for inputs in _possible_inputs(trees, model, batch) if model.built else ():  # A call would build the model.
        with suppress(Exception), _without_states(model):  # The user's layers may raise anything.
            outputs = model(trees.map_structure(as_tensor, inputs), training=False)
            arrays = {str(place): as_array(output) for place, output in enumerate(trees.flatten(outputs))}
            return {name: array for name, array in arrays.items() if array.dtype.kind in "biuf"}
    inner = [layer for layer in getattr(model, "layers", ()) if hasattr(layer, "fit")]
    return dict(leaves([trial_outputs(keras, layer, None) for layer in inner]))


def _possible_inputs(trees: Any, model: Any, batch: Any) -> Iterator[Any]:
    if batch is not None:
        yield batch[0] if isinstance(batch, tuple | list) and batch else batch
    for name in ("input", "inputs"):
        with suppress(Exception):  # A subclass has no symbolic inputs.
            inputs = trees.map_structure(lambda each: _made_up(each.shape, each.dtype), getattr(model, name))
            yield inputs[0] if name == "inputs" else inputs  # A `Sequential` of Keras 3 has only the list.
    with suppress(Exception):
        yield _made_up(model.get_build_config()["input_shape"], "float32")


def _made_up(shape: Any, dtype: Any) -> Array:
    """Return inputs from 0 to 2, which an embedding also takes."""
    rows, *sizes = shape
    numbers = 1 + fixed_numbers((rows or 2, *(size or _OPEN_LENGTH for size in sizes)), 0)
    name = getattr(dtype, "name", dtype)
    return numbers.astype(str).astype(object) if name == "string" else numbers.astype(name)


@contextmanager
def _without_states(model: Any) -> Iterator[None]:
    """Empty the states of stateful recurrent layers for a block."""
    states = [layer.states for layer in model._flatten_layers() if hasattr(layer, "states") and hasattr(layer, "cell")]
    with ExitStack() as restore:
        for _, state in leaves(states):
            values = np.array(as_array(state))
            restore.callback(state.assign, values)
            state.assign(np.zeros_like(values))
        yield
