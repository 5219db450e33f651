"""Local training in TensorFlow Federated's executor process, with weights and data passed through checkpoint files.

The loop runs as a computation of TensorFlow Federated (TFF), so its results are bit-identical to TFF's own training.
Passing 100 MB as arguments would take seconds, so the computation reads weights and data from checkpoints, and writes
the update to one. A "local client" is one of the data sets, such as a ward's, into which an organisation divides its
data.
"""

from __future__ import annotations

import threading
import weakref
from collections import OrderedDict
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.scratch_dir import TrainingFolder
from fabric_fl.learning.tff import executor_process as tff_service
from fabric_fl.learning.tff.client_update import Batches, ClientUpdate, hyper_parameters
from fabric_fl.learning.tff.in_process import Client
from fabric_fl.learning.tff.runtime import federated, tensorflow, trace_function, without_autograph
from fabric_fl.learning.trainer import TrainingTask

_computations: weakref.WeakKeyDictionary[Any, dict[Any, Any]] = weakref.WeakKeyDictionary()
"""The traced loops of each Keras model. They hold no data and no state, so organisations in one process share them."""
_tracing, _copying = threading.Lock(), threading.Lock()


class Executor:
    """Train in TFF's executor.

    Only for models without dropout or noise layers, because the executor's random generators cannot be seeded. Its
    files are in a folder that only this user can read, and are removed by `close` or with this object.

    Args:
        task: The task, with its loss and optimizer.
        keras_model: The model, whose variables are not changed.
        spec: Tensor specs of the data, from `Interface.spec`.
        private: Parent of the scratch folder; None for the temporary directory.
    """

    def __init__(self, task: TrainingTask, keras_model: Any, spec: Sequence[Any], private: Path | None = None) -> None:
        self._options = hyper_parameters(task)
        self._shapes = [tuple(variable.shape) for variable in keras_model.weights]
        self._written: dict[int, Any] = {}  # The data that each client's checkpoint holds.
        self._use_scratch_folder(TrainingFolder(private))
        self._task, self._model, self._spec = task, keras_model, tuple(spec)

    def _use_scratch_folder(self, folder: TrainingFolder) -> None:
        self._folder = folder.path
        self._written.clear()
        self.close = weakref.finalize(self, folder.remove)

    def compile(self) -> None:
        """Trace the training loop."""
        _ = self._computation

    def begin(self, task: TrainingTask) -> None:
        """Set the learning rate for the coming round."""
        self._options["learning_rate"] = np.float32(task.learning_rate)

    @cached_property
    def _computation(self) -> Any:
        """The TensorFlow Federated computation of the training loop, traced once per model and settings."""
        with _tracing:
            known, key = _computations.setdefault(self._model, {}), (self._task.setup, self._spec)
            if key not in known:
                known[key] = self._build_computation(ClientUpdate(self._model, self._task, self._spec[:2]), self._spec)
            return known[key]

    def train(self, weights: Sequence[Array], clients: Sequence[Client], seed: int) -> list[list[Array]]:
        """Train each local client from `weights` in TFF's executor; return each one's initial minus final weights."""
        tf = tensorflow()
        if not self._folder.is_dir():  # a trainer may outlive the organisation's folder
            self.close()
            self._use_scratch_folder(TrainingFolder(None))
        base, update = str(self._folder / "weights"), str(self._folder / "update")
        _save_checkpoint(base, weights)
        deltas = []
        for index, client in enumerate(clients):
            with tff_service.execution():
                self._computation(
                    base,
                    self._data_of(index, client),
                    update,
                    *Batches.of(client.batches),
                    self._options,
                )
            read = _restore_checkpoint(update, [tf.float32] * len(self._shapes))
            deltas.append([array.numpy() for array in read])
        return deltas

    def _data_of(self, index: int, client: Client) -> str:
        """Write a local client's examples to a checkpoint for the executor, unless it has them, and return its path."""
        path = str(self._folder / f"data{index}")
        if self._written.get(index) is not client.data:
            assert isinstance(client.data, tuple)  # streamed ones train in this process
            with _copying:  # TensorFlow copies the arrays, and never gives back the memory of its peak.
                _save_checkpoint(path, client.data)
            self._written[index] = client.data
        return path

    def _build_computation(self, update: ClientUpdate, spec: Sequence[Any]) -> Any:
        """Wrap the training loop as a TFF computation that reads its inputs from checkpoints and saves the update."""
        tf, types = tensorflow(), federated("core.impl.types")

        def run(base: Any, data: Any, target: Any, order: Any, starts: Any, ends: Any, options: Any) -> Any:
            read = _restore_checkpoint(base, [tf.float32] * len(self._shapes))
            initial = [tf.ensure_shape(array, shape) for array, shape in zip(read, self._shapes, strict=True)]
            read = _restore_checkpoint(data, [part.dtype for part in spec])
            examples = [tf.ensure_shape(array, part.shape) for array, part in zip(read, spec, strict=True)]
            delta = update(initial, examples, Batches(order, starts, ends), None, options)
            with tf.control_dependencies([_save_checkpoint(target, delta)]):
                return tf.size(starts)  # The value is unused. Returning one makes TFF wait for the checkpoint.

        text, indices = tf.TensorSpec((), tf.string), tf.TensorSpec((None,), tf.int64)
        numbers = OrderedDict((name, tf.TensorSpec((), tf.float32)) for name in self._options)
        traced = trace_function(run, text, text, text, indices, indices, indices, numbers)
        vector = types.TensorType(np.int64, [None])

        @federated("core.environments.tensorflow").computation(  # type: ignore[untyped-decorator]  # TFF has no types
            *(np.str_, np.str_, np.str_),
            *(vector, vector, vector),
            types.to_type(OrderedDict((name, np.float32) for name in self._options)),
        )
        def train(base: Any, data: Any, target: Any, order: Any, starts: Any, ends: Any, options: Any) -> Any:
            numbers = [options[name] for name in sorted(options)]  # as TensorFlow flattens a mapping
            return _import_traced(traced, [base, data, target, order, starts, ends, *numbers])

        return train


