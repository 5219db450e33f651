"""Serialise a function as a computation of TensorFlow Federated (TFF), and run such a computation in this process.

Calling a computation directly would start TFF's executor process, which opens a port; see `executor_process.py`.
"""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from importlib import import_module
from queue import Empty, LifoQueue
from typing import Any

from fabric_fl.learning.interruption import raise_if_interrupted
from fabric_fl.learning.tff.runtime import federated, tensorflow

_POLL_S = 0.1
_WAIT_S = 0.5
"""Seconds for which a run waits for a busy session, because a new one takes about as long to optimise its graph."""


def as_computation(traced: Any) -> Any:
    """Return a TFF computation that takes the flattened arguments of a traced function, and returns its flat results.

    Each run gets new variables in place of the function's, so several threads can run the computation at once. The
    function must assign each variable before it reads it.

    TFF builds computations in graph mode, in which Keras swaps some of its classes for the whole process. That is why
    the function is traced beforehand.
    """
    tf, types = tensorflow(), federated("core.impl.types")
    variables = {id(variable.handle): variable for variable in traced.graph.variables}
    anonymous = import_module("tensorflow.python.eager.context").anonymous_name()

    def replacement(captured: Any) -> Any:
        if (variable := variables.get(id(captured))) is None:
            return tf.constant(captured.numpy())
        return tf.raw_ops.VarHandleOp(dtype=variable.dtype, shape=variable.shape, shared_name=anonymous)

    def run(arguments: Sequence[Any]) -> Any:
        traced.add_to_graph()
        inputs = [*arguments, *map(replacement, traced.captured_inputs)]
        return tf.raw_ops.StatefulPartitionedCall(args=inputs, Tout=[each.dtype for each in traced.outputs], f=traced)

    specs = tf.nest.flatten(traced.structured_input_signature)
    parameter = [types.TensorType(spec.dtype.as_numpy_dtype, spec.shape.as_list()) for spec in specs]
    return federated("core.environments.tensorflow").computation(run, parameter)


class ComputationSession:
    """Run the serialised graph of a `tff.tensorflow.computation` in this process.

    Several threads may call `run`, but each gets a separate session of TensorFlow. Some of oneDNN's kernels, such as
    that of batch and layer normalisation, keep a call's sizes in the kernel, and corrupt memory if calls overlap.
    """

    def __init__(self, computation: Any) -> None:
        tf = tensorflow()
        serialised = computation.to_building_block().proto.tensorflow
        with tf.Graph().as_default() as graph:
            tf.graph_util.import_graph_def(tf.compat.v1.GraphDef.FromString(serialised.graph_def.value), name="")
        self._new_session = partial(tf.compat.v1.Session, graph=graph)
        self._idle: LifoQueue[Any] = LifoQueue()
        self._idle.put(self._new_session())
        self._parameters = _tensor_names(serialised.parameter)
        self._results = _tensor_names(serialised.result)
        self._initialise = serialised.initialize_op

    def run(self, arguments: Sequence[Any] = ()) -> list[Any]:
        """Return the computation's results for these arguments. Both are flat lists of arrays."""
        feed = dict(zip(self._parameters, arguments, strict=True))
        try:
            session = self._idle.get(timeout=_WAIT_S)
        except Empty:
            session = self._new_session()
        thread = ThreadPoolExecutor(1, "computation")  # Python handles no signal in a thread that is in TensorFlow.
        try:
            raise_if_interrupted()
            running = thread.submit(self._run_in, session, feed)
            while not wait([running], _POLL_S).done:
                raise_if_interrupted()
        except BaseException:
            session.close()  # This cancels the computation.
            session = self._new_session()
            raise
        finally:
            thread.shutdown(wait=False)
            self._idle.put(session)
        return running.result()

    def _run_in(self, session: Any, feed: dict[str, Any]) -> list[Any]:
        if self._initialise:
            session.run(self._initialise, feed)
        return list(session.run(self._results, feed))


def initial_state(process: Any) -> Any:
    """Return what `initialize()` of a `LearningProcess` returns, without starting TFF's executor process."""
    computation = federated("core.backends.mapreduce").get_state_initialization_computation(process.initialize)
    state_type = process.initialize.type_signature.result.member
    state = federated("common_libs.structure").pack_sequence_as(state_type, ComputationSession(computation).run())
    return federated("core.impl.types.type_conversions").type_to_py_container(state, state_type)


def _tensor_names(binding: Any) -> list[str]:
    if binding.HasField("tensor"):
        return [binding.tensor.tensor_name]
    return [name for element in binding.struct.element for name in _tensor_names(element)]
