"""The `fit` and `evaluate` of a compiled Keras model whose user has written neither: they call Keras's own."""

from __future__ import annotations

import math
import re
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.framework_names import task_metric_name
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.containers import is_batched
from fabric_fl.learning.own_code.job import Job

FIT_OPTIONS = ("class_weight", "callbacks", "validation_data", "shuffle", "verbose")
"""The options of `train` that go to Keras's `fit`."""


class KerasFit:
    """Trains a compiled model for one round, with the task's epochs or steps, and its batch size.

    It keeps one organisation's state of the optimizer, so that the organisations of a simulation can share the model.
    """

    def __init__(self, options: Mapping[str, Any]) -> None:
        self._options = options
        self._optimizer_state: list[Array] = []

    def __call__(self, model: Any, job: Job) -> None:
        """Call `model.fit` on `job.data`."""
        arguments = _data_arguments(job.data, job.batch_size)
        steps_per_epoch = _count_batches(arguments, job)
        steps = job.steps or job.epochs * steps_per_epoch
        earlier_steps = (job.round - 1) * steps
        stateful = [layer for layer in model._flatten_layers() if hasattr(layer, "states") and layer.stateful]
        for layer in stateful:
            layer.reset_states()
        arguments |= {"shuffle": not stateful, "verbose": 0, **self._options}
        if _is_tf_dataset(job.data):  # Keras does not shuffle it, so each round continues where the last one ended.
            arguments |= {"x": arguments["x"].repeat().skip(earlier_steps % steps_per_epoch), "shuffle": False}
        if _is_tf_dataset(job.data) or isinstance(job.data, Iterator):
            steps_per_epoch = arguments["steps_per_epoch"] = job.steps or steps_per_epoch
        epochs, further_steps = divmod(steps, steps_per_epoch)
        first = earlier_steps // steps_per_epoch  # A callback's schedule counts epochs.
        last = first + epochs
        with self._own_optimizer_state(model, earlier_steps):
            if epochs:
                model.fit(**arguments, initial_epoch=first, epochs=last)
            if further_steps:
                model.fit(**arguments, initial_epoch=last, epochs=last + 1, steps_per_epoch=further_steps)

    @contextmanager
    def _own_optimizer_state(self, model: Any, earlier_steps: int) -> Iterator[None]:
        """Give the optimizer this organisation's state during the block.

        A schedule's count of steps follows from the round, so that it also continues after a restart or a missed round.
        """
        variables = _optimizer_variables(model)
        original = [np.array(as_array(variable)) for variable in variables]
        if earlier_steps and self._optimizer_state:
            _assign(variables, self._optimizer_state)
        optimizer = getattr(model.optimizer, "inner_optimizer", model.optimizer)
        rate = getattr(optimizer, "_learning_rate", None)
        # Only a schedule needs the count. After a restart, setting it makes Adam take steps that are too long.
        if callable(optimizer.learning_rate if rate is None else rate):
            optimizer._iterations.assign(earlier_steps)
        try:
            yield
            self._optimizer_state = [np.array(as_array(variable)) for variable in variables]
        finally:
            _assign(variables, original)


def keras_evaluate(batch_size: int, wanted: Collection[str], model: Any, data: Any) -> dict[str, Any]:
    """Return the results of `model.evaluate`, renamed as tasks name them. Names in `wanted` stay as they are."""
    results = model.evaluate(**_data_arguments(data, batch_size), verbose=0, return_dict=True)
    renamed: dict[str, Any] = {}
    for name, value in results.items():
        usual = task_metric_name(re.sub(r"^(auc|precision|recall)_\d+$", r"\1", name))  # Keras numbers its metrics.
        is_kept = name in wanted or usual in results or usual in renamed
        renamed[name if is_kept else usual] = value
    return renamed


def first_labels(data: Any) -> Any:
    """Return the labels of arrays, or of a data set's first batch; None if there are none, as in a generator."""
    if _is_tf_dataset(data):
        data = next(iter(_data_arguments(data, 32)["x"]), None)
    return data[1] if isinstance(data, tuple | list) and len(data) > 1 else None


def has_own_batches(data: Any) -> bool:
    """Return whether the data come in batches, as those of a `Sequence` do, so that Keras takes no batch size."""
    if _is_tf_dataset(data):
        return is_batched(data)
    return not (isinstance(data, tuple | list | Mapping) or hasattr(data, "shape"))


def _data_arguments(data: Any, batch_size: int) -> dict[str, Any]:
    if has_own_batches(data):
        return {"x": data}
    if _is_tf_dataset(data):
        return {"x": data.batch(batch_size)}
    parts = data if isinstance(data, tuple | list) and len(data) <= 3 else (data,)
    return dict(zip(("x", "y", "sample_weight"), parts, strict=False), batch_size=batch_size)


def _count_batches(arguments: Mapping[str, Any], job: Job) -> int:
    """Return the number of batches in an epoch. For data without an end, it follows from `examples`."""
    data = arguments["x"]
    if _is_tf_dataset(data):
        count = int(data.cardinality())
        if count != sys.modules["tensorflow"].data.INFINITE_CARDINALITY:
            return count if count > 0 else sum(1 for _ in data.take(job.examples))
    elif "batch_size" not in arguments and hasattr(data, "__len__"):
        return len(data)
    return math.ceil(job.examples / job.batch_size)


def _is_tf_dataset(data: Any) -> bool:
    return hasattr(data, "element_spec")


def _optimizer_variables(model: Any) -> list[Any]:
    """Return the state of a model's optimizer, which Keras would otherwise create only in the first step."""
    optimizer = model.optimizer
    if hasattr(optimizer, "built"):  # Keras 3
        if not optimizer.built:
            optimizer.build(model.trainable_variables)
        return list(optimizer.variables)
    optimizer = getattr(optimizer, "inner_optimizer", optimizer)
    build = getattr(optimizer, "_create_all_weights", None) or optimizer.build  # Legacy optimizers have the first.
    build(model.trainable_variables)
    rate = optimizer.learning_rate  # A callback may change it.
    return [*optimizer.variables(), *([rate] if hasattr(rate, "assign") else [])]


def _assign(variables: list[Any], arrays: list[Array]) -> None:
    for variable, array in zip(variables, arrays, strict=True):
        variable.assign(array)
