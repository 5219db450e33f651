"""Ctrl-C ends built-in training in the middle of its round. tests/libraries has PyTorch and Keras 3."""

import itertools

import pytest
from interrupts import DATA, LONG, check_ctrl_c, ctrl_c_when, is_running, require_nothing_kept
from network_in_memory import temporary_network

import fabric_fl as fl
from fabric_fl.learning import describe_mlp
from fabric_fl.learning.tff.runtime import tensorflow

MLP = describe_mlp([8, 200, 200, 1], "mean_squared_error")

pytestmark = pytest.mark.filterwarnings("ignore")  # TensorFlow's own


def keras_model():
    keras = tensorflow().keras
    return keras.Sequential([keras.Input((8,)), *(keras.layers.Dense(units) for units in (1000, 1000, 1))])


@pytest.mark.parametrize("has_noise", [False, True])
def test_numpy_ends_its_round(has_noise):
    check_ctrl_c(MLP, "train_dp_sgd" if has_noise else "_train_with_sgd", has_noise=has_noise)


@pytest.mark.tff
@pytest.mark.parametrize("has_noise", [False, True])
def test_tensorflow_federated_ends_its_round(has_noise):
    check_ctrl_c(keras_model(), "train_dp_sgd" if has_noise else "_run_in", has_noise=has_noise, loss="mse")


@pytest.mark.tff
def test_a_compiled_model_ends_its_own_fit():
    model = keras_model()
    model.compile("adam", "mse")

    check_ctrl_c(fl.weights_of(model), "fit", options={"model": model})


@pytest.mark.tff
def test_a_job_in_the_main_thread_is_interrupted_and_then_finishes():
    with temporary_network(["North"]) as network:
        me = network["North"]
        me.create_task("long", keras_model(), loss="mse", rounds=1, training=LONG | {"epochs": 100})
        with ctrl_c_when(lambda: is_running("_run_in")):
            me.train("long", DATA)

        require_nothing_kept(me)
        assert me.train("long", tuple(part[:2] for part in DATA)).number == 1


def test_a_worker_process_ends_its_round_and_takes_the_next_call():
    with fl.local_network(["North"], processes=1) as network:
        network["North"].create_task("short", MLP, rounds=1)
        network.train("short", {"North": DATA})
        network["North"].create_task("long", MLP, rounds=1, training=LONG)
        polls = itertools.count()  # The worker has started, so it is training after a second.
        with ctrl_c_when(lambda: is_running("train_and_validate") and is_running("_has_message") and next(polls) > 20):
            network.train("long", {"North": DATA})

        require_nothing_kept(network["North"])
        assert network.train("long", {"North": tuple(part[:2] for part in DATA)}).number == 1
