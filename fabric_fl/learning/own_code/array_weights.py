"""Read and replace the weights of a model that is a nested list, tuple or dict of arrays, such as a JAX pytree."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from numbers import Number
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError, TrainerError
from fabric_fl.learning.own_code.arrays import as_array, dotted_path, keyed_children, leaves
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.own_code.roles import Part, Role, is_running_statistic
from fabric_fl.learning.own_code.weights import Fit, Weights
from fabric_fl.learning.tff.unwrap import is_from
from fabric_fl.learning.trainer import TrainingTask


class ArrayWeights(Weights):
    """Read and replace the weights of a user's model that consists of nested lists, tuples and dicts of arrays.

    `assign` builds new lists, tuples, dicts and arrays, so the user's are never changed.

    Raises:
        ModelError: The model holds something other than numbers.
    """

    def __init__(self, model: Any) -> None:
        super().__init__(model, [Part(name, leaf, _classify_array(name, leaf)) for name, leaf in leaves(model)])
        self._template = model

    def assign(self, arrays: Mapping[int, Array]) -> None:
        """Rebuild the model's nested lists and dicts. The other arrays, such as counters, keep their values."""
        values = {
            part.name: arrays[place] if place in arrays else as_array(part.value)
            for place, part in enumerate(self.parts)
        }
        self.hand_over()
        self._take(_map_leaves(self._template, lambda name, leaf: _array_like(leaf, values[name])))

    def train(self, fit: Fit, job: Job, task: TrainingTask) -> None:
        """Call the user's `fit`, and take the arrays that it returns, or else those that it was given."""
        returned = fit(self.model, job)
        is_model = isinstance(returned, Mapping | list | tuple) or bool(getattr(returned, "shape", ()))
        trained = returned if is_model else self.model
        names = {name for name, _ in leaves(trained)}
        if odd := sorted(names ^ {part.name for part in self.parts}):
            raise TrainerError(
                f"`fit` has returned other arrays than the model's: {odd[0]!r} is "
                + ("not among these" if odd[0] in names else "missing"),
                remedy="Return only the trained model, nested as it was given. `job.log` takes metrics. Nothing was "
                "sent.",
            )
        self._take(trained)

    def hand_over(self) -> list[Any]:
        """Return the arrays that updates contain, and keep no reference to them, so that their memory can be freed."""
        trained, original = super().hand_over(), dict(leaves(self._template))
        self.model = None
        self.parts = [part._replace(value=original[part.name]) if part.is_sent else part for part in self.parts]
        return trained

    def _take(self, model: Any) -> None:
        values = dict(leaves(model))
        self.model, self.parts = model, [part._replace(value=values[part.name]) for part in self.parts]


def _map_leaves(tree: Any, change: Callable[[str, Any], Any], name: str = "") -> Any:
    """Return a copy of nested lists, tuples and dicts with `change(path, leaf)` in place of each leaf."""
    if not isinstance(tree, Mapping | list | tuple):
        return None if tree is None else change(name or "weights", tree)
    changed = {key: _map_leaves(inner, change, dotted_path(name, key)) for key, inner in keyed_children(tree)}
    kind: Any = type(tree)
    if isinstance(tree, Mapping):
        return kind(changed)
    return kind(**changed) if hasattr(tree, "_fields") else kind(changed.values())


def _classify_array(name: str, leaf: Any) -> Role:
    """Return the role of one of a model's arrays: trained weight, running statistic, or integer array.

    Running statistics are recognised by name. Raise ModelError if the value is not an array of real numbers.
    """
    kind = as_array(leaf).dtype.kind if isinstance(leaf, Number) or hasattr(leaf, "dtype") else "O"
    if kind not in "biuf":
        what = type(leaf).__name__ if kind == "O" else f"an array of {leaf.dtype}"
        raise ModelError(
            f"the weights cannot be read: {name!r} is no array of real numbers, but {what}",
            code="FL-MODEL-KIND",
            remedy="Pass a Keras model, a torch.nn.Module, or lists and dicts of arrays, such as "
            "[model.coef_, model.intercept_] of scikit-learn.",
        )
    if kind != "f":
        return Role.INTEGER
    return Role.STATISTIC if is_running_statistic(name) else Role.TRAINED


def _array_like(leaf: Any, values: Array) -> Any:
    """Convert numpy values to the library (PyTorch, JAX, TensorFlow or numpy) and dtype of the array `leaf`."""
    if is_from(leaf, "torch"):
        return leaf.new_tensor(values, requires_grad=leaf.requires_grad)
    if is_from(leaf, "jax", "jaxlib"):
        return sys.modules["jax"].numpy.array(values, leaf.dtype)
    if is_from(leaf, "tensorflow"):
        tensor = sys.modules["tensorflow"].cast(values, leaf.dtype)
        return sys.modules["tensorflow"].Variable(tensor) if hasattr(leaf, "assign") else tensor
    return np.array(values, leaf.dtype) if hasattr(leaf, "dtype") else values.item()
