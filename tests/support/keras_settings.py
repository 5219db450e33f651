"""Checks for Keras 2 and 3: named settings apply or are an error, and the user's model ends as the global one."""

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory
from own_tasks import OwnTask

import fabric_fl as fl

FAR = np.ones((64, 1), "float32"), 20 + np.arange(64, dtype="float32").reshape(-1, 1) / 64


def step_counter(keras, optimizer=None):
    """Return a model whose only weight rises by the learning rate in each step on `FAR`."""
    model = keras.Sequential([keras.Input((1,)), keras.layers.Dense(1, use_bias=False, kernel_initializer="zeros")])
    model.compile(optimizer or keras.optimizers.SGD(0.25), "mean_absolute_error")
    return model


def weight(model):
    return model.get_weights()[0].item()


def steps(tmp_path, model, data, holdout=None, rounds=1, examples=None, **fields):
    """Return by how much the weight rises in each round of Keras's `fit`."""
    updates = OwnTask(tmp_path, model, **fields).rounds(rounds, data, holdout, model=model, examples=examples)
    return [-update.arrays()[0].item() for update in updates]


class KerasSettingsChecks:
    @pytest.mark.parametrize(
        ("training", "expected"),
        [
            ({}, [0.25, 0.25]),
            ({"optimizer": "sgd"}, [0.25, 0.25]),
            ({"learning_rate": 0.1}, [0.1, 0.1]),
            ({"learning_rate": 0.1, "decay": 0.5}, [0.1, 0.05]),
            ({"decay": 0.5}, [0.25, 0.125]),
        ],
    )
    def test_a_named_rate_or_decay_applies_to_a_compiled_model(self, keras, tmp_path, training, expected):
        model = step_counter(keras)

        assert steps(tmp_path, model, FAR, rounds=2, training=training | {"batch_size": 64}) == pytest.approx(expected)
        assert float(model.optimizer.learning_rate.numpy()) == 0.25

    def test_a_named_setting_that_cannot_apply_is_an_error(self, keras, tmp_path):
        scheduled = keras.optimizers.SGD(keras.optimizers.schedules.ExponentialDecay(0.1, 10, 0.5))
        for optimizer, training, message in (
            (scheduled, {"learning_rate": 0.1}, "compiled with a schedule"),
            (None, {"optimizer": "adam"}, r"names its optimizer \(adam\), but your model is compiled with SGD"),
            (None, {"optimizer": "sgdm"}, "momentum=0.9.*SGD with other settings"),
            (keras.optimizers.Adam(), {"optimizer": "adam", "beta_1": 0.5}, "Adam with other settings"),
        ):
            model = step_counter(keras, optimizer)
            with pytest.raises(fl.FabricFLError, match=message):
                OwnTask(tmp_path, model, training=training).trainer(FAR, model=model)

    def test_a_named_rate_is_an_error_if_a_further_optimizer_trains(self, keras, tmp_path):
        class Stepping(keras.callbacks.Callback):
            def on_epoch_end(self, _epoch, _logs=None):
                self.model.second.iterations.assign_add(1)

        model = step_counter(keras)
        model.second = keras.optimizers.SGD()
        task = OwnTask(tmp_path, model, learning_rate=0.1, batch_size=64)

        assert len(task.rounds(1, FAR, None, model=model)) == 1
        with pytest.raises(fl.FabricFLError, match="also trains with an optimizer besides"):
            task.rounds(1, FAR, None, model=model, callbacks=[Stepping()])

    def test_batches_that_only_their_owner_can_change_must_have_a_named_size(self, keras, tmp_path):
        def batches():
            while True:
                yield FAR[0][:32], FAR[1][:32]

        model = step_counter(keras)

        assert steps(tmp_path, model, batches(), examples=64, batch_size=32) == [0.5]
        with pytest.raises(fl.FabricFLError, match="`batch_size` of 16, but your data come in batches of 32"):
            steps(tmp_path, model, batches(), examples=64, batch_size=16)

    @pytest.mark.parametrize("trainer", ["built-in", "Keras's fit", "weights only"])
    def test_the_passed_model_ends_as_the_global_model(self, keras, tmp_path, trainer):
        model, late = step_counter(keras), step_counter(keras)
        options = {"shuffle": False} if trainer == "Keras's fit" else {}
        with network_in_memory(tmp_path, [], names=["North"]) as network:
            me = network["North"]
            first = fl.weights_of(model) if trainer == "weights only" else model
            me.create_task("task", first, rounds=2, batch_size=64, masking=False)

            result = me.train("task", FAR, model=model, **options)
            me.train("task", FAR, model=late, **options)

            assert [weight(model), weight(late), weight(result.model)] == [0.5, 0.5, 0.5]

    def test_the_passed_model_has_the_newest_global_model_after_an_exception(self, keras, tmp_path):
        class Failing(keras.callbacks.Callback):
            def on_epoch_end(self, epoch, _logs=None):
                if epoch == 1:
                    raise KeyError("a column is missing")

        model = step_counter(keras)
        with network_in_memory(tmp_path, [], names=["North"]) as network:
            network["North"].create_task("task", fl.weights_of(model), rounds=3, batch_size=64, masking=False)
            with pytest.raises(KeyError):
                network["North"].train("task", FAR, model=model, callbacks=[Failing()])

        assert weight(model) == 0.25

    def test_a_simulation_leaves_the_model_of_all_as_it_is(self, keras, tmp_path):
        model = step_counter(keras)
        with network_in_memory(tmp_path, []) as network:
            for task, first in (("described", model), ("weights", fl.weights_of(model))):
                network["North"].create_task(task, first, rounds=1, batch_size=64, masking=False)
                result = network.train(task, dict.fromkeys(NAMES, FAR), model=model)

                assert (weight(result.model), weight(model)) == (0.25, 0)
