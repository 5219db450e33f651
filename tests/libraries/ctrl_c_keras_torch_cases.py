"""Ctrl-C ends the built-in training of PyTorch and Keras 3 in the middle of its round."""

import keras
import pytest
from interrupts import check_ctrl_c
from torch import nn


@pytest.mark.parametrize("has_noise", [False, True])
def test_pytorch_ends_its_round(has_noise):
    module = nn.Sequential(nn.Linear(8, 100), nn.Linear(100, 1))

    check_ctrl_c(
        module, "train_dp_sgd" if has_noise else "_run_built_in_loop", has_noise=has_noise, loss="mse", input=(8,)
    )


@pytest.mark.parametrize("has_noise", [False, True])
def test_keras_3_ends_its_round(has_noise):
    model = keras.Sequential([keras.Input((8,)), keras.layers.Dense(100), keras.layers.Dense(1)])

    check_ctrl_c(model, "train_dp_sgd" if has_noise else "train_on_batch", has_noise=has_noise, loss="mse")


def test_a_compiled_model_of_keras_3_ends_its_own_fit():
    model = keras.Sequential([keras.Input((8,)), keras.layers.Dense(1)])
    model.compile("adam", "mse")

    check_ctrl_c(model, "fit", options={"model": model, "callbacks": [keras.callbacks.TerminateOnNaN()]})
