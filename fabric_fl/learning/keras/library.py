"""Keras 2 and Keras 3 as a `ModelLibrary`. Importing this module does not import Keras."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from fabric_fl.learning.framework_names import optimizer_fields
from fabric_fl.learning.library import DescribedLibrary
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.tff.model import describe_keras_model
from fabric_fl.learning.tff.unwrap import is_from

if TYPE_CHECKING:
    from fabric_fl.learning.own_code.containers import Containers
    from fabric_fl.learning.own_code.weights import Weights


def is_keras_model(thing: Any) -> bool:
    """Return whether an object is a model of Keras 2 or 3."""
    return is_from(thing, "keras", "tf_keras") and hasattr(type(thing), "fit")


class Keras(DescribedLibrary):
    """Keras's models, and its `Sequence` of batches."""

    def __init__(self, containers: Containers) -> None:
        self._containers = containers

    def is_model(self, thing: Any) -> bool:
        # The class is asked first, because the property raises ValueError in a model that is not built.
        return hasattr(type(thing), "trainable_weights") or hasattr(thing, "trainable_weights")

    def weights(self, model: Any) -> Weights:
        from fabric_fl.learning.own_code.keras_weights import KerasWeights

        return KerasWeights(model)

    def is_data(self, thing: Any) -> bool:
        return hasattr(thing, "on_epoch_end")  # a `keras.utils.Sequence`, whose items are batches

    def count(self, data: Any) -> int | None:
        sizes = [self._containers.count(data[number]) for number in range(len(data))]
        return None if None in sizes else sum(size or 0 for size in sizes)

    def can_split(self, data: Any) -> bool:
        return False

    def compiled(self, model: Any) -> tuple[Any, tuple[Any, ...]]:
        compiled = vars(model).get("_compile_metrics") or vars(model).get("compiled_metrics")  # Keras 3, Keras 2
        metrics = getattr(compiled, "_user_metrics", None) or ()
        return getattr(model, "loss", None), tuple(metrics) if isinstance(metrics, list) else ()

    def describe(self, model: Any, loss: str, fields: dict[str, Any]) -> ModelDescription:
        return describe_keras_model(model, loss)

    def require_same_training(
        self, model: Any, loss: Any, optimizer: Any, described: ModelDescription, spec: Mapping[str, Any]
    ) -> None:
        from fabric_fl.learning.keras.step_check import require_same_training

        # Weight constraints such as `max_norm` hold only if the next model is the plain mean of the trained ones, and
        # training with noise (differential privacy) ignores them.
        plain_means = [{"step": "fedavg", "learning_rate": rate} for rate in ("1", "1.0")]
        has_constraints = "privacy" not in spec and spec["server"] in plain_means
        settings = {} if optimizer is None else optimizer_fields(optimizer)
        require_same_training(model, loss, optimizer, described, settings, limits=has_constraints)
