"""Read and replace the weights of a model that its library can give as arrays by name."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import deepcopy
from numbers import Number
from typing import Any

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError, TrainerError
from fabric_fl.learning.library import ModelLibrary
from fabric_fl.learning.nested_arrays.convert import array_like, as_array
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.own_code.roles import Part, Role, is_running_statistic
from fabric_fl.learning.own_code.signatures import Fit
from fabric_fl.learning.own_code.weights import Weights
from fabric_fl.learning.trainer import TrainingTask


class ArrayLibrary(ModelLibrary):
    """A `ModelLibrary` whose models learn nothing but arrays with names. `fabric-fl docs own-library` shows one."""

    @abstractmethod
    def arrays(self, model: Any) -> Mapping[str, Any]:
        """Return all that a model learns, as arrays by name; none if it gets them only in its first training.

        Floating-point and complex arrays are averaged.
        """

    @abstractmethod
    def with_arrays(self, model: Any, arrays: Mapping[str, Any]) -> Any:
        """Return the model with these values, ready to train and to predict. It may be the same object or a new one.

        The arrays are copies, in the types that `arrays` first returned.
        """

    def seed(self, model: Any, seed: int) -> None:
        """Give the round's seed to a model that has its own random generator, before each `fit`.

        Python's and numpy's global generators are seeded anyway. The seed is secret: if the model stores it, reset it
        before you pass `result.model` to others.
        """

    def weights(self, model: Any) -> Weights:
        """Wrap a model in the object that reads, replaces and trains its weights through the methods above."""
        return ArrayWeights(model, self)


class ArrayWeights(Weights):
    """Read and replace the weights of a user's model through its `ArrayLibrary`.

    Raises:
        ModelError: The model holds something other than numbers.
    """

    def __init__(self, model: Any, library: ArrayLibrary) -> None:
        # The original model and its arrays show the nesting and types with which each later model is built.
        self._library, self._template, self._first = library, model, dict(library.arrays(model))
        super().__init__(model, [Part(name, leaf, _classify_array(name, leaf)) for name, leaf in self._first.items()])

    def assign(self, arrays: Mapping[int, Array]) -> None:
        """Give the model new arrays of the same types. The other arrays, such as counters, keep their values."""
        values = {
            part.name: arrays[place] if place in arrays else as_array(part.value)
            for place, part in enumerate(self.parts)
        }
        self.hand_over()  # This frees the old arrays before the new ones are made.
        typed = {name: array_like(leaf, values[name]) for name, leaf in self._first.items()}
        self._take(self._library.with_arrays(self._template, typed))

    def train(self, fit: Fit, job: Job, task: TrainingTask) -> None:
        """Call the user's `fit`, and take the model that it returns, or else the one that it was given."""
        self._library.seed(self.model, job.seed)
        returned = fit(self.model, job)
        self._take(returned if self._library.is_model(returned) else self.model)

    def hand_over(self) -> list[Any]:
        """Return the arrays that updates contain, and keep no reference to them, so that their memory can be freed."""
        trained, self.model = super().hand_over(), None
        self.parts = [part._replace(value=self._first[part.name]) if part.is_sent else part for part in self.parts]
        return trained

    def with_sent(self, arrays: Sequence[Any]) -> Any:
        """Return the model with these objects, such as JAX's tracers, in place of the arrays that updates contain."""
        sent = {part.name: array for part, array in zip(self.sent, arrays, strict=True)}
        return self._library.with_arrays(self._template, {part.name: part.value for part in self.parts} | sent)

    @contextmanager
    def _restoring_values(self) -> Iterator[None]:
        # A running `fit` holds `model`, which `assign` either replaces or changes, depending on the library.
        model, parts = self.model, self.parts
        values = None if model is None else deepcopy(dict(self._library.arrays(model)))
        try:
            yield
        finally:
            if values is not None:
                self._library.with_arrays(model, values)
                self.model, self.parts = model, parts

    def _take(self, model: Any) -> None:
        """Make `model` the current one; raise TrainerError if its arrays have other names than the original's."""
        values = self._library.arrays(model)
        if odd := sorted(values.keys() ^ self._first.keys()):
            raise TrainerError(
                f"`fit` has returned other arrays than the model's: {odd[0]!r} is "
                + ("not among these" if odd[0] in values else "missing"),
                remedy="Return only the trained model, nested as it was given. `job.log` takes metrics. Nothing was "
                "sent.",
            )
        self.model, self.parts = model, [part._replace(value=values[part.name]) for part in self.parts]


def _classify_array(name: str, leaf: Any) -> Role:
    """Return the role of one of a model's arrays: trained weight, running statistic, or integer array.

    Running statistics are recognised by name. Raise ModelError if the value is not an array of numbers.
    """
    kind = as_array(leaf).dtype.kind if isinstance(leaf, Number) or hasattr(leaf, "dtype") else "O"
    if kind not in "biufc":
        what = f"a {type(leaf).__name__}" if kind == "O" else f"an array of {leaf.dtype}"
        where = "the model" if name == "weights" else repr(name)  # What is no container has that name.
        raise ModelError(
            f"the weights cannot be read: {where} is no array of numbers, but {what}",
            code="FL-MODEL-KIND",
            remedy="Pass a Keras model, a torch.nn.Module, a JAX pytree, or lists and dicts of arrays, such as "
            "[model.coef_, model.intercept_] of scikit-learn, or what `init` returns in Flax Linen; see "
            "`fabric-fl docs own-code`. "
            "To add a library, see `fabric-fl docs own-library`. "
            "Forests and boosted trees cannot be averaged: use the kind `trees` of `fabric-fl docs statistics`.",
        )
    if kind not in "fc":
        return Role.INTEGER
    return Role.STATISTIC if is_running_statistic(name) else Role.TRAINED
