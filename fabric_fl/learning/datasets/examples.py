"""`Examples`: an organisation's features, labels and sample weights as validated arrays."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array, array_of
from fabric_fl.learning.datasets.holdout import HoldoutFraction
from fabric_fl.learning.datasets.lazy_array import LazyRows, chunks_of, is_lazy_array, read_size, rows_per_chunk
from fabric_fl.learning.errors import DataError
from fl_device.network import batches_of


class LoadedBatches(NamedTuple):
    """Several batches in memory: their concatenated examples, and each batch's indices into them."""

    x: Array
    y: Array
    weights: Array | None
    batches: list[npt.NDArray[np.int64]]


@dataclass(frozen=True)
class Examples:
    """An organisation's features, labels and any sample weights, as arrays that were checked to hold finite numbers.

    Attributes:
        x: Features `[n, …]`: an array, or `LazyRows`, which are read when they are asked for.
        y: Labels `[n, …]`, also an array or `LazyRows`.
        weights: How much each example counts in training `[n]`; None where all count the same.
    """

    x: Any
    y: Any
    weights: Array | None = None

    def __post_init__(self) -> None:
        given = {"features": self.x, "labels": self.y, "weights": self.weights}
        for name, values in given.items():
            if values is None:
                continue
            if values.ndim == 0 or values.dtype.kind not in "fiub":
                raise DataError(f"the {name} are {values.dtype} values, not an array of numbers", code="FL-DATA-TYPE")
            if values.dtype.kind == "f" and (bad := sum(map(_count_non_finite_rows, chunks_of(values)))):
                raise DataError(f"the {name} of {bad} examples hold NaN or infinity", code="FL-DATA-NOT-FINITE")
        if len(self.x) != len(self.y):
            message = f"there are {len(self.x)} examples with features and {len(self.y)} with labels"
            raise DataError(message, code="FL-DATA-SHAPE")
        if not len(self.x):
            raise DataError("there are no examples", code="FL-DATA-EMPTY")
        if self.weights is not None and self.weights.shape != (len(self.x),):
            message = f"there are {len(self.x)} examples, and weights of the shape {list(self.weights.shape)}"
            raise DataError(message, code="FL-DATA-SHAPE")
        if self.weights is not None and (self.weights.min() < 0 or not self.weights.any()):
            raise DataError("the weights are negative, or all 0", code="FL-DATA-WEIGHTS")

    def __len__(self) -> int:
        return len(self.x)

    @classmethod
    def of(cls, data: Any) -> Examples:
        """Return examples from `(features, labels)` or `(features, labels, weights)`.

        Arrays that are read on demand, such as HDF5 data sets, are not loaded into memory.

        Raises:
            DataError: The data have neither of these forms, are empty, or hold NaN or infinity.
        """
        if isinstance(data, Examples):
            return data
        if not isinstance(data, tuple | list) or len(data) not in (2, 3):
            message = "expected a pair (features, labels) of arrays, or with weights as (features, labels, weights)"
            raise DataError(
                f"{message}, and not as a {type(data).__name__}",
                code="FL-DATA-TYPE",
                remedy="For data larger than the memory, give a packed folder or data sets of HDF5 instead of the "
                "arrays: `fabric-fl docs data` shows how. Keras models also take a tf.data.Dataset, and with "
                "`model=model` all that Keras's `fit` takes.",
            )
        try:
            return cls(
                *(
                    _array_or_rows(part, what)
                    for part, what in zip(data, ("features", "labels", "weights"), strict=False)
                )
            )
        except ValueError as error:  # rows of different lengths
            raise DataError(f"the data are not arrays of numbers: {error}", code="FL-DATA-TYPE") from error

    @classmethod
    def held_out(cls, data: Any) -> Examples:
        """Return `(features, labels)` as held-out examples, which may not have sample weights.

        All held-out examples count equally, because organisations compare what they measure.

        Raises:
            DataError: The data are rejected by `Examples.of`, or have sample weights.
        """
        examples = cls.of(data)
        if examples.weights is not None:
            raise DataError("a holdout cannot have weights", code="FL-DATA-WEIGHTS")
        return examples

    def weighted(self, classes: Mapping[int, float]) -> Examples:
        """Return the examples with each sample weight multiplied by its class weight; 1 for classes not in `classes`.

        Labels are class indices, or one-hot.
        """
        weights = np.concatenate([class_weights(part, classes) for part in chunks_of(self.y)])
        return replace(self, weights=weights if self.weights is None else weights * self.weights)

    def require_features(self, shape: tuple[int | None, ...], *, as_keras: bool = False) -> None:
        """Raise DataError unless each example's features have the model's input `shape`, where None allows any length.

        With `as_keras`, a last axis of length 1 may be missing or surplus.

        Raises:
            DataError: The shapes differ (FL-DATA-SHAPE).
        """
        given = self.x.shape[1:]
        taken = keras_shape(given, shape) if as_keras else given
        if len(taken) != len(shape) or any(want not in (None, have) for want, have in zip(shape, taken, strict=True)):
            message = f"each example has features of the shape {list(given)}, the model takes {_format_shape(shape)}"
            raise DataError(message, code="FL-DATA-SHAPE")

    def require_classes(self, classes: int) -> None:
        """Raise DataError unless each example has exactly one label, an integer from 0 to `classes` - 1.

        Raises:
            DataError: A label is not such an integer, or an example has several.
        """
        each = int(np.prod(self.y.shape[1:], dtype=np.int64))
        if each != 1:
            raise DataError(f"an example has {each} labels, the loss takes one class", code="FL-DATA-SHAPE")
        labels = np.asarray(self.y)
        low, high = labels.min(), labels.max()
        if low < 0 or high >= classes or np.any(labels != np.rint(labels)):
            message = f"the labels run from {low} to {high}, the model has {classes} classes"
            raise DataError(message, code="FL-DATA-LABELS")

    def batches(self, size: int, seed: int, epochs: int) -> list[npt.NDArray[np.int64]]:
        """Return the example indices of each shuffled training batch, for all epochs."""
        return batches_of(len(self), size, seed, epochs)

    def read(self, batches: Iterable[npt.NDArray[np.int64]]) -> Iterator[LoadedBatches]:
        """Load the examples of the given batches of indices, and yield them a few megabytes at a time."""
        size, some, count = read_size(self.x), list[npt.NDArray[np.int64]](), 0
        for batch in batches:
            if some and count + len(batch) > size:
                yield self._load_batches(some)
                some, count = [], 0
            some.append(batch)
            count += len(batch)
        if some:
            yield self._load_batches(some)

    def take(self, places: npt.NDArray[np.int64] | slice) -> Examples:
        """Return the examples at the given indices or slice, loaded into memory."""
        return Examples(self.x[places], self.y[places], None if self.weights is None else self.weights[places])

    def only(self, chosen: npt.NDArray[np.bool_]) -> Examples:
        """Return the examples that a boolean mask selects, without loading lazy arrays."""
        places = np.flatnonzero(chosen)
        x, y = (part.take(places) if isinstance(part, LazyRows) else part[places] for part in (self.x, self.y))
        return Examples(x, y, None if self.weights is None else self.weights[places])

    def split(self, share: HoldoutFraction) -> tuple[Examples | None, Examples | None]:
        """Split the examples into (training data, held-out data without sample weights); an empty part is None."""
        is_held_out = share.holdout_mask(self.parts())
        if not is_held_out.any():
            return self, None
        return None if is_held_out.all() else self.only(~is_held_out), replace(self, weights=None).only(is_held_out)

    def parts(self) -> Iterator[tuple[Array, Array]]:
        """Yield all examples in order, as chunks of (features, labels) that fit into memory."""
        size = rows_per_chunk(self.x)
        for start in range(0, len(self), size):
            yield self.x[start : start + size], self.y[start : start + size]

    def _load_batches(self, batches: list[npt.NDArray[np.int64]]) -> LoadedBatches:
        """Load several batches of examples into memory with one read, and return each batch's indices into them."""
        places = np.concatenate(batches)
        ends = list(accumulate(map(len, batches), initial=0))
        return LoadedBatches(
            self.x[places],
            self.y[places],
            None if self.weights is None else self.weights[places],
            [np.arange(start, end) for start, end in pairwise(ends)],
        )


