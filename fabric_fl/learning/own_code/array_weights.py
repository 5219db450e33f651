"""Read and replace the weights of a model that is a nested list, tuple or dict of arrays, such as a JAX pytree."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from numbers import Number
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError, TrainerError
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.own_code.weights import Fit, Part, Role, Weights, as_array
from fabric_fl.learning.tff.unwrap import is_from
from fabric_fl.learning.trainer import TrainingTask

_STATISTICS = ("running_mean", "running_var", "moving_mean", "moving_variance", "batch_stats")


class ArrayWeights(Weights):
    """Read and replace the weights of a user's model that consists of nested lists, tuples and dicts of arrays.

    `load` builds new lists, tuples and dicts, so the user's are never changed.

    Raises:
        ModelError: The model holds something other than numbers.
    """

    def __init__(self, model: Any) -> None:
        super().__init__(model, [Part(name, leaf, _classify_array(name, leaf)) for name, leaf in _leaves(model)])
        self._template = model
        self._local = {part.name: as_array(part.value) for part in self.parts if part.role is Role.LOCAL}

    def load(self, arrays: Sequence[Array]) -> None:
        """Rebuild the model's nested lists and dicts with new values for the arrays that are sent in updates.

        Arrays that are never sent, such as integer counters, keep their values.
        """
        values = self._local | {part.name: array for part, array in zip(self.sent, arrays, strict=True)}
        self.model = _map_leaves(self._template, lambda name, leaf: _array_like(leaf, values[name]))
        leaves = dict(_leaves(self.model))
        self.sent = [part._replace(value=leaves[part.name]) for part in self.sent]

    def train(self, fit: Fit, job: Job, task: TrainingTask) -> list[Array]:
        """Call the user's `fit`, and return the trained values of the arrays that are sent, as float32."""
        returned = fit(self.model, job)
        is_model = isinstance(returned, Mapping | list | tuple) or bool(getattr(returned, "shape", ()))
        trained = dict(_leaves(returned if is_model else self.model))
        if odd := sorted(trained.keys() ^ {part.name for part in self.parts}):
            raise TrainerError(
                f"`fit` has returned other arrays than the model's: {odd[0]!r} is "
                + ("not among these" if odd[0] in trained else "missing"),
                remedy="Return only the trained model, nested as it was given. `job.log` takes metrics. Nothing was "
                "sent.",
            )
        self._local = {name: as_array(trained[name]) for name in self._local}
        return [np.array(as_array(trained[part.name]), np.float32) for part in self.sent]


def _leaves(tree: Any, name: str = "") -> Iterator[tuple[str, Any]]:
    """Yield (path, value) for each leaf of nested lists, tuples and dicts, with paths such as `dense.0`."""
    if isinstance(tree, Mapping | list | tuple):
        for key, inner in _keyed_children(tree):
            yield from _leaves(inner, _join_dotted_path(name, key))
    elif tree is not None:
        yield name or "weights", tree


def _map_leaves(tree: Any, change: Callable[[str, Any], Any], name: str = "") -> Any:
    """Return a copy of nested lists, tuples and dicts with `change(path, leaf)` in place of each leaf."""
    if not isinstance(tree, Mapping | list | tuple):
        return None if tree is None else change(name or "weights", tree)
    changed = {key: _map_leaves(inner, change, _join_dotted_path(name, key)) for key, inner in _keyed_children(tree)}
    kind: Any = type(tree)
    if isinstance(tree, Mapping):
        return kind(changed)
    return kind(**changed) if hasattr(tree, "_fields") else kind(changed.values())


def _keyed_children(tree: Any) -> Iterator[tuple[Any, Any]]:
    """Return the (key, value) pairs of a dict, named tuple, tuple or list; a sequence's keys are its indices."""
    if isinstance(tree, Mapping):
        return iter(tree.items())
    return zip(getattr(tree, "_fields", range(len(tree))), tree, strict=True)


def _join_dotted_path(name: str, key: Any) -> str:
    """Return the path `name.key` of an element in nested containers; only the key if `name` is empty."""
    return f"{name}.{key}" if name else str(key)


def _classify_array(name: str, leaf: Any) -> Role:
    """Return the role of one of a model's arrays: trained weight, running statistic, or local (never sent).

    Integer and boolean arrays are local, and running statistics are recognised by name. Raise ModelError if the value
    is not an array of real numbers.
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
        return Role.LOCAL
    return Role.STATISTIC if any(word in name for word in _STATISTICS) else Role.TRAINED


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
