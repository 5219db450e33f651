"""The local training loop of TensorFlow Federated (TFF), which the caller traces into a TensorFlow graph.

Model, optimizer and order of operations are those of `tff.learning.templates.build_model_delta_client_work`. Unlike
TFF, and like Keras, this loop applies masks and the constraints of weights, and returns the change of running
statistics.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.quiet import quiet_libraries
from fabric_fl.learning.tff.io_spec import Streamed
from fabric_fl.learning.tff.model import as_tff_model, make_loss, make_optimizer
from fabric_fl.learning.tff.runtime import loop, tensorflow
from fabric_fl.learning.trainer import TrainingTask

_IN_PLACE_WEIGHTS = 100_000
"""In a larger model, `descend` saves up to a tenth of the time that TFF's plain SGD takes."""


class Batches(NamedTuple):
    """The example indices of all batches, as three int64 arrays. Batch i is `order[starts[i]:ends[i]]`.

    Attributes:
        order: Indices of examples, batch after batch `[m]`.
        starts: Start of each batch in `order`, `[b]`.
        ends: Exclusive end of each batch in `order`, `[b]`.
    """

    order: Any
    starts: Any
    ends: Any

    @classmethod
    def of(cls, batches: Sequence[np.ndarray[Any, np.dtype[np.int64]]]) -> Batches:
        """Pack a list of index arrays, one per batch, into one flat array with each batch's start and end."""
        lengths = np.array([len(batch) for batch in batches], np.int64)
        ends = np.cumsum(lengths)
        return cls(np.concatenate(batches).astype(np.int64), ends - lengths, ends)


class Reader:
    """Feed batches to the TensorFlow training loop from examples that do not fit into memory.

    Args:
        spec: Tensor specs of the data, from `Interface.spec`.
    """

    def __init__(self, spec: Sequence[Any]) -> None:
        self._spec = spec
        self._source: Streamed | None = None
        self._error: Exception | None = None

    @contextmanager
    def reading(self, source: Any) -> Iterator[None]:
        """Read from these `Streamed` examples during the block, and re-raise any error in reading."""
        self._source, self._error = source, None
        try:
            yield
        except tensorflow().errors.OpError:
            if self._error is None:
                raise
            raise self._error from None
        finally:
            self._source = None  # TensorFlow keeps the reader with what it has compiled.

    def batch(self, chosen: Any) -> tuple[Any, ...]:
        """Return symbolic tensors that load the examples at the indices `chosen` when the graph runs."""
        tf = tensorflow()
        parts = tf.numpy_function(self._read_examples, [chosen], [part.dtype for part in self._spec])
        for part, spec in zip(parts, self._spec, strict=True):
            part.set_shape(spec.shape)
        return tuple(parts)

    def _read_examples(self, chosen: Array) -> list[Array]:
        """Read the streamed examples at these indices, saving any exception, which TensorFlow would hide."""
        assert self._source is not None
        try:
            return list(self._source.read(chosen))
        except Exception as error:
            self._error = error  # TensorFlow replaces it with an OpError.
            raise


class ClientUpdate:
    """The local training loop of one Keras model, which returns the model's update.

    Trainers create the loop once, and call it inside a function that TensorFlow traces into a graph.

    Args:
        keras_model: The model, whose variables the loop changes.
        task: The task, with its loss and optimizer.
        input_spec: Tensor specs of features and labels, for TFF's model. Without them, the loop calls Keras directly.
    """

    def __init__(self, keras_model: Any, task: TrainingTask, input_spec: Any = None) -> None:
        self.variables = list(keras_model.weights)
        self.trained = tuple(keras_model.trainable_variables)
        self.generators = _stateful_random_generators(keras_model)
        self._model = keras_model
        self._loss = make_loss(task.loss)
        self._optimizer = make_optimizer(task.optimizer, task.learning_rate, task.settings)
        self._tff_model = None if input_spec is None else _inlined_tff_model(keras_model, task.loss, input_spec)
        size = sum(variable.shape.num_elements() for variable in self.trained)
        self._in_place = task.optimizer == "sgd" and size > _IN_PLACE_WEIGHTS
        self._mu = task.mu

    def forward(self, examples: Sequence[Any], *, training: bool) -> tuple[Any, Any]:
        """Run the Keras model on a batch; return its mean loss, including regularisation losses, and its predictions.

        Both are computed as in `tff.learning.models.from_keras_model`.

        Args:
            examples: Features, labels and, if they count unequally, weights, `[n, …]` each.
            training: Whether layers such as dropout are to act.
        """
        x, y, *weights = examples
        predictions = self._model(x, training=training)
        loss = self._loss(y_true=y, y_pred=predictions, sample_weight=weights[0] if weights else None)
        return tensorflow().add_n([loss, *self._model.losses]), predictions

    def __call__(
        self,
        initial: Sequence[Any],
        data: Sequence[Any] | Reader,
        batches: Batches,
        drawn: Any,
        options: Any,
        correction: Sequence[Any] = (),
    ) -> list[Any]:
        """Return initial minus final weights, running statistics included, in the model's order.

        Args:
            initial: Weights, float32.
            data: All examples, as `forward` takes them, or a `Reader`.
            batches: The batches' indices, as tensors.
            drawn: The state that each of the model's random generators starts from, int64 `[g, 3]`; not read if it has
                none.
            options: The optimizer's hyper-parameters, as tensors. If they were constants, TensorFlow would
                precompute expressions with them, and the result would be rounded differently.
            correction: SCAFFOLD's correction of each weight, or nothing.
        """
        tf = tensorflow()
        for variable, array in zip(self.variables, initial, strict=True):
            variable.assign(array)
        for index, generator in enumerate(self.generators):
            generator.reset(drawn[index])
        trained = self.trained
        state = self._optimizer.initialize(tuple(tf.TensorSpec(v.shape, v.dtype) for v in trained))
        state = self._optimizer.set_hparams(state, options)

        def batch(start: Any, end: Any) -> tuple[Any, ...]:
            chosen = batches.order[start:end]
            if isinstance(data, Reader):
                return data.batch(chosen)
            return tuple(tf.gather(part, chosen) for part in data)

        def step(state: Any, examples: tuple[Any, ...]) -> Any:
            with tf.GradientTape() as tape:
                if self._tff_model is not None and len(examples) == 2:  # TFF's model does not support sample weights.
                    loss = self._tff_model.forward_pass(examples, training=True).loss
                else:
                    loss, _ = self.forward(examples, training=True)
            gradients = tuple(tape.gradient(loss, trained))
            if self._mu or correction:
                gradients = self._corrected(gradients, initial, correction)
            if self._in_place:
                descend(trained, gradients, state["learning_rate"])
            else:
                state, updated = self._optimizer.next(state, trained, gradients)
                for variable, value in zip(trained, updated, strict=True):
                    variable.assign(value)
            for variable in trained:
                if variable.constraint is not None:
                    variable.assign(variable.constraint(variable))
            return state

        loop(
            tf.size(batches.starts),
            lambda index, state: step(state, batch(batches.starts[index], batches.ends[index])),
            state,
        )
        return [array - variable for variable, array in zip(self.variables, initial, strict=True)]

    def _corrected(
        self, gradients: Sequence[Any], initial: Sequence[Any], correction: Sequence[Any]
    ) -> tuple[Any, ...]:
        """Return the gradients plus FedProx's proximal term, or minus SCAFFOLD's correction."""
        tf = tensorflow()
        dense = [
            tf.zeros_like(variable) if gradient is None else tf.convert_to_tensor(gradient)
            for variable, gradient in zip(self.trained, gradients, strict=True)
        ]
        place = {id(variable): index for index, variable in enumerate(self.variables)}
        pairs = zip(self.trained, dense, strict=True)
        if correction:
            return tuple(gradient - correction[place[id(variable)]] for variable, gradient in pairs)
        return tuple(gradient + self._mu * (variable - initial[place[id(variable)]]) for variable, gradient in pairs)


