"""Input and label shapes of a Keras model, and conversion of an organisation's examples to them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.examples import Examples, keras_shape
from fabric_fl.learning.datasets.lazy_array import rows_per_chunk
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.tff.runtime import tensorflow

Shape = tuple[int | None, ...]


@dataclass(frozen=True)
class Interface:
    """Shapes and types of one example's features and labels, without the batch axis.

    Attributes:
        classes: Number of classes; None for regression.
    """

    input_shape: Shape
    input_dtype: np.dtype[Any]
    label_shape: Shape
    label_dtype: np.dtype[Any]
    classes: int | None

    @classmethod
    def of(cls, keras_model: Any, loss: str) -> Interface:
        """Return the shapes and types of the features and labels that a Keras model takes with the named loss."""
        inputs, outputs = keras_model.inputs[0], keras_model.outputs[0]
        output_shape: Shape = tuple(outputs.shape[1:])
        sparse, crossentropy = loss.startswith("sparse_"), "crossentropy" in loss
        classes = 2 if loss.startswith("binary_") else output_shape[-1]
        return cls(
            input_shape=tuple(inputs.shape[1:]),
            input_dtype=np.dtype(getattr(inputs.dtype, "as_numpy_dtype", inputs.dtype)),  # a string in Keras 3
            label_shape=output_shape[:-1] if sparse else output_shape,
            label_dtype=np.dtype(np.int32 if sparse else np.float32),
            classes=classes if crossentropy else None,
        )

    @property
    def sparse(self) -> bool:
        """Whether labels are integer class indices, as the sparse cross-entropy losses take them."""
        return self.label_dtype.kind == "i"

    def spec(self, *, weighted: bool = False) -> Any:
        """Return the model's input spec for TFF: a `tf.TensorSpec` each for features, labels and any sample weights."""
        tf = tensorflow()
        return (
            tf.TensorSpec((None, *self.input_shape), self.input_dtype),
            tf.TensorSpec((None, *self.label_shape), self.label_dtype),
            *([tf.TensorSpec((None,), np.float32)] if weighted else []),
        )

    def prepare(self, examples: Examples) -> tuple[Array, ...]:
        """Return features and labels in the model's types and shapes, followed by the sample weights if any.

        Raises:
            DataError: The features or labels cannot be converted without changing their values.
        """
        examples.require_features(self.input_shape, as_keras=True)
        x = _cast_or_raise(np.asarray(examples.x), self.input_dtype, "features")
        x = x.reshape(len(x), *keras_shape(x.shape[1:], self.input_shape))
        labels = np.asarray(examples.y)
        shape = labels.shape[1:]
        if not _shape_matches(shape, self.label_shape):
            # Labels of the shapes `[n, 1]` and `[n]` are equivalent.
            if shape == (*self.label_shape, 1):
                labels = labels[..., 0]
            elif (*shape, 1) == self.label_shape:
                labels = labels[..., np.newaxis]
            else:
                message = (
                    f"each example has labels of the shape {list(shape)}, the model takes {list(self.label_shape)}"
                )
                raise DataError(message, code="FL-DATA-SHAPE")
        y = _cast_or_raise(labels, self.label_dtype, "labels")
        if self.classes is not None:
            highest = self.classes - 1 if self.sparse else 1
            low, high = y.min(), y.max()
            if low < 0 or high > highest:
                raise DataError(f"the labels run from {low} to {high}, not from 0 to {highest}", code="FL-DATA-LABELS")
        return (
            (x, y)
            if examples.weights is None
            else (x, y, _cast_or_raise(examples.weights, np.dtype(np.float32), "weights"))
        )


class Streamed:
    """Examples that are loaded, and converted to the model's types and shapes, only one batch at a time.

    Args:
        examples: The examples, which may be larger than memory.
        interface: The model's input and label shapes.

    Raises:
        DataError: Some examples do not have the shapes or values that the model takes.
    """

    def __init__(self, examples: Examples, interface: Interface) -> None:
        self._examples, self._interface = examples, interface
        size = rows_per_chunk(examples.x)
        for start in range(0, len(examples), size):
            interface.prepare(examples.take(slice(start, start + size)))

    def __len__(self) -> int:
        return len(self._examples)

    def read(self, places: npt.NDArray[np.int64] | slice) -> tuple[Array, ...]:
        """Load the examples at these indices, converted to the model's types and shapes."""
        return self._interface.prepare(self._examples.take(places))

    @property
    def features(self) -> StreamedFeatures:
        """An array-like view of the examples' features, which loads only the slices that are taken from it."""
        return StreamedFeatures(self)

    def labels(self) -> Array:
        """Return the labels of all streamed examples as one array in memory, in the model's type and shape."""
        size = rows_per_chunk(self._examples.x)
        return np.concatenate([self.read(slice(start, start + size))[1] for start in range(0, len(self), size)])


class StreamedFeatures:
    """An array-like view of examples' features, which loads and converts only the slices that are taken from it."""

    def __init__(self, streamed: Streamed) -> None:
        self._streamed = streamed

    def __len__(self) -> int:
        return len(self._streamed)

    def __getitem__(self, chosen: slice) -> Array:
        return self._streamed.read(chosen)[0]


def mask_of(outputs: Any) -> Any:
    """Return the Keras mask of a sequence model's outputs, `[n, steps]`, False for padding; None without one."""
    return getattr(outputs, "_keras_mask", None)


def _shape_matches(shape: tuple[int, ...], wanted: Shape) -> bool:
    return len(shape) == len(wanted) and all(w in (None, s) for s, w in zip(shape, wanted, strict=True))


def _cast_or_raise(values: Array, dtype: np.dtype[Any], name: str) -> npt.NDArray[Any]:
    with np.errstate(over="ignore", invalid="ignore"):
        cast = values.astype(dtype, copy=False)
    if dtype.kind == "f" and not np.isfinite(cast).all():
        raise DataError(f"the {name} hold values beyond float32", code="FL-DATA-NOT-FINITE")
    if dtype.kind == "i" and np.any(cast != values):
        raise DataError(f"the {name} hold fractions, the model takes whole numbers", code="FL-DATA-LABELS")
    return cast