def _array_or_rows(values: Any, what: str) -> Any:
    """Return a numeric array, or `LazyRows` for a lazy array with more than one number per row."""
    if hasattr(values, "toarray"):
        raise DataError(f"the {what} are a sparse matrix", code="FL-DATA-TYPE", remedy="Convert it with `.toarray()`.")
    if not is_lazy_array(values):
        return array_of(values, what)
    rows = LazyRows(values)
    return rows if np.prod(rows.shape[1:], dtype=np.int64) > 1 else np.asarray(rows)


def _count_non_finite_rows(part: Array) -> int:
    finite = np.isfinite(part)
    return 0 if finite.all() else int(np.count_nonzero(~finite.reshape(len(part), -1).all(axis=1)))


def checked_class_weight(given: Any) -> dict[int, float] | None:
    """Validate the option `class_weight`, and return it as weights by integer class number; None if it is empty.

    Raises:
        DataError: `class_weight` is not a mapping of class numbers to weights of 0 or more.
    """
    remedy = "Give each class's number a weight of 0 or more, as in class_weight={0: 1, 1: 5}."
    if given is not None and not isinstance(given, Mapping):
        raise DataError(f"class_weight is {given!r}, not a dict", code="FL-DATA-WEIGHTS", remedy=remedy)
    weights = {}
    for key, value in (given or {}).items():
        try:
            number, weight = float(key), float(value)
        except (TypeError, ValueError):
            number = weight = np.nan
        if not (number.is_integer() and number >= 0 and 0 <= weight < np.inf):
            raise DataError(f"class_weight has {key!r}: {value!r}", code="FL-DATA-WEIGHTS", remedy=remedy)
        weights[int(number)] = weight
    return weights or None