def _import_traced(traced: Any, arguments: Sequence[Any]) -> Any:
    """Import a traced function's graph into the current graph, with new variables that start at zero.

    TFF builds its computations in graph mode, in which Keras swaps some of its classes for the whole process. So a
    model is traced outside TFF's graphs and imported afterwards.
    """
    tf = tensorflow()
    by_handle = {id(variable.handle): variable for variable in traced.graph.variables}
    captured = []
    for outer, _ in traced.graph.captures:
        if id(outer) in by_handle:
            known = by_handle[id(outer)]
            captured.append(tf.Variable(tf.zeros(known.shape, known.dtype)).handle)
        else:
            captured.append(tf.constant(outer.numpy()))

    @without_autograph
    def run(given: Sequence[Any]) -> Any:
        # Pass the tensors themselves. With copies of resources, TensorFlow hangs while ordering a reduction.
        inputs = {inner.name: tensor for inner, tensor in zip(traced.inputs, given, strict=True)}
        (result,) = tf.graph_util.import_graph_def(
            traced.graph.as_graph_def(), input_map=inputs, return_elements=[traced.outputs[0].name], name=""
        )
        return result

    return run([*arguments, *captured])


def _save_checkpoint(prefix: Any, arrays: Sequence[Any]) -> Any:
    names = [str(index) for index in range(len(arrays))]
    raw_ops = tensorflow().raw_ops
    return raw_ops.SaveV2(prefix=prefix, tensor_names=names, shape_and_slices=[""] * len(arrays), tensors=list(arrays))


def _restore_checkpoint(prefix: Any, dtypes: Sequence[Any]) -> Any:
    """Return the tensors, of the given types, that `_save_checkpoint` wrote to the path `prefix`."""
    names = [str(index) for index in range(len(dtypes))]
    raw_ops = tensorflow().raw_ops
    return raw_ops.RestoreV2(prefix=prefix, tensor_names=names, shape_and_slices=[""] * len(dtypes), dtypes=dtypes)
