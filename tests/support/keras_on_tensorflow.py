"""Keras 3 on TensorFlow, with `tf.data`. `tensorflow_keras_cases.py` runs this file."""

import os

import pytest
from first_keras import FAR, FirstKerasChecks, X, step_counter, train_drawn_model
from keras_programs import KerasProgramChecks, TensorFlowChecks, compiled
from network_in_memory import NAMES, network_in_memory
from own_keras import OwnKerasChecks
from own_tasks import OwnTask


@pytest.fixture
def keras():
    os.environ["KERAS_BACKEND"] = "tensorflow"
    import keras

    assert (keras.backend.backend(), keras.__version__[0]) == ("tensorflow", "3")
    return keras


class TestKeras3(OwnKerasChecks, FirstKerasChecks, KerasProgramChecks, TensorFlowChecks):
    pass


@pytest.mark.parametrize("seed", [3, 6, 9])
def test_a_drawn_model_comes_close_to_plain_fedavg_or_its_user_is_told_why_not(keras, seed, tmp_path, caplog):
    train_drawn_model(keras, seed, tmp_path, caplog)


def test_a_described_model_trains_on_a_data_set_that_shuffles(keras, tmp_path):
    import tensorflow as tf

    data = dict.fromkeys(NAMES, tf.data.Dataset.from_tensor_slices(FAR).shuffle(40).batch(10))
    with network_in_memory(tmp_path, []) as network:
        task = network["North"].create_task(
            "t", step_counter(keras, keras.optimizers.SGD(0.5)), rounds=2, batch_size=10
        )
        result = network.train("t", data, holdout=data)

    assert task.model.kind == "keras"
    assert [row["loss"] for row in result.history] == pytest.approx([48, 46])


def test_adapted_bins_are_kept_in_the_result(keras, tmp_path):
    bins = keras.layers.Discretization(num_bins=3)
    bins.adapt(X)
    model = compiled(keras, bins, keras.layers.Dense(1))
    task = OwnTask(tmp_path, model)

    result = task.trainer((X, X[:, 0]), model=model).module(task.training, task.initial)

    assert result is not model
    assert keras.ops.all(result(X) == model(X))
