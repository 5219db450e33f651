"""DP-SGD with Keras models: per-example gradient clipping, and fresh noise in every run."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

import numpy as np
import pytest
from tff_tasks import FEATURES, data, keras_model, task_of

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.learning import ModelError, NumpyTrainer, TFFTrainer, describe_keras_model, describe_mlp
from fabric_fl.learning.tff.dp_sgd import DPSGDRunner, kernel_layers
from fabric_fl.learning.tff.io_spec import Interface
from fabric_fl.learning.tff.runtime import libraries
from fl_chaincode.records import PrivacySpec

SILENT = PrivacySpec(batches=1, clip="0.3", noise="0.000000000001")  # what nobody could see


def test_without_noise_a_keras_model_and_numpy_take_the_same_steps() -> None:
    described = describe_keras_model(keras_model(), "binary_crossentropy")
    task = task_of(described, learning_rate="0.5", epochs=3, privacy=SILENT)
    result = TFFTrainer(data()).train(task, described.initial, 1)
    network = describe_mlp([FEATURES, 5, 1])
    tensors = zip(network.initial.tensors.names, described.initial.tensors.arrays(), strict=True)
    named = Tensors(dict(tensors))
    same = dataclasses.replace(task, kind="numpy-mlp", architecture=network.architecture)
    expected = NumpyTrainer(data()).train(same, ModelBlob(named), 1)
    assert np.abs(expected.delta.flat()).max() > 0.05
    assert np.allclose(result.delta.flat(), expected.delta.flat(), rtol=0, atol=1e-6)


def private_work(*layers, loss="binary_crossentropy", clip="0.3", **options):
    model = keras_model(*layers, **options)
    described = describe_keras_model(model, loss)
    task = task_of(described, privacy=PrivacySpec(batches=1, clip=clip, noise="1"))
    return DPSGDRunner(task, model, Interface.of(model, loss), weighted=True)


def dense() -> list:
    layers = libraries().tf.keras.layers
    frozen = layers.Dense(7, "relu", trainable=False)
    return [layers.Dense(9, "tanh", use_bias=False), frozen, layers.Dropout(0.5), layers.Dense(4), layers.ReLU()]


def in_a_row() -> list:
    layers = libraries().tf.keras.layers
    convolutions = [layers.Conv1D(5, 3, 2, "same", activation="elu"), layers.Conv1D(3, 2, use_bias=False)]
    return [layers.Reshape((FEATURES, 1)), layers.Dense(2), *convolutions, layers.Flatten()]


def in_a_plane() -> list:
    layers = libraries().tf.keras.layers
    convolution = layers.Conv2D(4, (2, 1), padding="same", dilation_rate=(1, 2), activation="relu")
    return [layers.Reshape((2, 3, 1)), convolution, layers.Conv2D(2, 2), layers.GlobalAveragePooling2D()]


@pytest.mark.parametrize("hidden", [dense, in_a_row, in_a_plane])
def test_batched_clipping_equals_the_sum_of_per_example_clipped_gradients(hidden: Callable[[], list]) -> None:
    work = private_work(*hidden(), loss="sparse_categorical_crossentropy", outputs=3, activation="softmax")
    x, y = data(classes=3)
    x[5] = np.nan  # which counts for nothing, and spoils no sum
    weights = np.random.default_rng(2).uniform(0, 3, len(x))
    drawn = [np.arange(10), np.arange(11, len(x))]
    initial = [variable.numpy().astype(np.float64) for variable in work._update.trained]
    examples = [libraries().tf.constant(part) for part in (x, y.astype(np.int32), weights.astype(np.float32))]
    quickly = work.clipped_gradients(examples, initial, drawn)
    assert work._kernels
    work._kernels = []
    del work._compiled
    slowly = work.clipped_gradients(examples, initial, drawn)
    assert np.sqrt(sum((part**2).sum() for part in slowly)) > 0.5
    for quick, slow in zip(quickly, slowly, strict=True):
        assert np.allclose(quick, slow, rtol=0, atol=1e-5)


def test_only_models_that_keep_records_apart_are_computed_as_a_batch() -> None:
    layers = libraries().tf.keras.layers
    assert len(kernel_layers(keras_model())) == 2
    mixed = layers.UnitNormalization(axis=0)
    regularised = layers.Dense(3, kernel_regularizer="l2")
    grouped = (layers.Reshape((FEATURES // 2, 2)), layers.Conv1D(4, 2, groups=2), layers.Flatten())
    embedded = (layers.Embedding(9, 2), layers.Flatten())
    for hidden in ((mixed,), (regularised,), (layers.LayerNormalization(),), grouped, embedded):
        assert kernel_layers(keras_model(*hidden)) == []
    start, shared = layers.Input((FEATURES,)), layers.Dense(FEATURES)
    assert kernel_layers(libraries().tf.keras.Model(start, shared(shared(start)))) == []


def test_noise_is_fresh_and_has_the_expected_deviation() -> None:
    described = describe_keras_model(keras_model(), "binary_crossentropy")
    spec = PrivacySpec(batches=2, clip="1", noise="3")
    task = task_of(described, learning_rate="0.5", epochs=1, privacy=spec)
    trainer = TFFTrainer(data())
    deltas = np.array([trainer.train(task, described.initial, 1).delta.flat() for _ in range(60)])
    # two steps with the rate 0.5, each with noise 3 on a sum that is divided by the 20 records that it has on average
    assert abs(deltas.std(axis=0).mean() / (np.sqrt(2) * 0.5 * 3 / 20) - 1) < 0.1


def test_convolutions_learn_and_layers_that_would_mix_records_act_as_in_predictions() -> None:
    layers = libraries().tf.keras.layers
    fixed = layers.BatchNormalization(trainable=False, name="fixed")
    convolution = (layers.Reshape((FEATURES, 1)), layers.Conv1D(3, 2), fixed, layers.Dropout(0.5), layers.Flatten())
    described = describe_keras_model(keras_model(*convolution), "binary_crossentropy")
    task = task_of(described, learning_rate="0.5", privacy=SILENT)
    trainer = TFFTrainer(data())
    first, second = (trainer.train(task, described.initial, seed).delta for seed in (1, 2))
    assert np.allclose(first.flat(), second.flat(), atol=1e-9), "nothing is drawn but records and noise"
    moved = {name for name, array in first.items() if np.abs(array).max() > 1e-6}
    assert moved == {name for name in first.names if "fixed" not in name}


def test_other_optimizers_are_refused_before_joining() -> None:
    described = describe_keras_model(keras_model(), "binary_crossentropy")
    with pytest.raises(ModelError, match="FL-MODEL-OPTION"):
        TFFTrainer(data()).check(task_of(described, optimizer="adam", privacy=SILENT), described.initial)
