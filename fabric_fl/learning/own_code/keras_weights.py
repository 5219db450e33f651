"""Read and replace the weights of a user's Keras 2 or Keras 3 model, on any backend."""

from __future__ import annotations

import logging
import sys
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import deepcopy
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.own_code.weights import Fit, Part, Role, Weights, as_array
from fabric_fl.learning.trainer import TrainingTask

PACKAGES = ("keras", "tf_keras")


class KerasWeights(Weights):
    """Read and replace the weights of a user's Keras model.

    Updates contain the trainable weights, and the running statistics (non-trainable weights) of trainable layers.

    Raises:
        ModelError: The model is not built.
    """

    def __init__(self, model: Any) -> None:
        self._layers = list(model._flatten_layers())
        if not model.built and not any(layer.built and layer.weights for layer in self._layers):
            raise ModelError(
                "the Keras model has no weights yet",
                code="FL-MODEL-SHAPE",
                remedy="Give it an input shape, or call it once with a batch, before you pass it.",
            )
        super().__init__(model, list(_classify_keras_weights(model, self._layers)))
        packages = (kind.__module__.partition(".")[0] for kind in type(model).__mro__)
        self._keras = sys.modules[next(package for package in packages if package in PACKAGES)]

    def load(self, arrays: Sequence[Array]) -> None:
        """Assign new values to the Keras model's shared weights, and reset its metrics.

        Otherwise `test_on_batch` of Keras 3.9 would go on averaging the metrics.
        """
        if hasattr(self.model, "reset_metrics"):
            self.model.reset_metrics()
        for part, array in zip(self.sent, arrays, strict=True):
            part.value.assign(array)
        for layer in self._layers:
            if hasattr(layer, "adapt") and hasattr(layer, "finalize_state"):  # It computes with copies of its weights.
                layer.finalize_state()

    def train(self, fit: Fit, job: Job, task: TrainingTask) -> list[Array]:
        """Seed Keras, call the user's `fit`, and return the trained values of the weights that are sent."""
        self._keras.utils.set_random_seed(job.seed)
        states = (variable for variable in self.model.variables if variable.name == "seed_generator_state")
        for place, state in enumerate(states):  # Each random layer of Keras 3 has its own generator.
            state.assign(np.array([(job.seed + place) % 2**31, 0], state.dtype))
        with self._restoring_frozen(lambda variable, array: variable.assign(array)):
            returned = fit(self.model, job)
        if isinstance(returned, self._keras.Model) and returned is not self.model:
            return KerasWeights(returned).read()
        return self.read()

    def copy(self) -> Any:
        """Return a deep copy of the Keras model, with its custom layer classes registered while Keras reloads it."""
        classes = {type(layer).__name__: type(layer) for layer in self._layers}
        own = {name: kind for name, kind in classes.items() if kind.__module__.partition(".")[0] not in PACKAGES}
        with self._keras.utils.custom_object_scope(own), _quiet():
            copied = deepcopy(self.model)
        if [(part.shape, part.role) for part in KerasWeights(copied).parts] != [
            (part.shape, part.role) for part in self.parts
        ]:
            raise ValueError("Keras gives the copy other weights")
        return copied


@contextmanager
def _quiet() -> Iterator[None]:
    """Hide Keras's warning that an optimizer which has not trained yet has no state to copy."""
    logger = logging.getLogger("absl")
    level = logger.level
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Skipping variable loading")
        logger.setLevel(logging.ERROR)
        try:
            yield
        finally:
            logger.setLevel(level)


def _classify_keras_weights(model: Any, layers: Sequence[Any]) -> Iterator[Part]:
    """Yield each weight of a Keras model with its role: trained, frozen, running statistic or local.

    Local weights, such as integer counters and the variables of metrics, are never sent to other organisations.
    """
    trained = {id(variable) for variable in model.trainable_weights}
    of_metrics = {id(variable) for metric in getattr(model, "metrics", ()) for variable in metric.variables}
    # A layer comes after the models that contain it, so the innermost one decides.
    learns = {id(variable): layer.trainable for layer in layers for variable in layer.weights}
    for variable in model.weights:
        if not hasattr(variable, "assign"):  # Keras 2 lists vocabularies among the weights.
            continue
        if id(variable) in trained:
            role = Role.TRAINED
        elif variable.trainable or not learns[id(variable)]:
            role = Role.FROZEN
        else:
            role = Role.STATISTIC
        if id(variable) in of_metrics or (role is not Role.FROZEN and as_array(variable).dtype.kind != "f"):
            role = Role.LOCAL
        yield Part(getattr(variable, "path", variable.name), variable, role)
