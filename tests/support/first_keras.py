"""Checks of a user's first Keras program that hold in Keras 2 and 3. Each version's tests subclass them."""

import ast
import re

import numpy as np
import pytest
from drawn_keras import BATCH_SIZE, ROUNDS, DrawnModel, assign, float_weights, plain_fedavg, values
from network_in_memory import NAMES, network_in_memory
from own_tasks import OwnTask

import fabric_fl as fl
from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.learning import ModelError, TrainingTask
from fabric_fl.learning.errors import OptionError, TrainerError
from fabric_fl.learning.factory import trainer_for_task

X = np.random.default_rng(0).normal(3, 2, (96, 2)).astype("f4")
DATA = {name: (X[n::3] + n, X[n::3, :1]) for n, name in enumerate(NAMES)}
UNSCORED = {"scoring": {"rule": "none"}}
FAR = (np.ones((40, 1), "f4"), np.full((40, 1), 50, "f4"))


def step_counter(keras, optimizer):
    """Return a model whose only weight has the gradient -1 on `FAR`, so that plain SGD adds up its learning rates."""
    model = keras.Sequential([keras.Input((1,)), keras.layers.Dense(1, use_bias=False, kernel_initializer="zeros")])
    model.compile(optimizer, "mae")
    return model


def normalised(keras, **options):
    layers = [keras.layers.BatchNormalization(momentum=0.5, **options), keras.layers.Dense(1)]
    model = keras.Sequential([keras.Input((2,)), *layers])
    model.compile(keras.optimizers.SGD(0.05), "mse")
    return model


def train_drawn_model(keras, seed, folder, caplog):
    """Train as the manual shows, follow what an error or a problem prints, and compare with plain FedAvg."""
    drawn, followed = DrawnModel(keras, seed), []
    data = {name: drawn.data(part) for part, name in enumerate(NAMES)}
    unseen, model = drawn.data(3), drawn.build(may_hide_loss=True)
    task, fields = "first", {"rounds": ROUNDS, "seed": 1, "masking": False, "training": {"steps": drawn.steps}}
    with network_in_memory(folder, []) as network:
        while True:
            try:
                kind = network["North"].create_task(task, model, **fields).model.kind
                holdout = dict.fromkeys(NAMES, unseen)
                result = network.train(task, data, holdout=holdout, model=model, callbacks=drawn.callbacks())
                said = " ".join(str(each) for each in result.problems if each.kind == "shortened")
            except fl.FabricFLError as error:
                if "model.predict(x, verbose=0)" in error.remedy and not followed:
                    model.predict(unseen[0], verbose=0)
                    followed.append("predict")
                    continue
                if error.code not in ("FL-TRAIN-QUANTISATION", "FL-TRAIN-DIVERGED"):
                    raise
                said = f"{error} {error.remedy}"
            setting = re.search(r"`quantisation=(.*?)`", said)
            if not setting or "quantisation" in followed:
                break
            task, fields = "wide", fields | {"quantisation": ast.literal_eval(setting[1])}
            followed.append("quantisation")
        initial = network["North"].model("first", 0).tensors.arrays()
        sent = () if said else network["North"].ledger.updates(task, 1)
        counts = [reveal.num_examples for _, reveal in sent]
    assert ("Divide the target" in caplog.text) == (drawn.scale >= 1000)
    if said:
        print(f"drawn {seed}: told why not, after {followed}: {drawn}: {said}")
        if "FL-TRAIN-DIVERGED" in said and "lower the learning rate" in said:
            history = drawn.build().fit(*data["North"], batch_size=BATCH_SIZE, epochs=ROUNDS, verbose=0).history
            assert not np.isfinite(history["loss"][-1]), "plain Keras does not diverge"
            return
        assert drawn.scale >= 1000 or drawn.input == "unscaled columns"
        assert re.search("[Ss]cale the features", said)
        return
    assert "DIFFERENT-LAYERS" not in caplog.text
    shown = result.history[-1].get("loss")
    assert (shown is None) == drawn.hides_loss == ("`test_step`" in caplog.text)
    if shown is not None:
        of_keras = result.model.evaluate(*unseen, verbose=0, return_dict=True)["loss"]
        assert shown == pytest.approx(of_keras, rel=1e-3, abs=1e-6)
    # Plain FedAvg itself varies with its batches, above all if BatchNormalization gets a small last one.
    for shuffling in range(5):
        judge = drawn.build()
        judge.evaluate(*unseen, verbose=0)  # This builds a model without an `Input`.
        ours = loss_with(values(float_weights(result.model)), judge, unseen)
        first = loss_with(initial, judge, unseen)
        keras.utils.set_random_seed(shuffling)
        plain_fedavg(judge, list(data.values()), counts, drawn.steps, keeps_optimizer=kind == "weights")
        plain = loss_with(values(float_weights(judge)), judge, unseen)
        print(f"drawn {seed}: {kind}, after {followed}: {drawn}: from {first:.6g} to {ours:.6g}, plain {plain:.6g}")
        if ours - plain <= 0.2 * abs(first - plain) + 1e-6 * plain:
            return
    pytest.fail("the model has gained less than four fifths of what plain FedAvg gains in each of five runs")


