"""`ModelLibrary`: what fabric-fl needs to know about a library's models and data, and the lookup of that class.

A "library" is a framework such as Keras or PyTorch. Its `ModelLibrary` is found by the top-level package of an object's
class, and is loaded only then. Other packages add one through an entry point in `GROUP`, named after that package.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from functools import cache
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any

from fabric_fl.learning.errors import LearningUnavailableError

if TYPE_CHECKING:
    from fabric_fl.learning.datasets.convert import Array
    from fabric_fl.learning.models.description import ModelDescription
    from fabric_fl.learning.own_code.weights import Weights

GROUP = "fabric_fl.libraries"
_BUILT_IN = {
    **dict.fromkeys(("keras", "tf_keras"), "fabric_fl.learning.keras.library:Keras"),
    "torch": "fabric_fl.learning.torch.library:PyTorch",
}


class ModelLibrary(ABC):
    """A library of models, such as Keras. To add one, subclass `ArrayLibrary`: see `fabric-fl docs own-library`."""

    @abstractmethod
    def is_model(self, thing: Any) -> bool:
        """Return whether an object is one of this library's models."""

    @abstractmethod
    def weights(self, model: Any) -> Weights:
        """Wrap a model in the object that reads, replaces and trains its weights."""

    def is_data(self, thing: Any) -> bool:
        """Return whether an object is one of this library's own containers of examples."""
        return False

    def count(self, data: Any) -> int | None:
        """Return the number of examples in such a container; None if it is unknown."""
        return len(data) if hasattr(data, "__len__") else None

    def can_split(self, data: Any) -> bool:
        """Return whether a share of such a container's examples may be held out."""
        return True

    def select(self, data: Any, rows: Array, is_held_out: bool) -> Any:
        """Return a container with the examples at the positions `rows`; None if they cannot be selected."""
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


def libraries_for(thing: Any) -> Iterator[ModelLibrary]:
    """Yield the libraries of the packages that define an object's class and its base classes, the nearest first."""
    packages = dict.fromkeys(kind.__module__.partition(".")[0] for kind in type(thing).__mro__)
    return filter(None, map(_load, packages))


def library_of(model: Any) -> ModelLibrary | None:
    """Return the library that recognises a model; None for plain arrays and for anything unknown."""
    return next((library for library in libraries_for(model) if library.is_model(model)), None)


def described_library_of(model: Any) -> DescribedLibrary | None:
    """Return the library of a model if a task can describe its models; else None."""
    return library if isinstance(library := library_of(model), DescribedLibrary) else None


@cache
def _load(package: str) -> ModelLibrary | None:
    """Return the library that is built in or installed for a top-level package, such as `torch`."""
    targets = [_BUILT_IN[package]] if package in _BUILT_IN else sorted(_installed().get(package, ()))
    try:
        libraries: list[ModelLibrary] = [resolve_name(target)() for target in targets]
        if libraries[1:] or not all(isinstance(library, ModelLibrary) for library in libraries):
            raise TypeError("exactly one subclass of ArrayLibrary is needed")  # noqa: TRY301
    except Exception as error:  # A plug-in may raise anything.
        raise LearningUnavailableError(
            f"objects of {package} need {' and '.join(targets)}, which cannot be loaded: {error}",
            remedy=f"Correct or uninstall the package with the entry point `{package}` in the group {GROUP}.",
        ) from error
    return libraries[0] if libraries else None


@cache
def _installed() -> dict[str, set[str]]:
    """Return the classes that installed packages offer, as `module:name`, by the name of their entry point."""
    from importlib.metadata import entry_points

    entries = entry_points(group=GROUP)
    return {name: {entry.value for entry in entries.select(name=name)} for name in entries.names}
