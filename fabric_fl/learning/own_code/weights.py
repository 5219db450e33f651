"""`Weights`: read and replace the weights of a user's model in any library, and select the ones to send."""

from __future__ import annotations

import hashlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from copy import deepcopy
from enum import Enum, auto
from typing import Any, NamedTuple

import numpy as np

from fabric_fl.aggregation import Layout
from fabric_fl.aggregation.tensors import numbered
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.tff.unwrap import is_from
from fabric_fl.learning.trainer import TrainingTask

Fit = Callable[[Any, Job], object]


class Role(Enum):
    """How one of a model's arrays is treated in training, and so whether it is sent in updates."""

    TRAINED = auto()
    STATISTIC = auto()  # It changes without a gradient, and is averaged like a weight.
    FROZEN = auto()  # It is not sent, and must be the same everywhere.
    LOCAL = auto()  # It is not sent, such as a counter.
    TIED = auto()  # It is another name of an earlier one.


class Part(NamedTuple):
    """One array of a user's model: its name, its value as the library's own tensor, and its role in training."""

    name: str
    value: Any
    role: Role

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape of this array of the model; () for a plain number."""
        return tuple(int(length) for length in getattr(self.value, "shape", ()))


class Weights(ABC):
    """Base class for reading, replacing and training the weights of a user's model, whatever its library.

    Attributes:
        model: The user's model object.
        parts: All of the model's arrays, in the library's order.
        sent: The arrays that updates contain, in the task's order once `arrange` was called.
        device: The device of a PyTorch module.
        has_penalty: Whether FedProx's or SCAFFOLD's loss term, `job.penalty()`, is available for this library.
    """

    device: Any = None
    has_penalty = False

    def __init__(self, model: Any, parts: Sequence[Part]) -> None:
        self.model, self.parts = model, list(parts)
        self.sent = [part for part in parts if part.role in (Role.TRAINED, Role.STATISTIC)]

    def array(self, value: Any) -> Array:
        """Convert one of the model's tensors to a numpy array, which may share its memory."""
        return as_array(value)

    @abstractmethod
    def load(self, arrays: Sequence[Array]) -> None:
        """Assign new values to the weights that are sent in updates, and put the model into evaluation mode."""

    @abstractmethod
    def train(self, fit: Fit, job: Job, task: TrainingTask) -> list[Array]:
        """Call the user's `fit`, and return the new values of the weights that updates contain.

        Their shapes are not checked.
        """

    def require_algorithm(self, examples: int) -> None:  # noqa: B027 - Without a penalty, there is no algorithm.
        """Raise an error if the last call of the user's `fit` trained in a way that breaks FedProx or SCAFFOLD.

        This default does nothing. Subclasses that support these algorithms override it.
        """

    def copy(self) -> Any:
        """Return an independent copy of the model. It raises whatever the library raises."""
        return deepcopy(self.model)

    def read(self) -> list[Array]:
        """Return float32 copies of the weights that are sent in updates."""
        return [np.array(self.array(part.value), np.float32) for part in self.sent]

    def frozen_digest(self) -> str:
        """Return the SHA-256 of the frozen weights' shapes and values; "" if there are none.

        Their names are not hashed, because Keras names them anew in each model.
        """
        # peft keeps the random head that it has replaced, which computes nothing.
        frozen = [part for part in self.parts if part.role is Role.FROZEN and ".original_module." not in part.name]
        known = hashlib.sha256()
        for part in frozen:
            known.update(f"{list(part.shape)}\n".encode())
            known.update(self.array(part.value).tobytes())
        return known.hexdigest() if frozen else ""

    def arrange(self, layout: Layout, frozen: str) -> None:
        """Order the weights that are sent as in the task's layout, and check them and the frozen weights against it.

        The weights are reordered by name if they have the same names as the task's.

        Raises:
            ModelError: The number of weights, their shapes or the frozen weights differ from the task's.
        """
        wanted = [without_index(name) for name in layout.names]
        named = dict(zip(map(without_index, numbered(part.name for part in self.sent)), self.sent, strict=True))
        if len(named) == len(self.sent) and sorted(named) == sorted(wanted):
            self.sent = [named[name] for name in wanted]
        if difference := shape_difference([part.shape for part in self.sent], layout):
            raise ModelError(
                f"your model has {difference}",
                code="FL-MODEL-SHAPE",
                remedy="Build the model as the task's creator does, and freeze the same layers.",
            )
        if self.frozen_digest() != frozen:
            raise ModelError(
                "your model's frozen weights are not those of the task's creator",
                code="FL-MODEL-SHAPE",
                remedy="Frozen weights are not sent. Load the same pretrained weights as the creator, or build the "
                "model with the same seed.",
            )

    @contextmanager
    def _restoring_frozen(self, assign: Callable[[Any, Array], object]) -> Iterator[None]:
        """Restore the frozen weights after the `with` block, so that they stay the same in all organisations."""
        before = [(part.value, self.array(part.value).copy()) for part in self.parts if part.role is Role.FROZEN]
        try:
            yield
        finally:
            for value, array in before:
                assign(value, array)


def as_array(value: Any) -> Array:
    """Convert a tensor of any library to a numpy array. Narrow floats, such as bfloat16, become float32."""
    if is_from(value, "torch"):
        value = value.detach().cpu()
        return np.asarray((value.float() if value.is_floating_point() and value.element_size() < 4 else value).numpy())
    array = np.asarray(value.numpy() if hasattr(value, "numpy") else value)
    return array.astype(np.float32) if array.dtype.name.startswith(("bfloat", "float8")) else array


def without_index(name: str) -> str:
    """Return a tensor's name without its position prefix: `dense/kernel` for `000:dense/kernel`."""
    return name.partition(":")[2]


def shape_difference(shapes: Sequence[tuple[int, ...]], layout: Layout) -> str:
    """Return a phrase for error messages on how the shapes of a model's weights differ from the task's; "" if equal.

    An example is "3 arrays of weights to send, and the task has 4".
    """
    if len(shapes) != len(layout.shapes):
        return f"{len(shapes)} arrays of weights to send, and the task has {len(layout.shapes)}"
    for name, own, wanted in zip(layout.names, shapes, layout.shapes, strict=True):
        if own != wanted:
            return f"the shape {list(own)} for the weight {without_index(name)}, and the task has {list(wanted)}"
    return ""
