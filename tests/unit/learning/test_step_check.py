"""The check that compares training steps, with Keras 2. tests/libraries has those of Keras 3 and PyTorch."""

import logging
import pickle

import keras_steps
import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory

from fabric_fl.learning import ModelError
from fabric_fl.learning.step_check import MODEL, require_same_steps
from fabric_fl.learning.tff.runtime import tensorflow

pytestmark = pytest.mark.tff


def weak_penalty_of_the_model(keras):
    model = keras_steps.dense(keras)
    kernel = model.get_layer("head").kernel
    model.add_loss(lambda: 1e-5 * tensorflow().reduce_sum(kernel**2))
    return model, {}, r"in head/kernel(?!,)"


def changed_gradients(keras):
    halve = [lambda pairs: [(gradient / 2, weight) for gradient, weight in pairs]]
    return (
        keras_steps.dense(keras),
        {"client_optimizer": keras.optimizers.legacy.SGD(gradient_transformers=halve)},
        "body",
    )


@pytest.mark.parametrize("case", [*keras_steps.LOST, weak_penalty_of_the_model, changed_gradients])
def test_step_check_rejects_lost_behaviour_and_names_the_weights_that_differ(case):
    model, fields, names = case(tensorflow().keras)

    with pytest.raises(ModelError, match=f"would lose.*{names}"):
        keras_steps.drafted(model, **fields)


def test_step_check_accepts_models_that_a_task_trains_faithfully(caplog):
    caplog.set_level(logging.INFO, "fabric_fl")
    for model, fields in keras_steps.kept(tensorflow().keras):
        keras_steps.drafted(model, **fields)

    assert "not compared" not in caplog.text


def test_a_model_with_a_random_generator_of_its_own_is_accepted():
    random = np.random.default_rng(0)

    def step(start):
        return [start[0] + random.normal(size=3)]

    require_same_steps(MODEL, ["weight"], [np.ones(3)], step, step)
    with pytest.raises(ModelError, match="would lose"):
        require_same_steps(MODEL, ["weight"], [np.ones(3)], lambda start: [start[0] + 1], step)


def test_a_constraint_holds_as_in_keras_and_the_result_is_compiled(tmp_path):
    keras = tensorflow().keras
    x = np.random.default_rng(0).normal(size=(16, 3)).astype("float32")
    y = x @ np.float32([[1], [2], [-3]])
    model = keras.Sequential([keras.layers.Dense(1, input_shape=(3,), kernel_constraint="non_neg")])
    model.compile(keras.optimizers.SGD(0.1), "mse", run_eagerly=True)
    with network_in_memory(tmp_path, []) as network:
        fields = {"rounds": 1, "trainers": NAMES[:1], "training": {"epochs": 9}}
        network["North"].create_task("positive", model, **fields)
        result = pickle.loads(pickle.dumps(network.train("positive", {"North": (x, y)})))
    model.fit(x, y, batch_size=16, epochs=9, verbose=0)

    np.testing.assert_allclose(result.model.get_weights()[0], model.get_weights()[0], atol=1e-5)
    assert model.get_weights()[0][2] == 0
    assert result.model.evaluate(x, y, verbose=0) == pytest.approx(((model(x).numpy() - y) ** 2).mean(), rel=1e-4)