def loss_with(weights, model, data):
    assign(float_weights(model), weights)
    return model.evaluate(*data, verbose=0, return_dict=True)["loss"]


class FirstKerasChecks:
    @pytest.fixture
    def network(self, tmp_path):
        with network_in_memory(tmp_path, []) as started:
            yield started

    @pytest.mark.parametrize("fields", [{"server": {"step": "fedadam"}, "bits": 8}, {"masking": True}], ids=str)
    def test_running_statistics_get_the_plain_mean(self, keras, network, fields):
        task = network["North"].create_task("norm", normalised(keras), rounds=1, batch_size=32, **UNSCORED, **fields)

        mean, variance = network.train("norm", DATA).model.get_weights()[2:4]

        assert mean == pytest.approx(np.mean([x.mean(0) for x, _ in DATA.values()], 0) / 2, rel=0.03)
        assert variance == pytest.approx((1 + np.mean([x.var(0) for x, _ in DATA.values()], 0)) / 2, rel=0.03)
        assert task.guard.statistics == (2, 3)

    def test_a_task_with_only_frozen_statistics_lists_none(self, keras, network):
        task = network["North"].create_task("old", normalised(keras, trainable=False), server={"step": "fedadam"})

        assert (task.guard.statistics, task.server.statistics) == (None, None)

    def test_unscaled_columns_stop_before_anything_is_sent(self, keras, network):
        network["North"].create_task("raw", normalised(keras), rounds=1, **UNSCORED)

        with pytest.raises(TrainerError, match="moving_variance") as stopped:
            network.train("raw", {name: (x * 1e4, y) for name, (x, y) in DATA.items()})

        assert "No `quantisation` of a task fits" in stopped.value.remedy
        assert not network["North"].ledger.updates("raw", 1)

    def test_noise_rejects_running_statistics_at_creation_and_in_each_job(self, keras, network, monkeypatch):
        network.declare("care", DATA, epsilon=3)
        model, private = normalised(keras), {"purpose": "care", "privacy": {"epsilon": 3}}
        with pytest.raises(fl.FabricFLError, match="GroupNormalization"):
            network["North"].create_task("noisy", model, **private)
        monkeypatch.setattr("fabric_fl.tasks.training_checks.require_frozen_statistics", lambda *_: None)
        network["North"].create_task("noisy", model, **private)

        with pytest.raises(ModelError, match="which no noise hides"):
            network["South"].train("noisy", DATA["South"])

    def test_a_variance_that_rounding_has_made_negative_counts_as_zero(self, keras, network):
        task = network["North"].create_task("norm", normalised(keras))
        trainer = trainer_for_task(task, DATA["North"], DATA["South"], {}, None)
        weights = dict(network["North"].latest("norm").tensors)
        models = [weights | {list(weights)[3]: np.full(2, variance, "f4")} for variance in (-0.01, 0)]

        below, zero = (trainer.evaluate(TrainingTask.from_spec(task), ModelBlob(Tensors(each))) for each in models)

        assert below == zero

    def test_a_missing_last_axis_is_added_in_every_call(self, keras, network):
        model = keras.Sequential([keras.Input((2, 1)), keras.layers.Conv1D(1, 2), keras.layers.Flatten()])
        me, (x, y) = network["North"], DATA["North"]
        me.create_task("grey", model, loss="mse", optimizer="Adam", rounds=1, trainers=["North"], **UNSCORED)

        result = me.train("grey", (x, y))

        predicted = result.model.predict(x[..., None], verbose=0)
        assert me.predict(result.committed, x) == pytest.approx(predicted)
        assert me.evaluate(result.committed, (x, y))["loss"] == pytest.approx(np.mean((predicted - y) ** 2), rel=1e-4)

    @pytest.mark.parametrize(("training", "steps"), [({"epochs": 2, "batch_size": 10}, 8), ({"steps": 4}, 4)])
    def test_a_schedule_continues_with_the_tasks_steps_after_a_restart(self, keras, tmp_path, training, steps):
        model = step_counter(keras, keras.optimizers.SGD(keras.optimizers.schedules.ExponentialDecay(1.0, 1, 0.9)))
        task = OwnTask(tmp_path, model, training=training)

        (change,) = task.trainer(FAR, model=model).train(task.training.for_round(3), task.initial, 1).delta.arrays()

        assert -change.item() == pytest.approx(sum(0.9**step for step in range(2 * steps, 3 * steps)), rel=1e-4)

    def test_a_callback_counts_the_epochs_of_all_rounds(self, keras, tmp_path):
        model = step_counter(keras, keras.optimizers.SGD(0.5))
        task, by_epoch = (
            OwnTask(tmp_path, model, epochs=2),
            keras.callbacks.LearningRateScheduler(lambda epoch, _: float(epoch)),
        )

        update = task.trainer(FAR, model=model, callbacks=[by_epoch]).train(task.training.for_round(2), task.initial, 1)

        assert update.delta.arrays()[0].item() == pytest.approx(-3 * (2 + 3))
        assert model.optimizer.get_config()["learning_rate"] == 0.5
        with pytest.raises(OptionError, match="Move `epochs=3` to `create_task`"):
            task.trainer(FAR, model=model, epochs=3)

    def test_adam_takes_its_usual_steps_after_a_restart(self, keras, tmp_path):
        model = step_counter(keras, keras.optimizers.Adam(0.1))
        task = OwnTask(tmp_path, model)

        (change,) = task.trainer(FAR, model=model).train(task.training.for_round(50), task.initial, 1).delta.arrays()

        assert change.item() == pytest.approx(-3 * 0.1, rel=1e-3)

    def test_each_organisation_has_its_own_momentum_and_the_users_model_stays(self, keras, network):
        model = step_counter(keras, keras.optimizers.SGD(1.0, momentum=0.5))
        network["North"].create_task("own", fl.weights_of(model), rounds=2, batch_size=40, **UNSCORED)

        result = network.train("own", dict.fromkeys(NAMES, FAR), model=model)

        assert [each.get_weights()[0].item() for each in (result.model, model)] == pytest.approx([1 + 1.5, 0])
        assert network["South"].evaluate(result.committed, FAR) == {"loss": pytest.approx(47.5)}

    def test_a_builders_model_gets_class_weights_and_publishes_its_metrics(self, keras, tmp_path):
        def build():
            model = step_counter(keras, "sgd")
            model.compile(keras.optimizers.SGD(0.1), "mae", metrics=["binary_accuracy", keras.metrics.AUC()])
            return model

        task, ones = OwnTask(tmp_path, build, batch_size=40, metrics=["auc"]), (FAR[0], FAR[0])
        trainer = task.trainer(ones, ones, model=build, class_weight={0: 1, 1: 3})

        assert trainer.train(task.training, task.initial, 1).delta.arrays()[0].item() == pytest.approx(-0.3)
        assert trainer.evaluate(task.training, task.initial).keys() == {"loss", "accuracy", "auc"}

    def test_a_model_that_is_not_compiled_is_told_so(self, keras, tmp_path):
        model = keras.Sequential([keras.Input((1,)), keras.layers.Dense(1)])

        with pytest.raises(OptionError, match="not compiled"):
            OwnTask(tmp_path, model).trainer(FAR, model=model)
