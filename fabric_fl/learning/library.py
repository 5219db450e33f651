"""`ModelLibrary`: what fabric-fl needs to know about a library's models and data.

A "library" is a framework such as Keras or PyTorch. `library_lookup.py` finds the `ModelLibrary` for an object.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from fabric_fl.learning.datasets.convert import Array
    from fabric_fl.learning.models.description import ModelDescription
    from fabric_fl.learning.own_code.weights import Weights


class ModelLibrary(ABC):
    """A library of models, such as Keras. To add one, subclass `ArrayLibrary`: see `fabric-fl docs own-library`."""

    @abstractmethod
    def is_model(self, thing: Any) -> bool:
        """Return whether an object is one of this library's models.

        It also gets the package's other objects, and whatever `fit` returns.
        """

    @abstractmethod
    def weights(self, model: Any) -> Weights:
        """Wrap a model in the object that reads, replaces and trains its weights."""

    def is_data(self, thing: Any) -> bool:
        """Return whether an object is one of this library's own containers of examples.

        Arrays and data frames need neither this method nor `count`.
        """
        return False

    def count(self, data: Any) -> int | None:
        """Return the number of examples in such a container; None if it is unknown."""
        return len(data) if hasattr(data, "__len__") else None

    def can_split(self, data: Any) -> bool:
        """Return whether a share of such a container's examples may be held out."""
        return True

    def select(self, data: Any, rows: Array, is_held_out: bool) -> Any:
        """Return a container with the examples at the positions `rows`; None if they cannot be selected.

        With this method, `holdout` may be a share.
        """
        return None


class DescribedLibrary(ModelLibrary):
    """A library whose models a task can describe, so that fabric-fl's built-in loops train them.

    Attributes:
        required: The error message for each argument that `create_task` needs besides the loss, by argument name.
        is_model_kept: Whether the creator's process keeps the model, because a task cannot hold its code.
    """

    required: Mapping[str, str] = {}
    is_model_kept = False

    def compiled(self, model: Any) -> tuple[Any, tuple[Any, ...]]:
        """Return the loss and the metrics that the model itself holds."""
        return None, ()

    @abstractmethod
    def describe(self, model: Any, loss: str, fields: dict[str, Any]) -> ModelDescription:
        """Return a task's description of a model, and remove from `fields` the arguments of `create_task` it uses."""

    @abstractmethod
    def require_same_training(
        self, model: Any, loss: Any, optimizer: Any, described: ModelDescription, spec: Mapping[str, Any]
    ) -> None:
        """Raise ModelError unless the task `spec` trains `described` as the user's own objects train `model`."""
