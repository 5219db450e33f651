"""Compile the Keras model of a `model_fn`, so that Keras's `fit` trains it as TensorFlow Federated (TFF) would."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from fabric_fl.learning.framework_names import ADDED_BY_TFF
from fabric_fl.learning.keras.trainer import keras_optimizer
from fabric_fl.learning.tff.runtime import tensorflow
from fabric_fl.learning.tff.unwrap import KerasWrapper, keras_wrapper
from fabric_fl.learning.trainer import TrainingTask


def build_compiled(build: Callable[[], Any], task: TrainingTask) -> Any:
    """Call a function that builds a model. If it is a `model_fn`, return its Keras model with the task's optimizer."""
    built = build()
    if (wrapper := keras_wrapper(built)) is None:
        return built
    model = wrapper.model
    model.compile(keras_optimizer(tensorflow().keras, task), wrapper.losses, loss_weights=wrapper.loss_weights)
    model.compiled_loss = _WrapperLoss(wrapper, model.compiled_loss)
    return model


def is_from_model_fn(model: Any) -> bool:
    """Return whether `build_compiled` has compiled a model, which then trains with the task's optimizer."""
    return isinstance(getattr(model, "compiled_loss", None), _WrapperLoss)


class _WrapperLoss:
    """Takes the place of Keras's container of losses, and calls a wrapper's losses and metrics as TFF does.

    Keras would add an axis to the labels, and would call a single loss once for each output. Either changes the value
    of a user's own loss without an error.

    Attributes:
        metrics: The mean loss and the user's metrics, which Keras resets and reports.
    """

    def __init__(self, wrapper: KerasWrapper, container: Any) -> None:
        self._losses, self._weights = wrapper.losses, wrapper.loss_weights
        self._user_losses, self._user_loss_weights = container._user_losses, container._user_loss_weights
        self.get_config = container.get_config  # Keras needs these three to save the model.
        own = (metric for metric in wrapper.metrics if type(metric).__name__ not in ADDED_BY_TFF)
        self.metrics = [tensorflow().keras.metrics.Mean("loss"), *own]

    def __call__(
        self, y: Any, outputs: Any, sample_weight: Any = None, regularization_losses: Sequence[Any] = ()
    ) -> Any:
        tf = tensorflow()
        outputs = tf.nest.map_structure(tf.identity, outputs)  # As in TFF, they lose Keras's masks and logits.
        weighting = {} if sample_weight is None else {"sample_weight": sample_weight}
        if len(self._losses) == 1:
            terms = [self._losses[0](y, outputs, **weighting)]
        else:
            weighted = enumerate(zip(self._losses, self._weights, strict=True))
            terms = [weight * loss(y[place], outputs[place], **weighting) for place, (loss, weight) in weighted]
        total = tf.add_n([*terms, *regularization_losses])
        mean, *others = self.metrics
        mean.update_state(total, sample_weight=tf.shape(tf.nest.flatten(outputs)[0])[0])
        for metric in others:
            metric.update_state(y, outputs)
        return total
