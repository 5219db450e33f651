"""Speed up a Keras model's convolutions. Its variables, and its results for finite weights, stay the same.

- Channels are padded with zeros to a multiple of eight. With AVX2, a vector register holds eight floats. If the last
  vector of a pixel's channels is partly empty, oneDNN uses masked instructions, which are slow on some processors. The
  next convolution gives the added channels the weight zero.
- Max pooling is done before the bias and the activation, which then have fewer numbers to work on. Neither of them
  changes which pixel of a channel is the largest.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from math import prod
from typing import Any

from fabric_fl.learning.tff.runtime import tensorflow

_VECTOR = 8
_MOST_ADDED = 3  # Adding more channels costs more than it saves.
_MONOTONIC = ("linear", "relu", "sigmoid", "tanh")  # These activations do not mix channels, and never decrease.


def with_faster_convolutions(model: Any) -> Callable[..., Any]:
    """Return a function that computes `model(x, training=…)`; the model itself if it cannot be made faster.

    Only the `Conv2D` layers of a `Sequential` model are changed. Channels are padded between two of them that have only
    pooling between them. The model must be built from a task's architecture, in which no layer occurs twice.
    """
    if type(model) is not tensorflow().keras.Sequential or any(layer.activity_regularizer for layer in model.layers):
        return model  # type: ignore[no-any-return]
    steps, remaining, surplus = [], list(model.layers), 0  # `surplus`: the last convolution's added channels
    while remaining:
        step = layer = remaining.pop(0)
        if _is_plain_convolution(layer):
            is_monotonic = layer.activation in map(tensorflow().keras.activations.get, _MONOTONIC)
            added = _channels_to_add(layer, remaining) if is_monotonic else 0
            pooling = remaining.pop(0) if is_monotonic and remaining and _is_strided_max_pooling(remaining[0]) else None
            if surplus or added or pooling is not None:
                step, surplus = partial(_convolve, layer, pooling, surplus, added), added
        steps.append(step)

    def call(x: Any, *, training: bool) -> Any:
        for step in steps:
            x = step(x, training=training)
        return x

    return model if steps == model.layers else call


def _channels_to_add(layer: Any, following: Sequence[Any]) -> int:
    count: int = -layer.filters % _VECTOR
    consumer = next((each for each in following if not _is_pooling(each)), None)
    return count if count <= _MOST_ADDED and _is_plain_convolution(consumer) else 0


def _is_strided_max_pooling(layer: Any) -> bool:
    return type(layer) is tensorflow().keras.layers.MaxPooling2D and _is_pooling(layer) and prod(layer.strides) > 1


def _is_plain_convolution(layer: Any) -> bool:
    return type(layer) is tensorflow().keras.layers.Conv2D and layer.groups == 1 and _is_float32_channels_last(layer)


def _is_pooling(layer: Any) -> bool:
    kinds = tensorflow().keras.layers
    return type(layer) in (kinds.MaxPooling2D, kinds.AveragePooling2D) and _is_float32_channels_last(layer)


def _is_float32_channels_last(layer: Any) -> bool:
    return bool(layer.data_format == "channels_last" and layer.dtype_policy.name == "float32")


def _convolve(layer: Any, pooling: Any, inputs: int, outputs: int, x: Any, *, training: bool) -> Any:
    """Apply a `Conv2D` layer and its pooling layer, if any, with these numbers of added input and output channels."""
    tf = tensorflow()
    kernel = _padded(_padded(layer.kernel, -2, inputs), -1, outputs)
    y = layer.convolution_op(tf.cast(x, tf.float32), kernel)
    if pooling is not None:
        y = pooling(y, training=training)
    return layer.activation(tf.nn.bias_add(y, _padded(layer.bias, -1, outputs)) if layer.use_bias else y)


def _padded(weight: Any, axis: int, count: int) -> Any:
    tf, shape = tensorflow(), list(weight.shape)
    shape[axis] = count
    # With `tf.pad`, TensorFlow 2.14 would take the kernel's padding for the image's, and abort the process.
    return tf.concat([weight, tf.zeros(shape)], axis % len(shape)) if count else weight
