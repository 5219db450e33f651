"""Padded channels and earlier pooling change a convolutional model's speed, but not what it computes."""

import numpy as np
import pytest
from tff_tasks import task_of

from fabric_fl.learning import TFFTrainer, describe_keras_model
from fabric_fl.learning.tff.convolutions import with_faster_convolutions
from fabric_fl.learning.tff.runtime import tensorflow, trace_function

tf = tensorflow()
layers = tf.keras.layers
Conv = layers.Conv2D
IMAGES = np.random.default_rng(0).normal(size=(9, 14, 14, 3)).astype("f4")
LABELS = np.arange(9) % 3
LOSS = "sparse_categorical_crossentropy"


def network(*hidden):
    tf.keras.utils.set_random_seed(0)
    model = tf.keras.Sequential(
        [layers.InputLayer(IMAGES.shape[1:]), *hidden, layers.Flatten(), layers.Dense(3, "softmax")]
    )
    generator = np.random.default_rng(1)
    model.set_weights([generator.normal(0, 0.1, array.shape) for array in model.get_weights()])  # Biases start at 0.
    return model


def outputs_and_gradients(model, call):
    with tf.GradientTape() as tape:
        outputs = call(tf.constant(IMAGES), training=True)
        loss = tf.reduce_mean(tf.keras.losses.get(LOSS)(LABELS, outputs)) + sum(model.losses)
    return [outputs, *tape.gradient(loss, model.trainable_weights)]


@pytest.fixture
def widths(monkeypatch):
    """The number of output channels of each convolution that is traced or run."""
    seen, convolve = [], Conv.convolution_op

    def noting(layer, inputs, kernel):
        seen.append(kernel.shape[-1])
        return convolve(layer, inputs, kernel)

    monkeypatch.setattr(Conv, "convolution_op", noting)
    return seen


@pytest.mark.parametrize(
    ("hidden", "expected"),
    [
        (lambda: [Conv(6, 3, activation="relu"), layers.MaxPool2D(), Conv(6, 3)], [8, 6]),
        (lambda: [Conv(5, 3, activation="sigmoid"), layers.AvgPool2D(), Conv(4, 3, activation="softmax")], [8, 4]),
        (lambda: [Conv(7, 3, 2, "same", use_bias=False), Conv(14, 1), Conv(3, 2, dilation_rate=2)], [8, 16, 3]),
        (lambda: [Conv(6, 3, activation="tanh", kernel_regularizer="l2"), Conv(2, 3, trainable=False)], [8, 2]),
        (lambda: [Conv(6, 3), Conv(6, 3), layers.LayerNormalization(), Conv(6, 3), Conv(2, 1)], [8, 6, 8, 2]),
    ],
    ids=["lenet", "sigmoid", "chain", "regularised", "twice"],
)
def test_outputs_and_gradients_are_those_of_keras(hidden, expected, widths):
    model = network(*hidden())
    widths.clear()

    padded = trace_function(lambda: outputs_and_gradients(model, with_faster_convolutions(model)))()

    assert widths == expected
    for ours, theirs in zip(padded, outputs_and_gradients(model, model), strict=True):
        np.testing.assert_allclose(ours, theirs, rtol=1e-4, atol=1e-6)


@pytest.mark.parametrize(
    ("hidden", "expected"),
    [
        (lambda: [Conv(8, 3, activation="relu"), layers.MaxPool2D(), Conv(4, 3), layers.MaxPool2D()], [6, 2]),
        (
            lambda: [Conv(6, 3, activation="tanh"), layers.MaxPool2D(3, 2, "same"), layers.MaxPool2D(), Conv(2, 1)],
            [6, 3],
        ),
        (lambda: [Conv(6, 3), Conv(4, 3, activation="sigmoid"), layers.MaxPool2D((2, 1))], [12, 5]),
        (lambda: [Conv(6, 3), Conv(4, 3, activation="swish"), layers.MaxPool2D()], [12, 10]),
    ],
    ids=["twice", "overlapping", "after padding", "not monotonic"],
)
def test_max_pooling_comes_before_a_bias_and_a_monotonic_activation(hidden, expected):
    model = network(*hidden())

    faster = trace_function(lambda: outputs_and_gradients(model, with_faster_convolutions(model)))

    with_bias = [step.outputs[0].shape for step in faster.graph.get_operations() if step.type == "BiasAdd"]
    assert [shape[1] for shape in with_bias if len(shape) == 4] == expected  # the heights of the images
    for ours, theirs in zip(faster(), outputs_and_gradients(model, model), strict=True):
        np.testing.assert_allclose(ours, theirs, rtol=1e-4, atol=1e-6)


@pytest.mark.parametrize(
    "hidden",
    [
        lambda: [Conv(8, 3), Conv(4, 3), Conv(6, 3)],
        lambda: [Conv(8, 3, activation="relu"), layers.AvgPool2D(), Conv(8, 3), layers.MaxPool2D(strides=1)],
        lambda: [Conv(6, 3, activation="softmax"), Conv(2, 3)],
        lambda: [Conv(6, 3, activation=layers.PReLU()), Conv(2, 3)],
        lambda: [Conv(6, 3), layers.Dropout(0.5), Conv(2, 3)],
        lambda: [Conv(6, 3), Conv(4, 3, groups=2)],
        lambda: [Conv(6, 3), layers.Conv2DTranspose(2, 3)],
        lambda: [Conv(6, 3, activity_regularizer="l2"), Conv(2, 3)],
        lambda: [Conv(6, 3, dtype="mixed_float16"), Conv(2, 3)],
        lambda: [Conv(6, 3), layers.MaxPool2D(data_format="channels_first"), Conv(2, 1)],
    ],
    ids=[
        "no gain",
        "pooling",
        "softmax",
        "layer",
        "dropout",
        "groups",
        "transposed",
        "activity",
        "16 bits",
        "channels",
    ],
)
def test_other_models_are_called_as_they_are(hidden):
    model = network(*hidden())

    assert with_faster_convolutions(model) is model


def test_an_update_equals_a_step_of_keras(widths):
    model = network(Conv(6, 3, activation="relu"), layers.MaxPool2D(), Conv(16, 3, activation="relu"))
    described = describe_keras_model(model, LOSS)
    task = task_of(described, learning_rate="0.5", epochs=1, batch_size=len(IMAGES))

    result = TFFTrainer((IMAGES, LABELS), path="in-process").train(task, described.initial, 0)

    assert widths[-2:] == [8, 16]
    for change, gradient in zip(result.delta.arrays(), outputs_and_gradients(model, model)[1:], strict=True):
        np.testing.assert_allclose(change, 0.5 * gradient, rtol=1e-4, atol=1e-6)