def _inlined_tff_model(keras_model: Any, loss: str, input_spec: Any) -> Any:
    """Return TFF's model for a Keras model, with methods that are traced into their caller's graph.

    As separate functions, they would lose masks and the losses of activity regularisers.
    """
    with quiet_libraries("Batch Normalization contains"):  # Our updates include its statistics.
        model = as_tff_model(keras_model, loss, input_spec)
    model.get_metrics().clear()  # Nothing reads them, and they would compute the loss again in each step.
    for name in ("forward_pass", "predict_on_batch"):
        setattr(model, name, partial(getattr(type(model), name).python_function, model))
    return model


def descend(variables: Sequence[Any], gradients: Sequence[Any], learning_rate: Any) -> None:
    """Subtract `learning_rate * gradient` from each variable, as TFF's SGD does, in one pass over the memory.

    The result has the same bits as a separate multiplication and subtraction, unless TensorFlow was compiled to fuse
    the two. The subtraction waits for all gradients, because a variable that is still being read would be copied first,
    and training a large model is mostly memory traffic.
    """
    tf = tensorflow()
    known = [None if gradient is None else tf.convert_to_tensor(gradient) for gradient in gradients]
    with tf.control_dependencies([delta for delta in known if delta is not None]):
        for variable, delta in zip(variables, known, strict=True):
            if delta is not None:
                tf.raw_ops.ResourceApplyGradientDescent(var=variable.handle, alpha=learning_rate, delta=delta)


def hyper_parameters(task: TrainingTask) -> dict[str, np.float32]:
    """Return the task optimizer's hyperparameters, such as the learning rate, as float32 values by their TFF names."""
    optimizer = make_optimizer(task.optimizer, task.learning_rate, task.settings)
    state = optimizer.initialize(tensorflow().TensorSpec((), np.float32))
    return {name: np.float32(value) for name, value in optimizer.get_hparams(state).items()}


def generator_states(seed: int, client: int, count: int) -> Array:
    """Return the initial states of `count` random generators (dropout, noise), int64 `[count, 3]`."""
    states = np.zeros((count, 3), np.int64)
    for index in range(count):
        key = np.random.SeedSequence((seed, client, index)).generate_state(1, np.uint64)
        states[index, 2] = int(key[0]) >> 1  # The state of TensorFlow's Philox generator: two counters, then the key.
    return states


def make_repeatable(keras_model: Any) -> None:
    """Give a new Keras model's random layers stateful generators, which can be reset to make training reproducible.

    Keras's own switch for this is not used, because it would affect every model that this process builds.
    """
    for source in random_sources(keras_model):
        source._rng_type, source._built = source.RNG_STATEFUL, False
        source._maybe_init()


def random_sources(keras_model: Any) -> list[Any]:
    """Return the random generators of a Keras model's layers that draw random numbers, such as dropout and noise."""
    sources = (getattr(layer, "_random_generator", None) for layer in keras_model._flatten_layers())
    return [source for source in sources if source is not None and source._built]


def _stateful_random_generators(keras_model: Any) -> list[Any]:
    return [source._generator for source in random_sources(keras_model) if source._generator is not None]
