"""Speed up a Keras model's convolutions by padding their channels with zeros to a multiple of eight.

With AVX2, a vector register holds eight floats. If the last vector of a pixel's channels is partly empty, oneDNN uses
masked instructions, which are slow on some processors. The next convolution gives the added channels the weight zero,
so the model computes the same function, and its variables are unchanged.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from fabric_fl.learning.tff.runtime import tensorflow

_VECTOR = 8
_MOST_ADDED = 3  # Adding more channels costs more than it saves.
_ELEMENTWISE = ("linear", "relu", "sigmoid", "tanh")  # Unlike softmax, these activations do not mix channels.


def with_padded_channels(model: Any) -> Callable[..., Any]:
    """Return a function that computes `model(x, training=…)`; the model itself if padding would not help it.

    Channels are padded in a `Sequential` model, between two `Conv2D` layers that have only pooling between them. The
    model must be built from a task's architecture, in which no layer occurs twice.
    """
    if type(model) is not tensorflow().keras.Sequential or any(layer.activity_regularizer for layer in model.layers):
        return model  # type: ignore[no-any-return]
    layers = model.layers
    added = [_channels_to_add(layer, layers[place + 1 :]) for place, layer in enumerate(layers)]

    def call(x: Any, *, training: bool) -> Any:
        surplus = 0  # the added channels of `x`
        for layer, count in zip(layers, added, strict=True):
            if (surplus or count) and _is_plain_convolution(layer):
                x, surplus = _convolve(layer, x, surplus, count), count
            else:
                x = layer(x, training=training)
        return x

    return call if any(added) else model


def _channels_to_add(layer: Any, following: Sequence[Any]) -> int:
    if not _is_plain_convolution(layer) or layer.activation not in map(
        tensorflow().keras.activations.get, _ELEMENTWISE
    ):
        return 0
    count: int = -layer.filters % _VECTOR
    consumer = next((each for each in following if not _is_pooling(each)), None)
    return count if count <= _MOST_ADDED and _is_plain_convolution(consumer) else 0


def _is_plain_convolution(layer: Any) -> bool:
    return type(layer) is tensorflow().keras.layers.Conv2D and layer.groups == 1 and _is_float32_channels_last(layer)


def _is_pooling(layer: Any) -> bool:
    kinds = tensorflow().keras.layers
    return type(layer) in (kinds.MaxPooling2D, kinds.AveragePooling2D) and _is_float32_channels_last(layer)


def _is_float32_channels_last(layer: Any) -> bool:
    return bool(layer.data_format == "channels_last" and layer.dtype_policy.name == "float32")


def _convolve(layer: Any, x: Any, inputs: int, outputs: int) -> Any:
    """Apply a `Conv2D` layer, with these numbers of added input and output channels."""
    tf = tensorflow()
    kernel = _padded(_padded(layer.kernel, -2, inputs), -1, outputs)
    y = layer.convolution_op(tf.cast(x, tf.float32), kernel)
    return layer.activation(tf.nn.bias_add(y, _padded(layer.bias, -1, outputs)) if layer.use_bias else y)


def _padded(weight: Any, axis: int, count: int) -> Any:
    tf, shape = tensorflow(), list(weight.shape)
    shape[axis] = count
    # With `tf.pad`, TensorFlow 2.14 would take the kernel's padding for the image's, and abort the process.
    return tf.concat([weight, tf.zeros(shape)], axis % len(shape)) if count else weight