def require_weighted_classes(class_weight: Mapping[int, float] | None, loss: str, outputs: int | None) -> None:
    """Raise DataError if `class_weight` names a class number that the model's outputs do not have.

    Raises:
        DataError: `class_weight` names such a class (FL-DATA-WEIGHTS).
    """
    if class_weight and outputs and "crossentropy" in loss and max(class_weight) >= (classes := max(2, outputs)):
        raise DataError(
            f"class_weight names the class {max(class_weight)}, and the model's classes are 0 to {classes - 1}",
            code="FL-DATA-WEIGHTS",
            remedy="Number the classes from 0, as the labels do.",
        )


def class_weights(labels: Array, classes: Mapping[int, float]) -> Array:
    """Return each example's class weight, given class indices or one-hot labels; 1 for classes not in `classes`."""
    rows = labels.reshape(len(labels), -1)
    numbers = rows[:, 0] if rows.shape[1] == 1 else rows.argmax(axis=1)
    weights = np.ones(len(labels))
    for number, weight in classes.items():
        weights[numbers == number] = weight
    return weights


def require_max_examples(count: int, max_examples: int) -> None:
    """Raise DataError if there are more training examples than the task's `max_examples` allows.

    Raises:
        DataError: There are too many examples.
    """
    if count > max_examples:
        message = f"there are {count} examples, the task allows {max_examples}"
        raise DataError(message, code="FL-DATA-TOO-MANY")


def keras_shape(given: tuple[int, ...], wanted: tuple[int | None, ...]) -> tuple[int, ...]:
    """Return an example's shape as Keras gives it to a model's input: it adds or drops a last axis of length 1."""
    if len(given) == len(wanted) - 1 and wanted[-1] == 1:
        return (*given, 1)
    return given[:-1] if len(given) == len(wanted) + 1 and given[-1] == 1 else given


def _format_shape(shape: tuple[int | None, ...]) -> str:
    """Return an array shape as text for error messages, such as `[any, 28, 28]`; None is written as `any`."""
    return "[" + ", ".join("any" if length is None else str(length) for length in shape) + "]"
